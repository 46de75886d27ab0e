"""Run the stages of a site one after the other, until one fails."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Final, Protocol

from b2ct.deploy import playbook, stages
from b2ct.deploy.events import Event, Result, Status
from b2ct.deploy.receipts import Due, Receipts
from b2ct.deploy.stages import PRECHECK
from b2ct.redact import Redactor

#: Ansible's code for a run that a Ctrl-C ended.
_INTERRUPTED: Final = 99
#: The modules that write the files that they name; others only look at them.
_WRITING: Final = frozenset(
    {
        *("blockinfile", "copy", "file", "lineinfile", "replace", "template"),
        *("network_stage", "oned_conf", "openpgp_key"),
    }
)


@dataclass(frozen=True)
class Failure:
    """What went wrong on one host, or in the whole stage if ``host`` is empty."""

    stage: str
    host: str
    task: str
    message: str
    #: The host did not answer: later stages could not reach it either.
    unreachable: bool = False


@dataclass(frozen=True)
class StageEnd:
    """How a stage ended. There was nothing to do in a ``skipped`` one."""

    stage: str
    seconds: float
    failures: tuple[Failure, ...] = ()
    skipped: bool = False

    @property
    def good(self) -> bool:
        """Whether the next stage may follow."""
        return not self.failures


class View(Protocol):
    """Shows the progress of a run."""

    def stage(self, stage: str) -> None:
        """Show that a stage begins."""

    def event(self, event: Event) -> None:
        """Show an event of the stage."""

    def ended(self, end: StageEnd) -> None:
        """Show how the stage ended."""


@dataclass
class Runner:
    """Runs stages with the same call of Ansible.

    With ``receipts`` only the roles run that are ``due``.
    """

    call: playbook.Call
    log: IO[str]
    redact: Redactor
    view: View
    receipts: Receipts | None = None
    due: Due = field(default_factory=dict)
    _waiting: playbook.Ansible | None = None

    def prepare(self) -> None:
        """Start Ansible for the next stage; :meth:`close` ends it if there is none."""
        self._waiting = self._waiting or playbook.Ansible(self.call)

    def close(self) -> None:
        """End an Ansible that waits for a stage."""
        if self._waiting:
            self._waiting.close()

    def stage(self, stage: str) -> StageEnd:
        """Run one stage, and report its progress to the view."""
        due = {role: hosts for role, hosts in self.due.items() if role.stage == stage}
        if due and not any(due.values()):
            end = StageEnd(stage, 0.0, skipped=True)
            self.view.ended(end)
            return end
        self.view.stage(stage)
        begun = time.monotonic()
        receipts = None if self.call.check else self.receipts
        files = _Files(frozenset(role.name for role in due))
        failed = [
            Failure(stage, host, "Remove the receipts", why, unreachable=True)
            for host, why in (receipts.begin(due) if receipts else {}).items()
        ] or self._play(stage, due, files)
        if receipts and not failed:
            receipts.finish(due, files.paths)
        end = StageEnd(stage, time.monotonic() - begun, tuple(failed))
        self.view.ended(end)
        return end

    def _play(self, stage: str, due: Due, files: _Files) -> list[Failure]:
        """Run the playbook of a stage, and return what failed."""
        failed: list[Failure] = []

        def on_event(event: Event) -> None:
            if isinstance(event, Result):
                files.add(event)
                if event.status.bad:
                    message = event.message if not event.hidden else "its output is hidden (no_log)"
                    unreachable = event.status is Status.UNREACHABLE
                    task = event.task.name
                    failed.append(Failure(stage, event.host, task, message, unreachable))
            self.view.event(event)

        plays, limit = self._reduced(stage, due)
        with closing(self._waiting or playbook.Ansible(self.call)) as ansible:
            self._waiting = None
            stages_due = [role.stage for role, hosts in self.due.items() if hosts]
            if stages_due and stages_due[-1] != stage:
                self.prepare()
            ended = ansible.run(plays, limit, self.log, self.redact, on_event)
        if ended.code == _INTERRUPTED:
            raise KeyboardInterrupt
        if ended.code and not failed:
            output = "\n".join(ended.last[-6:])
            message = output or f"ansible-playbook ended with code {ended.code}"
            return [Failure(stage, "", "", message)]
        # After code 0 Ansible handled the failures in a rescue block: the stage did not fail.
        return failed if ended.code else []

    def _reduced(self, stage: str, due: Due) -> tuple[Path | str, str | None]:
        """Return the playbook of a stage and its limit, or those for the roles that are due."""
        every = self.receipts.every([stage]) if self.receipts else {}
        if all(due[role].keys() == hosts.keys() for role, hosts in every.items()):
            return stages.playbook(stage), self.call.limit
        limit = ",".join(sorted({name for hosts in due.values() for name in hosts}))
        plays = stages.plays_for(stage, {role.name: tuple(due[role]) for role in due})
        return plays, limit


@dataclass
class _Files:
    """The files that roles write, by host and role."""

    roles: frozenset[str]
    paths: defaultdict[tuple[str, str], set[str]] = field(default_factory=lambda: defaultdict(set))
    _role: str = ""

    def add(self, result: Result) -> None:
        """Add the files of a task. A role that another one includes counts for that one."""
        if result.task.role in self.roles:
            self._role = result.task.role
        if result.task.module in _WRITING:
            self.paths[result.host, self._role].update(result.paths)


def run_check_mode(runner: Runner, names: Iterable[str]) -> StageEnd | None:
    """Run stages in check mode; return the end of the one that ended the run, if one did.

    A task that fails in check mode may succeed in a real run, so the next stage follows. A failed
    precheck or a host that does not answer would end a deployment, and ends this run, too.
    """
    for stage in names:
        end = runner.stage(stage)
        if (stage == PRECHECK and not end.good) or any(one.unreachable for one in end.failures):
            return end
    return None


def deploy(runner: Runner, names: Iterable[str]) -> tuple[StageEnd, ...]:
    """Run stages until one fails."""
    ends: list[StageEnd] = []
    for stage in names:
        ends.append(runner.stage(stage))
        if not ends[-1].good:
            break
    return tuple(ends)
