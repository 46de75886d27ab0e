"""Collect from Ansible's events what happened in one run of a stage's playbook."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from b2ct.declarations import stages
from b2ct.declarations.stages import OWN_ROLE, PRECHECK
from b2ct.deploy.catch_up import FILE_WRITING_MODULES
from b2ct.deploy.events import Event, PlayStarted, ReadOutside, Recap, Result, Status, TaskStarted
from b2ct.deploy.on_host import UnfinishedStage
from b2ct.deploy.reasons import DueRoles
from b2ct.deploy.results import Failure, StageEnd
from b2ct.shared.node.ssh_errors import explain

#: In Ansible's error message, ssh's stderr follows this prefix.
_SSH_FAILED: Final = "Failed to connect to the host via ssh: "
#: The tag of a task whose change may break the open connections to its host.
_NETWORK_TAG: Final = "risk_network"
#: The tag of a task whose failure excludes its node from the rest of the run.
_LEAVES_OUT_TAG: Final = "leaves_out"
#: The tag of a task that reports what remains to be done, in lines such as ``NODE: why``.
_UNFINISHED_TAG: Final = "unfinished"


@dataclass
class StageRun:
    """What happened in one run of a stage's playbook."""

    stage: str
    roles: frozenset[str] = frozenset()
    #: What a failed or killed run has left on each host.
    earlier_unfinished: Mapping[str, UnfinishedStage] = field(default_factory=dict)
    started_at: float = 0.0
    failed: list[Failure] = field(default_factory=list)
    unfinished: list[Failure] = field(default_factory=list)
    #: The files that the stage's ``roles`` have written, by host and role.
    paths: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    #: For each host, the last of these roles that ran a task there.
    _current_role: dict[str, str] = field(default_factory=dict)
    #: How many plays have started.
    play_count: int = 0
    #: A task continued without another host that it needed.
    missed: bool = False
    #: The roles with such a task, or with a task that reports unfinished work.
    incomplete: set[str] = field(default_factory=set)
    changed_network: bool = False
    #: The first file or lookup read that no receipt covers.
    outside_read: str = ""
    #: Every task ran on the hosts that did not fail.
    ran_to_end: bool = False
    #: For each role that started, the number of its last play.
    _last_play_of_role: dict[str, int] = field(default_factory=dict)
    #: The (role, host) pairs for which a task has ended.
    _roles_with_results: set[tuple[str, str]] = field(default_factory=set)
    #: For each host that failed, the number of the play in which it failed.
    _failed_in_play: dict[str, int] = field(default_factory=dict)

    def end(self) -> StageEnd:
        """Return the result of the stage, which has taken until now."""
        failures = tuple(dict.fromkeys(self.failed))
        unfinished = tuple(dict.fromkeys(self.unfinished))
        return StageEnd(
            self.stage, time.monotonic() - self.started_at, failures, unfinished=unfinished
        )

    def is_explained_by(self, absent: Collection[str]) -> bool:
        """Return whether the ``absent`` hosts account for all work that was left undone.

        A task that went on without another host (``missed``) does not say which, so any absent host
        explains it.
        """
        if self.missed and not absent:
            return False
        return all(failure.host in absent for failure in self.unfinished)

    def settled_roles(self, due: DueRoles) -> DueRoles:
        """Return the due roles, with their hosts, that missed no handler in a failed stage."""
        settled = {}
        for role, reasons in due.items():
            settled[role] = {
                host: reasons[host] for host in reasons if self._is_settled(role.name, host)
            }
        return settled

    def _is_settled(self, role: str, host: str) -> bool:
        """Return whether a role has no pending handlers on a host, from this or an earlier run.

        Handlers may be pending if the role ran in the play that failed, or in a later one. A role
        that did not run now keeps the state in which an earlier run left it.
        """
        failed_play = self._failed_in_play.get(host, self.play_count)
        if role in self._last_play_of_role and self._last_play_of_role[role] >= failed_play:
            return False
        if (role, host) in self._roles_with_results:
            return True
        earlier = self.earlier_unfinished.get(host)
        return earlier is None or role in earlier["finished"]

    def add(self, event: Event) -> None:
        """Update this record of the playbook's run with an event from Ansible.

        The final recap clears the failures of hosts on which they were rescued or ignored. All
        tasks of the site's custom playbooks count as one role, ``OWN_ROLE``.
        """
        if isinstance(event, PlayStarted):
            self.play_count += 1
        is_custom_stage = self.stage in stages.OWN_STAGES
        if isinstance(event, ReadOutside):
            self.outside_read = self.outside_read or event.what
        if isinstance(event, Recap):
            self.failed = [
                failure for failure in self.failed if failure.host not in event.succeeded_hosts
            ]
        if isinstance(event, TaskStarted):
            self._last_play_of_role[OWN_ROLE if is_custom_stage else event.task.role] = (
                self.play_count
            )
        if isinstance(event, Result):
            self._add_result(event, is_custom_stage=is_custom_stage)

    def _add_result(self, event: Result, *, is_custom_stage: bool) -> None:
        """Record a task's result: its role, the files it wrote, and failed or unfinished work.

        A failure affects only its host (``host_only``) if that host itself is unreachable, or if
        the task has the tag ``leaves_out``. A task tagged ``unfinished`` reports undone work in
        lines of the form ``NODE: reason``.
        """
        task = event.task
        # An included role counts as the role that includes it.
        if is_custom_stage or task.role in self.roles:
            self._current_role[event.host] = OWN_ROLE if is_custom_stage else task.role
            self._roles_with_results.add((self._current_role[event.host], event.host))
        if is_custom_stage and task.module == "synchronize":
            self.outside_read = self.outside_read or "files with rsync"
        if task.module in FILE_WRITING_MODULES:
            role = self._current_role.get(event.host, "")
            self.paths.setdefault((event.host, role), set()).update(event.paths)
        if event.missed:
            self.missed = True
            self.incomplete.add(task.role)
        if event.status is Status.CHANGED and _NETWORK_TAG in task.tags:
            self.changed_network = True
        if event.status.bad:
            self._failed_in_play.setdefault(event.host, self.play_count)
            message = event.message or ("its output is hidden (no_log)" if event.hidden else "")
            unreachable = event.status is Status.UNREACHABLE
            if unreachable and _SSH_FAILED in message and self.stage != PRECHECK:
                ssh_errors = message.partition(_SSH_FAILED)[2]
                message = _SSH_FAILED + explain(ssh_errors, "ssh ADDRESS")
            host_only = not event.delegated if unreachable else _LEAVES_OUT_TAG in task.tags
            self.failed.append(
                Failure(self.stage, event.host, task.name, message, unreachable, host_only)
            )
        elif _UNFINISHED_TAG in task.tags and event.status is Status.OK:
            for line in event.message.splitlines():
                self.incomplete.add(task.role)
                host, _, reason = line.partition(": ")
                self.unfinished.append(Failure(self.stage, host, task.name, reason))
