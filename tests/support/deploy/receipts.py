"""Deployments to simulated nodes that keep receipts."""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

from b2ct.declarations.stages import STAGES
from b2ct.deploy import on_host
from b2ct.deploy.due import Decision, FailedChecks, all_roles, changed_roles
from b2ct.deploy.hashes import InputHashes
from b2ct.deploy.reasons import DueRoles
from b2ct.deploy.receipts import Receipts
from b2ct.deploy.recorder import Recorder
from b2ct.deploy.stage_run import StageRun
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Fleet, fleet
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "inventories" / "example"
#: Settings that the example site lacks.
EXTRA_SETTINGS = "cvmfs:\n  clients: [hypervisor]\ntls: {days: 90}\n"


def request_in(command: str) -> Any:
    """Return the JSON request that is the last argument of a shell command.

    Only that argument is split, because shlex is too slow for the long program before it.
    """
    (request,) = shlex.split(command[command.rindex(""" '{"file": """) :])
    return json.loads(request)


class ReceiptHosts(RemoteHosts):
    """Fake hosts that only store receipts, the records of which roles have run on them.

    ``changed`` overrides parts of a host's response. The value None makes the host unreachable.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(None, {}, folder)  # type: ignore[arg-type]
        object.__setattr__(self, "changed", {})
        object.__setattr__(self, "calls", [])

    changed: dict[str, Mapping[str, Any] | None]
    #: The host of each call.
    calls: list[str]

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S
    ) -> dict[str, CommandResult]:
        """Handle each host's receipts request in this process, with one local file per host."""
        results = {}
        for name, command in commands.items():
            request = request_in(command)
            self.calls.append(name)
            override = self.changed.get(name, {})
            if override is None:
                results[name] = CommandResult(-1, "", "no route to host")
                continue
            local_paths = {"file": str(self.sockets / name), "watched": []}
            response = on_host.handle_request(request | local_paths)
            results[name] = CommandResult(0, json.dumps({**response, **override}))
        return results


def read(folder: Path, *edits: tuple[str, str]) -> Fleet:
    """Load a copy of the example site, after replacing (old, new) texts in its site.yml."""
    shutil.copytree(EXAMPLE, folder, dirs_exist_ok=True)
    text = (folder / "site.yml").read_text() + EXTRA_SETTINGS
    for old, new in edits:
        assert old in text
        text = text.replace(old, new, 1)
    (folder / "site.yml").write_text(text)
    vault = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
    return fleet(folder / "site.yml", (), vault)


def nothing_fails(roles: object) -> Mapping[tuple[str, str], str]:
    return {}


class Engine:
    """The steps of one deployment that need no Ansible: deciding, and recording."""

    def __init__(self, hosts: ReceiptHosts, site: Fleet, key: bytes = b"key") -> None:
        self.receipts = Receipts(hosts, site)
        self.hashes = InputHashes(self.receipts, key)
        self.recorder = Recorder(self.hashes)

    def all_roles(self, stages: Iterable[str] = STAGES) -> DueRoles:
        return all_roles(self.receipts, stages).due

    def decide(
        self,
        stages: Iterable[str] = STAGES,
        checks: Callable[[Mapping[str, Collection[str]]], FailedChecks] = nothing_fails,
    ) -> Decision:
        changed = changed_roles(self.hashes, all_roles(self.receipts, stages))
        return changed.with_dependents(checks(changed.unchanged_roles()))

    def due(self, *arguments: Any) -> DueRoles:
        return self.decide(*arguments).due

    def finish(self, due: DueRoles, paths: Any, next_stage: DueRoles) -> None:
        """Record that the roles have succeeded, and have written ``paths``."""
        self.recorder.finish(due, StageRun("", paths=paths), next_stage)


def deploy(hosts: ReceiptHosts, site: Fleet, *files: str) -> None:
    """Record receipts for a successful run of all roles, without running any.

    ``files`` are recorded as the files that the role squid manages on cache1.
    """
    engine = Engine(hosts, site)
    due = engine.all_roles()
    assert engine.recorder.begin(due)[1] == {}
    engine.finish(due, {("cache1", "squid"): files}, {})
