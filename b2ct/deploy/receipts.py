"""Read the receipts that the hosts keep: one for every role that has run there successfully.

docs/reference/deployment.md, Unchanged roles, describes their contents, and when a role runs again.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from b2ct.declarations.stages import StageRole, stage_roles
from b2ct.deploy import on_host
from b2ct.deploy.playbook import MAX_FORKS
from b2ct.deploy.profiles import ALL, CONTROL, NEARBY_HOSTS, role_features
from b2ct.errors import B2ctError
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from b2ct.shared.node.packing import script_of
from iso_builder.formats import refuse_newer

#: Where a host keeps its receipts.
RECEIPTS_FILE: Final = "/var/lib/b2ct/receipts.json"

#: For each host, a JSON request to the script ``on_host``, or its reply.
Messages = dict[str, dict[str, Any]]


class Receipts:
    """What the hosts of a run reported at its start. It does not change during the run."""

    def __init__(self, remote: RemoteHosts, fleet: Fleet) -> None:
        """Read the receipts from all hosts of the run, and note which hosts do not reply."""
        self._remote = remote
        self._run_id = uuid4().hex
        self.fleet = fleet
        self.targets = {target.name: target for target in fleet.targets}
        self.features = role_features()
        traces = {str(role): feature.traces for role, feature in self.features.items()}
        requests = {name: {"traces": traces} for name in self.targets}
        self.replies, failures = self.send("read", requests)
        #: The hypervisors that are not also control nodes.
        self.hypervisors = self._group("hypervisor") - self._group(CONTROL)
        #: The hypervisors among these that b2ct cannot connect to.
        self.unreachable_hypervisors = frozenset(
            name for name in self.hypervisors & failures.keys() if failures[name].error
        )
        #: The hosts that are not in this run, or returned no receipts.
        self.absent = self._group(ALL).difference(self.replies)

    def _group(self, name: str) -> frozenset[str]:
        return frozenset(self.fleet.groups.get(name, ()))

    def members(self, role: StageRole) -> list[str]:
        """Return the hosts of this run that the play of a role selects."""
        return [name for name in self.fleet.matching(role.pattern) if name in self.targets]

    def needed_hosts(self, role: StageRole, host_scope: str) -> frozenset[str]:
        """Return the hosts that a role depends on: those of a group, or its ``NEARBY_HOSTS``."""
        if host_scope != NEARBY_HOSTS:
            return self._group(host_scope)
        return (self._group(ALL) - self.hypervisors).union(self.fleet.matching(role.pattern))

    def last_run(self, stage: str) -> datetime:
        """Return when a role of the stage last ran, by the hosts' clocks; now if none has."""
        role_keys = {str(role) for role in stage_roles(stage)}
        times = []
        for reply in self.replies.values():
            times += [reply["receipts"][key]["time"] for key in role_keys & {*reply["receipts"]}]
        return datetime.fromtimestamp(max(times), UTC) if times else datetime.now(UTC)

    def send(
        self, action: str, requests: Mapping[str, Mapping[str, Any]], timeout_s: float = ANSWER_S
    ) -> tuple[Messages, dict[str, CommandResult]]:
        """Run the script ``on_host`` on each host, with that host's request.

        ``action`` is "read", "write" or "look" (a dry run of a write). Return two mappings by host:
        the parsed replies, and the command results of the hosts that failed.
        """
        commands = {}
        script = script_of(Path(on_host.__file__))
        for host, request in requests.items():
            python = str(self.targets[host].variables.get("ansible_python_interpreter", ""))
            program = python if python.startswith("/") else "python3"
            request_json = json.dumps(
                {"file": RECEIPTS_FILE, "do": action, "run": self._run_id, **request}
            )
            # With -I and -S, Python starts without searching for other packages.
            commands[host] = shlex.join([program, "-ISc", script, request_json])
        remote = self._remote
        if action != "read" and len(commands) > MAX_FORKS:
            # Open connections would use too much memory, together with Ansible's own.
            remote = remote.without_new_masters()
        results = remote.run_each(commands, timeout_s)
        replies = {
            host: json.loads(result.text) for host, result in results.items() if not result.code
        }
        for host, reply in replies.items():
            refuse_newer(reply, f"{RECEIPTS_FILE} on {host}", B2ctError)
        return replies, {host: result for host, result in results.items() if result.code}
