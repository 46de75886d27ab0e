"""Run the stages of a site one after the other, until one fails.

A node that the others do not need is left out when it does not answer. Tasks can also say, by a
tag, that the run is to go on although something is not done.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from b2ct.collection import stages
from b2ct.collection.stages import OWN_ROLE, PRECHECK
from b2ct.deploy import mitogen, playbook
from b2ct.deploy.catch_up import WRITING
from b2ct.deploy.events import Event, PlayBegun, ReadOutside, Recap, Result, Status, TaskBegun
from b2ct.deploy.on_host import Unfinished
from b2ct.deploy.receipts import Due, Receipts, is_whole, steps
from b2ct.node.ssh_errors import explain
from b2ct.text.console import say
from b2ct.text.redact import Redactor

if TYPE_CHECKING:
    from b2ct.changes.report import ChangedSetting
    from b2ct.leftovers.sources import Found

#: Ansible's code for a run that a Ctrl-C ended.
_INTERRUPTED: Final = 99
#: In Ansible's message, ssh's standard error follows these words.
_SSH_FAILED: Final = "Failed to connect to the host via ssh: "
#: The tag of a task after whose change the connections to its host may be dead.
_NETWORK: Final = "risk_network"
#: The tag of a task whose failure leaves its node out of the rest of the run.
_LEAVES_OUT: Final = "leaves_out"
#: The tag of a task that reports what remains to be done, in lines such as ``NODE: why``.
_UNFINISHED: Final = "unfinished"
#: The tag of a task whose message is a note, like the warning of a module.
_NOTE: Final = "note"
#: On so many hosts, Mitogen is tried while the checks run. More would take too much memory then.
_BESIDE_CHECKS: Final = 5


@dataclass(frozen=True)
class Failure:
    """What went wrong on one host, or in the whole stage if ``host`` is empty."""

    stage: str
    host: str
    task: str
    message: str
    #: The host did not answer: later stages could not reach it either.
    unreachable: bool = False
    #: It concerns this host alone: the others can go on.
    alone: bool = False


@dataclass(frozen=True)
class StageEnd:
    """How a stage ended. There was nothing to do in a ``skipped`` one."""

    stage: str
    seconds: float
    failures: tuple[Failure, ...] = ()
    skipped: bool = False
    #: What the stage went on without: nodes that are left out from now on, and parts of its work.
    unfinished: tuple[Failure, ...] = ()
    #: When a skipped stage last had something to do.
    done_before: datetime | None = None

    @property
    def good(self) -> bool:
        """Whether the next stage may follow."""
        return not self.failures


@dataclass(frozen=True)
class Outcome:
    """How some stages ended. ``stopped`` names the one that ended the run early, if one did."""

    ends: tuple[StageEnd, ...]
    stopped: str = ""
    #: The checks that have made roles run, and still fail.
    checks: tuple[Failure, ...] = ()
    #: What site.yml no longer has, if that was searched for.
    leftovers: Found | None = None
    #: The changed settings that are not safe.
    settings: tuple[ChangedSetting, ...] = ()

    @property
    def unfinished(self) -> list[Failure]:
        """What the stages went on without, or have not mended."""
        return [*(one for end in self.ends for one in end.unfinished), *self.checks]

    @property
    def silent(self) -> set[str]:
        """The hosts that were left out because they did not answer."""
        return {one.host for one in self.unfinished if one.unreachable}


class View:
    """Shows the progress of a run; this one shows nothing."""

    def stage(self, stage: str) -> None:
        """Show that a stage begins."""

    def event(self, event: Event) -> None:
        """Show an event of the stage."""

    def ended(self, end: StageEnd) -> None:
        """Show how the stage ended."""

    def checked(self, failed: Sequence[Failure]) -> None:
        """Show the checks that still fail after the last stage."""

    def notes(self, notes: Sequence[str]) -> None:
        """Show the notes of the whole run, at its end."""

    def close(self) -> None:
        """Remove the progress display from the terminal."""


@dataclass
class Runner:
    """Runs stages with the same call of Ansible.

    With ``receipts`` only the roles run that are ``due``. ``hosts`` are those that the call
    selects; it goes on without the ``optional`` ones among them that do not answer.
    """

    call: playbook.Call
    log: IO[str]
    redact: Redactor
    view: View
    receipts: Receipts | None = None
    due: Due = field(default_factory=dict)
    hosts: tuple[str, ...] = ()
    optional: frozenset[str] = frozenset()
    #: The playbooks of the stages that are the site's own.
    own: Mapping[str, Sequence[Path]] = field(default_factory=dict)
    #: Divides the plays of a large site.
    waves: Callable[[Path | str], Path | str] = lambda plays: plays
    _changed_network: bool = False
    _ahead: Sequence[str] = ()
    _left_out: frozenset[str] = frozenset()
    _ansible: playbook.Ansible | None = None
    #: The hosts on which Mitogen is tried before the precheck, and all on which it was tried.
    _first: frozenset[str] = frozenset()
    _tried: frozenset[str] = frozenset()
    #: Whether that first trial has begun already, beside the checks.
    _trying: bool = False
    #: The hosts of each note.
    _notes: dict[str, set[str]] = field(default_factory=dict)

    @property
    def notes(self) -> list[str]:
        """What the admin should know of the run so far; each text once, with its hosts."""
        return [f"{', '.join(sorted(hosts))}: {text}" for text, hosts in self._notes.items()]

    def usable(self, sockets: Path) -> Path | None:
        """Return a folder of connections from before the run, unless they may be dead."""
        return None if self._changed_network else sockets

    def note(self, host: str, text: str) -> None:
        """Keep a note for the end of the run."""
        self._notes.setdefault(" ".join(text.split()), set()).add(host)

    def start(self) -> None:
        """Let Ansible start while b2ct asks the hosts; :meth:`close` ends it."""
        self._ansible = playbook.Ansible(self.call)

    def prepare(self, hosts: Collection[str]) -> None:
        """Start Ansible for some hosts that have let b2ct in; :meth:`close` ends it."""
        # The site's own playbooks may install what Mitogen needs.
        if self.call.mitogen and stages.BEFORE_STAGE not in self.own:
            self._first = frozenset(hosts)
        if self._ansible:
            return
        self._trying = 0 < len(self._first) <= _BESIDE_CHECKS
        first = mitogen.trial(self._first) if self._trying else ""
        self._ansible = playbook.Ansible(self.call, first=first)

    def close(self) -> None:
        """End Ansible."""
        if self._ansible:
            self._ansible.close()
        self._ansible = None

    def run(self, names: Sequence[str]) -> Outcome:
        """Run stages until one fails.

        A task that fails in check mode may succeed in a real run. So that mode goes on, except
        after a failed precheck and without a needed host.
        """
        ends: list[StageEnd] = []
        for stage in names:
            self._ahead = names[len(ends) + 1 :]
            ends.append(self.stage(stage))
            certain = stage == PRECHECK or not self.call.check
            if any(certain or one.unreachable for one in ends[-1].failures):
                return Outcome(tuple(ends), stage)
        return Outcome(tuple(ends))

    def stage(self, stage: str) -> StageEnd:
        """Run one stage, and report its progress to the view."""
        if self._nothing_due(stage):
            done = self.receipts.last_run(stage) if self.receipts else None
            end = StageEnd(stage, 0.0, skipped=True, done_before=done)
            self.view.ended(end)
            return end
        begun = time.monotonic()
        receipts = None if self.call.check else self.receipts
        unfinished: list[Failure] = []
        while True:
            self.view.stage(stage)
            before: Mapping[str, Unfinished] = {}
            silent: Mapping[str, str] = {}
            if self.receipts:
                before, silent = self.receipts.begin(self._due(stage), check=self.call.check)
            if self._first:
                first = self._first
                self._first = frozenset()
                self._try_mitogen(first, begun=self._trying)
            if not (silent or stage == PRECHECK or stage in self.own) and self._untried():
                self._try_mitogen(self._untried())
            failed = [
                Failure(stage, host, "Remove the receipts", why, unreachable=True, alone=True)
                for host, why in silent.items()
            ]
            played = _Played(stage, failed) if failed else self._play(stage, before)
            left = self._leave_out(played.failed)
            unfinished += [*left, *played.unfinished]
            failed = [one for one in played.failed if one not in left]
            if receipts:
                receipts.absent |= self._left_out
                if not played.lacks_only(receipts.absent):
                    receipts.miss_a_host()
            if receipts and failed:
                receipts.unmark(played.settled(self._due(stage), before))
            # If the loss of a node has ended the playbook for the others, they need it again.
            if failed or not left or played.whole or self._nothing_due(stage):
                break
        if self.receipts and stage == PRECHECK:
            self.due = self.receipts.after_precheck(self.due, self._left_out)
        if receipts and not failed and played.outside:
            receipts.unmark(self._due(stage))
            say(f"note: the stage {stage} runs each time, because it reads {played.outside}")
        elif receipts and not failed:
            following = self._due(self._following())
            receipts.finish(self._due(stage), played.paths, following, played.incomplete)
        seconds = time.monotonic() - begun
        once = tuple(dict.fromkeys(unfinished))
        end = StageEnd(stage, seconds, tuple(dict.fromkeys(failed)), unfinished=once)
        self.view.ended(end)
        return end

    def _untried(self) -> set[str]:
        """Return the hosts that have something to do, and on which Mitogen may not work."""
        busy = set(self.hosts or ["all"]) - self._idle(self.due)
        return busy - self._tried if self.call.mitogen else set()

    def _try_mitogen(self, hosts: Collection[str], *, begun: bool = False) -> None:
        """Go on with plain ssh unless Mitogen works on some hosts."""
        self._tried = self._tried.union(hosts)
        played = _Played("")
        ended = self._run(None if begun else self.waves(mitogen.trial(hosts)), played.add)
        if ended.code:
            why = [f"{one.host}: {one.message}" for one in played.failed]
            why += [line for line in ended.last if "ERROR" in line] or ["the log says why"]
            self.view.close()  # its next drawing would erase the note
            say(f"note: plain ssh is used, because Mitogen fails: {why[0]}")
            self.call = replace(self.call, mitogen=False)

    def _run(self, plays: Path | str | None, on_event: playbook.OnEvent) -> playbook.Ended:
        ansible = self._ansible = self._ansible or playbook.Ansible(self.call)
        ended = ansible.run(plays, self.log, self.redact, on_event)
        if not ansible.waits:
            self.close()
        if ended.code == _INTERRUPTED:
            raise KeyboardInterrupt
        return ended

    def _idle(self, due: Due) -> set[str]:
        """Return the hosts that are left out, or for which no role is due."""
        busy = {name for hosts in due.values() for name in hosts} or set(self.hosts)
        return set(self.hosts) - (busy - self._left_out)

    def _due(self, stage: str) -> Due:
        return {
            role: {name: why for name, why in hosts.items() if name not in self._left_out}
            for role, hosts in self.due.items()
            if role.stage == stage
        }

    def _following(self) -> str:
        """Return the next stage that has something to do, if there is one."""
        return next((name for name in self._ahead if not self._nothing_due(name)), "")

    def _nothing_due(self, stage: str) -> bool:
        due = self._due(stage)
        return bool(due) and not any(due.values())

    def _leave_out(self, failed: list[Failure]) -> list[Failure]:
        """Leave out the nodes that the run can go on without, and return their failures."""
        left = [one for one in failed if one.alone and one.host in self.optional]
        names = self._left_out | {one.host for one in left}
        if names.issuperset(self.hosts):
            return []
        self._left_out = names
        return left

    def _play(self, stage: str, before: Mapping[str, Unfinished]) -> _Played:
        """Run the playbook of a stage."""
        played = _Played(stage, roles=frozenset(role.name for role in self._due(stage)))

        def on_event(event: Event) -> None:
            played.add(event)
            if isinstance(event, Result):
                is_note = _NOTE in event.task.tags and event.status is Status.OK
                for text in filter(None, (*event.warnings, event.message if is_note else "")):
                    self.note(event.host, text)
            if not isinstance(event, ReadOutside | Recap):
                self.view.event(event)

        own = self.own.get(stage)
        plays = (
            stages.playbook_importing(own)
            if own
            else self.waves(self._reduced(stage, self._due(stage)))
        )
        if self.call.mitogen and not (own or self._untried()):
            plays = stages.with_mitogen(plays)
        if before or own:
            self.close()
            self._ansible = playbook.Ansible(self._own_call() if own else self.call, before)
        ended = self._run(plays, on_event)
        self._changed_network |= played.changed_network
        if before or own or played.changed_network:
            self.close()
        if not ended.code:
            # Also after meta: clear_host_errors, which the recap does not show.
            played.failed.clear()
        elif not played.failed:
            output = "\n".join(ended.last[-6:])
            message = output or f"ansible-playbook ended with code {ended.code}"
            played.failed.append(Failure(stage, "", "", message))
        if not own:
            played.whole = stage == PRECHECK or stages.ran_all_plays(plays, played.plays)
        return played

    def _own_call(self) -> playbook.Call:
        """Return the call for the site's playbooks.

        They get an Ansible of their own, so that their facts do not override variables of b2ct's
        roles; and plain ssh, for which they are written.
        """
        limit = self.call.limit
        if self._left_out:
            hosts = [name for name in self.hosts if name not in self._left_out]
            limit = ",".join(hosts if limit else [*hosts, "localhost"])
        return replace(self.call, limit=limit, mitogen=False, watch=True, inject_facts=True)

    def _reduced(self, stage: str, due: Due) -> Path | str:
        """Return the playbook of a stage, or one with the roles and hosts that are due."""
        members = {role: self.receipts.members(role) for role in due} if self.receipts else {}
        if all(is_whole(due[role], {*hosts} - self._left_out) for role, hosts in members.items()):
            has_guard = any(map(stages.is_guard, stages.read_plays(stages.playbook(stage))))
            # Ansible would load their roles, and each fork would have to copy the memory for them.
            empty = {role.play for role, hosts in members.items() if not hosts}
            if not (self._left_out or has_guard or empty):
                return stages.playbook(stage)
            return stages.restricted_playbook(stage, self._left_out, empty=empty)
        full_role_hosts = {
            role.name: [host for host, reason in reason_by_host.items() if not steps(reason)]
            for role, reason_by_host in due.items()
        }
        stepping: dict[tuple[str, str], list[str]] = {}
        for role in due:
            for name, why in due[role].items():
                for file in steps(why):
                    stepping.setdefault((role.name, file), []).append(name)
        return stages.restricted_playbook(stage, self._idle(due), full_role_hosts, stepping)


@dataclass
class _Played:
    """What happened in one run of a stage's playbook."""

    stage: str
    failed: list[Failure] = field(default_factory=list)
    unfinished: list[Failure] = field(default_factory=list)
    #: The files that the stage's ``roles`` have written, by host and role.
    paths: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    roles: frozenset[str] = frozenset()
    #: The last of them that has run, by host.
    _role: dict[str, str] = field(default_factory=dict)
    #: How many plays began.
    plays: int = 0
    #: A task went on without a host that it asked.
    missed: bool = False
    #: The roles of such tasks, and of those that report unfinished work.
    incomplete: set[str] = field(default_factory=set)
    changed_network: bool = False
    #: The first thing that was read although no receipt covers it.
    outside: str = ""
    #: Every task ran on the hosts that did not fail.
    whole: bool = False
    #: For each role that began, the number of its last play.
    _begun: dict[str, int] = field(default_factory=dict)
    #: The roles of which a task has ended, with its host.
    _ran: set[tuple[str, str]] = field(default_factory=set)
    #: For each host that failed, the number of that play.
    _failed_in: dict[str, int] = field(default_factory=dict)

    def lacks_only(self, absent: Collection[str]) -> bool:
        """Whether some absent hosts explain all that was left undone."""
        if self.missed and not absent:
            return False
        return all(failure.host in absent for failure in self.unfinished)

    def settled(self, due: Due, before: Mapping[str, Unfinished]) -> Due:
        """Return the roles that owe no reload although the stage has failed, with their hosts."""

        def owes_nothing(role: str, host: str) -> bool:
            if role in self._begun and self._begun[role] >= self._failed_in.get(host, self.plays):
                return False
            if (role, host) in self._ran:
                return True
            return host not in before or role in before[host]["finished"]

        return {
            role: {host: why for host, why in hosts.items() if owes_nothing(role.name, host)}
            for role, hosts in due.items()
        }

    def add(self, event: Event) -> None:
        """Take note of an event."""
        if isinstance(event, PlayBegun):
            self.plays += 1
        own = self.stage in stages.OWN_STAGES
        if isinstance(event, ReadOutside):
            self.outside = self.outside or event.what
        if isinstance(event, Recap):
            self.failed = [one for one in self.failed if one.host not in event.sound]
        if isinstance(event, TaskBegun):
            self._begun[OWN_ROLE if own else event.task.role] = self.plays
        if isinstance(event, Result):
            self._add_result(event, is_custom_stage=own)

    def _add_result(self, event: Result, *, is_custom_stage: bool) -> None:
        """Record a task's result: its role, the files it wrote, and failed or unfinished work."""
        task = event.task
        # An included role counts as the role that includes it.
        if is_custom_stage or task.role in self.roles:
            self._role[event.host] = OWN_ROLE if is_custom_stage else task.role
            self._ran.add((self._role[event.host], event.host))
        if is_custom_stage and task.module == "synchronize":
            self.outside = self.outside or "files with rsync"
        if task.module in WRITING:
            role = self._role.get(event.host, "")
            self.paths.setdefault((event.host, role), set()).update(event.paths)
        if event.missed:
            self.missed = True
            self.incomplete.add(task.role)
        if event.status is Status.CHANGED and _NETWORK in task.tags:
            self.changed_network = True
        if event.status.bad:
            self._failed_in.setdefault(event.host, self.plays)
            message = event.message or ("its output is hidden (no_log)" if event.hidden else "")
            unreachable = event.status is Status.UNREACHABLE
            if unreachable and _SSH_FAILED in message and self.stage != PRECHECK:
                ssh_errors = message.partition(_SSH_FAILED)[2]
                message = _SSH_FAILED + explain(ssh_errors, "ssh ADDRESS")
            host_only = not event.delegated if unreachable else _LEAVES_OUT in task.tags
            self.failed.append(
                Failure(self.stage, event.host, task.name, message, unreachable, host_only)
            )
        elif _UNFINISHED in task.tags and event.status is Status.OK:
            for line in event.message.splitlines():
                self.incomplete.add(task.role)
                host, _, reason = line.partition(": ")
                self.unfinished.append(Failure(self.stage, host, task.name, reason))
