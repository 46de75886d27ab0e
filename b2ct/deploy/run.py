"""Run the stages of a site in order, until one fails.

An unreachable node is excluded from the run if the other nodes do not need it. With a tag, a task
can also report unfinished work without stopping the run.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Final

from b2ct.declarations import stages
from b2ct.declarations.stages import PRECHECK
from b2ct.deploy import mitogen, playbook
from b2ct.deploy.events import Event, ReadOutside, Recap, Result, Status
from b2ct.deploy.on_host import UnfinishedStage
from b2ct.deploy.reasons import DueRoles, is_fully_due
from b2ct.deploy.receipts import Receipts
from b2ct.deploy.results import Failure, Outcome, StageEnd
from b2ct.deploy.stage_run import StageRun
from b2ct.deploy.view import View
from b2ct.text.console import say
from b2ct.text.redact import Redactor

#: Ansible's exit code after Ctrl-C.
_EXIT_INTERRUPTED: Final = 99
#: The tag of a task whose message is a note, like the warning of a module.
_NOTE_TAG: Final = "note"
#: On up to this many hosts, Mitogen is probed while the checks run; more would use too much memory.
_MAX_EARLY_PROBE_HOSTS: Final = 5


@dataclass
class StageRunner:
    """Runs stages with one set of ansible-playbook options, reusing the Ansible process.

    ``call`` holds these options. With ``receipts`` (the hosts' records of earlier runs), only the
    ``due`` roles run. ``hosts`` are the selected hosts. The run continues without those that are
    ``optional`` and unreachable.
    """

    call: playbook.PlaybookOptions
    log: IO[str]
    redact: Redactor
    view: View
    receipts: Receipts | None = None
    due: DueRoles = field(default_factory=dict)
    hosts: tuple[str, ...] = ()
    optional: frozenset[str] = frozenset()
    #: The site's custom playbooks, by stage.
    custom_playbooks: Mapping[str, Sequence[Path]] = field(default_factory=dict)
    #: Splits the plays of a large site into waves of hosts.
    waves: Callable[[Path | str], Path | str] = lambda plays: plays
    _changed_network: bool = False
    _remaining_stages: Sequence[str] = ()
    _excluded_hosts: frozenset[str] = frozenset()
    _ansible: playbook.AnsibleProcess | None = None
    #: The hosts on which to probe Mitogen before the precheck, and all hosts probed so far.
    _early_probe_hosts: frozenset[str] = frozenset()
    _probed_hosts: frozenset[str] = frozenset()
    #: Whether that early probe is already running, in parallel with the checks.
    _early_probe_started: bool = False
    #: For each note's text, the hosts that it applies to.
    _notes: dict[str, set[str]] = field(default_factory=dict)

    @property
    def notes(self) -> list[str]:
        """The notes collected for the admin so far; each text once, prefixed with its hosts."""
        return [f"{', '.join(sorted(hosts))}: {text}" for text, hosts in self._notes.items()]

    def reusable_sockets(self, sockets: Path) -> Path | None:
        """Return the ssh socket directory, or None if a network change may have broken it."""
        return None if self._changed_network else sockets

    def note(self, host: str, text: str) -> None:
        """Keep a note about a host for the end of the run, merging notes with the same text."""
        self._notes.setdefault(" ".join(text.split()), set()).add(host)

    def start(self) -> None:
        """Start Ansible early, while b2ct still queries the hosts; :meth:`close` ends it."""
        self._ansible = playbook.AnsibleProcess(self.call)

    def prepare(self, hosts: Collection[str]) -> None:
        """Start Ansible, and schedule the test of whether Mitogen works on ``hosts``.

        These are hosts that b2ct has already reached. If they are few, the test starts at once, in
        parallel with the checks. Otherwise it runs before the first stage. :meth:`close` ends
        Ansible.
        """
        # Do not probe early if a custom playbook runs first: it may install what Mitogen needs.
        if self.call.mitogen and stages.BEFORE_STAGE not in self.custom_playbooks:
            self._early_probe_hosts = frozenset(hosts)
        if self._ansible:
            return
        self._early_probe_started = 0 < len(self._early_probe_hosts) <= _MAX_EARLY_PROBE_HOSTS
        probe = mitogen.probe_playbook(self._early_probe_hosts) if self._early_probe_started else ""
        self._ansible = playbook.AnsibleProcess(self.call, first=probe)

    def close(self) -> None:
        """End Ansible."""
        if self._ansible:
            self._ansible.close()
        self._ansible = None

    def run(self, stage_names: Sequence[str]) -> Outcome:
        """Run stages until one fails.

        A task that fails in check mode may succeed in a real run. So check mode continues after a
        failure, unless the precheck failed or a required host is unreachable.
        """
        stage_ends: list[StageEnd] = []
        for stage in stage_names:
            self._remaining_stages = stage_names[len(stage_ends) + 1 :]
            stage_ends.append(self.stage(stage))
            is_failure_real = stage == PRECHECK or not self.call.check
            if any(is_failure_real or failure.unreachable for failure in stage_ends[-1].failures):
                return Outcome(tuple(stage_ends), stage)
        return Outcome(tuple(stage_ends))

    def stage(self, stage: str) -> StageEnd:
        """Run one stage, report its progress to the view, and record which roles have finished.

        The due roles are marked as in progress on their hosts first. After a success they get
        receipts, which let later runs skip them. A stage that read an untracked input gets none.

        If an optional node fails and ends the playbook early, the stage is repeated without that
        node.
        """
        if self._nothing_due(stage):
            last_run_at = self.receipts.last_run(stage) if self.receipts else None
            stage_end = StageEnd(stage, 0.0, skipped=True, done_before=last_run_at)
            self.view.ended(stage_end)
            return stage_end
        started_at = time.monotonic()
        receipts = None if self.call.check else self.receipts
        unfinished: list[Failure] = []
        while True:
            self.view.stage(stage)
            earlier_unfinished: Mapping[str, UnfinishedStage] = {}
            unreachable: Mapping[str, str] = {}
            if self.receipts:
                earlier_unfinished, unreachable = self.receipts.begin(
                    self._due_in_stage(stage), check=self.call.check
                )
            if self._early_probe_hosts:
                probe_hosts = self._early_probe_hosts
                self._early_probe_hosts = frozenset()
                self._probe_mitogen(probe_hosts, already_started=self._early_probe_started)
            if (
                not (unreachable or stage == PRECHECK or stage in self.custom_playbooks)
                and self._unprobed_hosts()
            ):
                self._probe_mitogen(self._unprobed_hosts())
            failed = [
                Failure(
                    stage, host, "Remove the receipts", reason, unreachable=True, is_host_only=True
                )
                for host, reason in unreachable.items()
            ]
            playbook_run = (
                StageRun(stage, failed) if failed else self._play_stage(stage, earlier_unfinished)
            )
            excluded = self._exclude_failed_hosts(playbook_run.failed)
            unfinished += [*excluded, *playbook_run.unfinished]
            failed = [failure for failure in playbook_run.failed if failure not in excluded]
            if receipts:
                receipts.absent |= self._excluded_hosts
                if not playbook_run.is_explained_by(receipts.absent):
                    receipts.mark_host_missed()
            if receipts and failed:
                receipts.unmark(
                    playbook_run.settled_roles(self._due_in_stage(stage), earlier_unfinished)
                )
            # Repeat the stage only if an excluded node ended the playbook early for the others.
            if failed or not excluded or playbook_run.ran_to_end or self._nothing_due(stage):
                break
        if self.receipts and stage == PRECHECK:
            self.due = self.receipts.after_precheck(self.due, self._excluded_hosts)
        if receipts and not failed and playbook_run.outside_read:
            receipts.unmark(self._due_in_stage(stage))
            say(
                f"note: the stage {stage} runs each time, because it reads"
                f" {playbook_run.outside_read}"
            )
        elif receipts and not failed:
            next_stage_roles = self._due_in_stage(self._next_busy_stage())
            receipts.finish(
                self._due_in_stage(stage),
                playbook_run.paths,
                next_stage_roles,
                playbook_run.incomplete,
            )
        seconds = time.monotonic() - started_at
        unique_unfinished = tuple(dict.fromkeys(unfinished))
        stage_end = StageEnd(
            stage, seconds, tuple(dict.fromkeys(failed)), unfinished=unique_unfinished
        )
        self.view.ended(stage_end)
        return stage_end

    def _unprobed_hosts(self) -> set[str]:
        """Return the hosts that have work, and on which Mitogen has not been probed yet."""
        busy_hosts = set(self.hosts or ["all"]) - self._idle_hosts(self.due)
        return busy_hosts - self._probed_hosts if self.call.mitogen else set()

    def _probe_mitogen(self, hosts: Collection[str], *, already_started: bool = False) -> None:
        """Test Mitogen on the hosts, and use plain ssh from now on if it fails on any.

        With ``already_started``, Ansible began the test at its start, so only wait for the result.
        """
        self._probed_hosts = self._probed_hosts.union(hosts)
        playbook_run = StageRun("")
        result = self._run_playbook(
            None if already_started else self.waves(mitogen.probe_playbook(hosts)), playbook_run.add
        )
        if result.code:
            reasons = [f"{failure.host}: {failure.message}" for failure in playbook_run.failed]
            reasons += [line for line in result.last_lines if "ERROR" in line] or [
                "the log says why"
            ]
            self.view.close()  # the next redraw would erase the note
            say(f"note: plain ssh is used, because Mitogen fails: {reasons[0]}")
            self.call = replace(self.call, mitogen=False)

    def _run_playbook(
        self, plays: Path | str | None, on_event: playbook.OnEvent
    ) -> playbook.PlaybookExit:
        """Run a playbook, starting Ansible if needed; raise KeyboardInterrupt after Ctrl-C."""
        ansible = self._ansible = self._ansible or playbook.AnsibleProcess(self.call)
        result = ansible.run(plays, self.log, self.redact, on_event)
        if not ansible.accepts_playbooks:
            self.close()
        if result.code == _EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        return result

    def _idle_hosts(self, due: DueRoles) -> set[str]:
        """Return the hosts that are excluded, or on which no role is due.

        If ``due`` names no host at all, as in a run without receipts, only the excluded hosts are
        idle.
        """
        busy_hosts = {name for hosts in due.values() for name in hosts} or set(self.hosts)
        return set(self.hosts) - (busy_hosts - self._excluded_hosts)

    def _due_in_stage(self, stage: str) -> DueRoles:
        """Return the due roles of one stage, without the excluded hosts."""
        due = {}
        for role, hosts in self.due.items():
            if role.stage == stage:
                included = [name for name in hosts if name not in self._excluded_hosts]
                due[role] = {name: hosts[name] for name in included}
        return due

    def _next_busy_stage(self) -> str:
        """Return the name of the next stage that has work; empty if there is none."""
        return next((name for name in self._remaining_stages if not self._nothing_due(name)), "")

    def _nothing_due(self, stage: str) -> bool:
        """Return whether a stage can be skipped, because none of its roles must run on any host.

        A stage without entries in ``self.due``, as in a run without receipts, is never skipped.
        """
        due = self._due_in_stage(stage)
        return bool(due) and not any(due.values())

    def _exclude_failed_hosts(self, failures: list[Failure]) -> list[Failure]:
        """Exclude the optional hosts that failed from the run, and return their failures.

        No host is excluded if that would leave none.
        """
        excluded = [
            failure
            for failure in failures
            if failure.is_host_only and failure.host in self.optional
        ]
        excluded_hosts = self._excluded_hosts | {failure.host for failure in excluded}
        if excluded_hosts.issuperset(self.hosts):
            return []
        self._excluded_hosts = excluded_hosts
        return excluded

    def _play_stage(
        self, stage: str, earlier_unfinished: Mapping[str, UnfinishedStage]
    ) -> StageRun:
        """Run a stage's playbook once, and return what happened.

        ``earlier_unfinished`` says what a failed or killed run left on each host. Catching up on
        that needs a separate Ansible process, and so do the site's custom playbooks. Ansible is
        also ended after a network change, because its connections may be dead.
        """
        playbook_run = StageRun(
            stage, roles=frozenset(role.name for role in self._due_in_stage(stage))
        )

        def on_event(event: Event) -> None:
            """Record an event, collect its notes and warnings, and pass it on to the view."""
            playbook_run.add(event)
            if isinstance(event, Result):
                is_note = _NOTE_TAG in event.task.tags and event.status is Status.OK
                for text in filter(None, (*event.warnings, event.message if is_note else "")):
                    self.note(event.host, text)
            if not isinstance(event, ReadOutside | Recap):
                self.view.event(event)

        custom_files = self.custom_playbooks.get(stage)
        plays = (
            stages.playbook_importing(custom_files)
            if custom_files
            else self.waves(self._playbook_for_due_roles(stage, self._due_in_stage(stage)))
        )
        if self.call.mitogen and not (custom_files or self._unprobed_hosts()):
            plays = stages.with_mitogen(plays)
        if earlier_unfinished or custom_files:
            self.close()
            self._ansible = playbook.AnsibleProcess(
                self._custom_playbook_options() if custom_files else self.call, earlier_unfinished
            )
        result = self._run_playbook(plays, on_event)
        self._changed_network |= playbook_run.changed_network
        if earlier_unfinished or custom_files or playbook_run.changed_network:
            self.close()
        if not result.code:
            # Exit code 0 means no failures, even after meta: clear_host_errors, which the recap
            # omits.
            playbook_run.failed.clear()
        elif not playbook_run.failed:
            output = "\n".join(result.last_lines[-6:])
            message = output or f"ansible-playbook ended with code {result.code}"
            playbook_run.failed.append(Failure(stage, "", "", message))
        if not custom_files:
            playbook_run.ran_to_end = stage == PRECHECK or stages.ran_all_plays(
                plays, playbook_run.play_count
            )
        return playbook_run

    def _custom_playbook_options(self) -> playbook.PlaybookOptions:
        """Return the ansible-playbook options for the site's custom playbooks.

        They run in a separate Ansible process, so that their facts do not override the variables of
        b2ct's roles. They use plain ssh, for which they are written. If hosts were excluded from a
        run without a limit, the new limit includes localhost, so that plays on it still run.
        """
        limit = self.call.limit
        if self._excluded_hosts:
            hosts = [name for name in self.hosts if name not in self._excluded_hosts]
            limit = ",".join(hosts if limit else [*hosts, "localhost"])
        return replace(self.call, limit=limit, mitogen=False, watch=True, inject_facts=True)

    def _playbook_for_due_roles(self, stage: str, due: DueRoles) -> Path | str:
        """Return the stage's playbook, reduced to the roles and hosts that are due.

        The result is the original file if nothing needs to be left out, and otherwise the text of a
        new playbook. A guard play only repeats refusals that b2ct has already made. A step is a
        task file that runs without the rest of its role.
        """
        members = {role: self.receipts.members(role) for role in due} if self.receipts else {}
        if all(
            is_fully_due(due[role], {*hosts} - self._excluded_hosts)
            for role, hosts in members.items()
        ):
            has_guard = any(map(stages.is_guard, stages.read_plays(stages.playbook(stage))))
            # Omit plays without hosts: Ansible would load their roles, and each fork copy that
            # memory.
            empty_plays = {role.play for role, hosts in members.items() if not hosts}
            if not (self._excluded_hosts or has_guard or empty_plays):
                return stages.playbook(stage)
            return stages.restricted_playbook(stage, self._excluded_hosts, empty=empty_plays)
        full_role_hosts = {
            role.name: [host for host, reason in reason_by_host.items() if not reason.steps]
            for role, reason_by_host in due.items()
        }
        hosts_by_step: dict[tuple[str, str], list[str]] = {}
        for role in due:
            for host_name, reason in due[role].items():
                for file in reason.steps:
                    hosts_by_step.setdefault((role.name, file), []).append(host_name)
        return stages.restricted_playbook(
            stage, self._idle_hosts(due), full_role_hosts, hosts_by_step
        )
