"""Run the due roles of a stage.

An unreachable node is excluded from the run if the other nodes do not need it. With a tag, a task
can also report unfinished work without stopping the run.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

from b2ct.declarations import stages
from b2ct.declarations.stages import PRECHECK
from b2ct.deploy.controller import AnsibleController
from b2ct.deploy.due import Decision
from b2ct.deploy.events import Event, ReadOutside, Recap, Result, Status
from b2ct.deploy.playbook import PlaybookOptions
from b2ct.deploy.reasons import DueRoles, busy_hosts, is_fully_due
from b2ct.deploy.recorder import Recorder
from b2ct.deploy.results import Failure
from b2ct.deploy.stage_run import StageRun
from b2ct.deploy.view import View

#: The tag of a task whose message is a note, like the warning of a module.
_NOTE_TAG: Final = "note"


@dataclass
class StageRunner:
    """Runs stages on the selected ``hosts``; it continues without ``optional`` ones that fail."""

    ansible: AnsibleController
    view: View
    hosts: tuple[str, ...] = ()
    optional: frozenset[str] = frozenset()
    #: The site's custom playbooks, by stage.
    custom_playbooks: Mapping[str, Sequence[Path]] = field(default_factory=dict)
    #: The optional hosts that have failed so far.
    excluded: frozenset[str] = frozenset()
    _changed_network: bool = False
    #: For each note's text, the hosts that it applies to.
    _notes: dict[str, set[str]] = field(default_factory=dict)

    @property
    def notes(self) -> list[str]:
        """The notes collected for the admin so far; each text once, prefixed with its hosts."""
        return [f"{', '.join(sorted(hosts))}: {text}" for text, hosts in self._notes.items()]

    def note(self, host: str, text: str) -> None:
        """Keep a note about a host for the end of the run, merging notes with the same text."""
        self._notes.setdefault(" ".join(text.split()), set()).add(host)

    def reusable_sockets(self, sockets: Path) -> Path | None:
        """Return the ssh socket directory, or None if a network change may have broken it."""
        return None if self._changed_network else sockets

    def stage(self, stage: str, decision: Decision, recorder: Recorder | None = None) -> StageRun:
        """Run the due roles of one stage, and report the progress to the view.

        If an optional node fails and ends the playbook early, the stage is repeated without it.
        """
        started_at = time.monotonic()
        unfinished: list[Failure] = []
        while True:
            self.view.stage(stage)
            run = self._attempt(stage, decision, recorder)
            excluded = self._exclude_failed_hosts(run.failed)
            unfinished += [*excluded, *run.unfinished]
            failed = [failure for failure in run.failed if failure not in excluded]
            if recorder:
                recorder.note_absences(run, self.excluded)
            was_cut_short = excluded and not (failed or run.ran_to_end)
            if not (was_cut_short and decision.of_stage(stage, self.excluded).has_work):
                return replace(run, failed=failed, unfinished=unfinished, started_at=started_at)

    def _attempt(self, stage: str, decision: Decision, recorder: Recorder | None) -> StageRun:
        """Mark the due roles as started, probe Mitogen, and run the stage's playbook once."""
        part = decision.of_stage(stage, self.excluded)
        earlier_unfinished, unreachable = recorder.begin(part.due) if recorder else ({}, {})
        run = StageRun(stage, frozenset(role.name for role in part.due), earlier_unfinished)
        self.ansible.finish_early_probe()
        for host, reason in unreachable.items():
            failure = Failure(stage, host, "Remove the receipts", reason)
            run.failed.append(replace(failure, unreachable=True, is_host_only=True))
        if unreachable:
            return run
        if custom_files := self.custom_playbooks.get(stage):
            self._play(run, stages.playbook_importing(custom_files), self._custom_options())
            return run
        working_hosts = frozenset(self.hosts or ["all"]) - self._idle_hosts(decision.due)
        if stage != PRECHECK:
            self.ansible.probe_mitogen(working_hosts)
        plays = self.ansible.waves(self._playbook_for_due_roles(stage, part))
        if self.ansible.mitogen_works_on(working_hosts):
            plays = stages.with_mitogen(plays)
        self._play(run, plays)
        run.ran_to_end = stage == PRECHECK or stages.ran_all_plays(plays, run.play_count)
        return run

    def _play(
        self, run: StageRun, plays: Path | str, options: PlaybookOptions | None = None
    ) -> None:
        """Run a playbook, and collect in ``run`` what happens.

        Other ``options`` need a separate Ansible process, as does catching up on an earlier run.
        """
        on_event = partial(self._handle_event, run)
        if options or run.earlier_unfinished:
            options = options or self.ansible.options
            result = self.ansible.run_apart(plays, on_event, options, run.earlier_unfinished)
        else:
            result = self.ansible.run(plays, on_event)
        if run.changed_network:
            self._changed_network = True
            self.ansible.close()  # its connections may be dead
        if not result.code:
            run.failed.clear()  # the recap does not show the effect of meta: clear_host_errors
        elif not run.failed:
            output = "\n".join(result.last_lines[-6:])
            message = output or f"ansible-playbook ended with code {result.code}"
            run.failed.append(Failure(run.stage, "", "", message))

    def _handle_event(self, run: StageRun, event: Event) -> None:
        """Record an event, collect its notes and warnings, and pass it on to the view."""
        run.add(event)
        if isinstance(event, Result):
            is_note = _NOTE_TAG in event.task.tags and event.status is Status.OK
            for text in filter(None, (*event.warnings, event.message if is_note else "")):
                self.note(event.host, text)
        if not isinstance(event, ReadOutside | Recap):
            self.view.event(event)

    def _idle_hosts(self, due: DueRoles) -> set[str]:
        """Return the hosts that are excluded, or on which no role is due while others have one."""
        working_hosts = busy_hosts(due) or set(self.hosts)
        return set(self.hosts) - (working_hosts - self.excluded)

    def _exclude_failed_hosts(self, failures: list[Failure]) -> list[Failure]:
        """Exclude the optional hosts that failed, unless none is left; return their failures."""
        tolerated = [
            failure
            for failure in failures
            if failure.is_host_only and failure.host in self.optional
        ]
        excluded = self.excluded | {failure.host for failure in tolerated}
        if excluded.issuperset(self.hosts):
            return []
        self.excluded = excluded
        return tolerated

    def _custom_options(self) -> PlaybookOptions:
        """Return the ansible-playbook options for the site's custom playbooks.

        They run in a separate Ansible process, so that their facts do not override the variables of
        b2ct's roles. They use plain ssh, for which they are written. If hosts were excluded from a
        run without a limit, the new limit includes localhost, so that plays on it still run.
        """
        limit = self.ansible.options.limit
        if self.excluded:
            hosts = [name for name in self.hosts if name not in self.excluded]
            limit = ",".join(hosts if limit else [*hosts, "localhost"])
        return replace(
            self.ansible.options, limit=limit, mitogen=False, watch=True, inject_facts=True
        )

    def _playbook_for_due_roles(self, stage: str, part: Decision) -> Path | str:
        """Return the stage's playbook file, or the text of a playbook with only what is due."""
        due, members = part.due, part.members
        if all(is_fully_due(due[role], {*members[role]} - self.excluded) for role in due):
            has_guard = any(map(stages.is_guard, stages.read_plays(stages.playbook(stage))))
            # Ansible would load the roles of plays without hosts, and each fork copy that memory.
            empty_plays = {role.play for role in due if not members[role]}
            if not (self.excluded or has_guard or empty_plays):
                return stages.playbook(stage)
            return stages.restricted_playbook(stage, self.excluded, empty=empty_plays)
        hosts_by_role = {}
        hosts_by_step: dict[tuple[str, str], list[str]] = {}
        for role, reasons in due.items():
            hosts_by_role[role.name] = [host for host in reasons if not reasons[host].steps]
            for host, reason in reasons.items():
                for file in reason.steps:
                    hosts_by_step.setdefault((role.name, file), []).append(host)
        return stages.restricted_playbook(
            stage, self._idle_hosts(due), hosts_by_role, hosts_by_step
        )
