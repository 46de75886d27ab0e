"""A running site: its nodes, its oned and its checks."""

from __future__ import annotations

import contextlib
import json
import shlex
import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from b2ct.data import role_program
from b2ct.deploy import lock, state
from b2ct.errors import B2ctError, ProblemsError
from b2ct.load import LoadedSite, VaultOptions, read_site
from b2ct.model import Site
from b2ct.opennebula.frontend import Frontend, active_frontend
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.opennebula.transfers import wait_for_transfers
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Fleet, Login, Target, fleet
from b2ct.remote.hosts import ANSWER_S, Hosts, RemoteHosts
from b2ct.remote.record import Job, Record
from b2ct.shared.suggest import did_you_mean
from b2ct.system.process import contained
from b2ct.text.console import human_time, say

if TYPE_CHECKING:
    from b2ct.deploy.session import Session
    from b2ct.verify import Check, Report
    from b2ct.verify.areas import Area

_NEW_FAILURES_FACT = "new failures"
_RERUN_HINT = "Run the command again."
PAUSE_S: float = 10.0
BOOT_ID = "/proc/sys/kernel/random/boot_id"
#: Check areas that operations skip: they start a VM, are about site.yml, would report the running
#: operation itself, or are about users' disks. ``units`` repeats what the other areas check,
#: without their knowledge of what a step needs.
_SKIPPED_AREAS = frozenset({"vm", "leftovers", "unfinished", "storage_contents", "units"})


@dataclass(frozen=True)
class RunningSite:
    """A site with a connection to each node."""

    loaded: LoadedSite
    fleet: Fleet
    hosts: RemoteHosts
    vault: VaultOptions
    login: Login = field(default_factory=Login)
    #: The checks whose failures the admin has overridden.
    ignored: Collection[str] = ()
    #: Notes from checks, deployments and playbooks that have not been shown yet.
    notes: list[str] = field(default_factory=list)
    #: The ignored checks that did not fail before the operation, each as node and name.
    not_ignored: set[tuple[str, str]] = field(default_factory=set)
    #: The jobs of the operation.
    jobs: list[Job] = field(default_factory=list)
    #: The notes that came from checks, by the check's node and title.
    check_notes: dict[tuple[str, str], list[str]] = field(default_factory=dict)

    @property
    def site(self) -> Site:
        """The site as site.yml describes it."""
        return self.loaded.site

    @cached_property
    def targets(self) -> dict[str, Target]:
        """The nodes with their variables, by name."""
        return {target.name: target for target in self.fleet.targets}

    @cached_property
    def record(self) -> Record:
        """The record of unfinished operations. Call its ``read`` to query the nodes again.

        As soon as any node answers, the site is not shut down, so the workstation's shutdown flag
        is removed.
        """
        process = lock.this_process()
        record = Record(self.hosts, f"{process.user} on {process.host}", process.command).read()
        if record.answering:
            self.shutdown_flag_file.unlink(missing_ok=True)
        return record

    @property
    def shutdown_flag_file(self) -> Path:
        """A workstation file that exists from a site shutdown until a node answers again."""
        return state.state_folder(self.loaded.path, self.site.site.name) / "shut-down"

    def job(self, command: str, subject: str = "", words: Sequence[str] | None = None) -> Job:
        """Return the job of an operation in the record, whether or not it has started.

        ``command`` and ``subject`` identify it, such as "update" and a node's name. ``words`` are
        the arguments of the command line that finishes it; by default, the subject.
        """
        return Job(self.record, command, subject, words)

    def command(self, name: str) -> str:
        """Return the command line ``b2ct NAME SITE_FOLDER``, for use in hints."""
        return shlex.join(["b2ct", *name.split(), str(self.loaded.path.parent)])

    def ordered_nodes(self, names: Collection[str]) -> tuple[str, ...]:
        """Return the named nodes in site.yml order; raise if a name is unknown."""
        for name in names:
            if name not in self.site.nodes:
                raise B2ctError(f"unknown node {name!r}", did_you_mean(name, self.site.nodes))
        return tuple(name for name in self.site.nodes if name in names)

    def seen_as(self, kind: type[Hosts]) -> Hosts:
        """Return the node connections wrapped in ``kind``: the HA pair's or cluster's class."""
        return kind(self.site, self.hosts.connections, self.hosts.sockets)

    def run(self, node: str, action: str, script: str, timeout_s: float = ANSWER_S) -> str:
        """Run a script on a node, and return its output.

        :raises B2ctError: the script failed; ``action`` completes the message "cannot …".
        """
        result = self.hosts.run(node, script, timeout_s=timeout_s)
        if result.code != 0:
            raise B2ctError(f"{node}: cannot {action}: {failure_summary(result.reason)}")
        return result.text

    def frontend(self) -> Frontend:
        """Return the control node that is active now."""
        return active_frontend(self.hosts, self.targets)

    def oned(self) -> contextlib.AbstractContextManager[Oned]:
        """Connect to the oned that is active now."""
        return open_oned(self.hosts, self.frontend())

    def wait_for_transfers(self, nodes: Iterable[str], limit_s: float | None = None) -> None:
        """Wait until no VM or image transfer keeps oned from stopping on some nodes."""
        wait_for_transfers(self.hosts, [self.targets[name] for name in nodes], limit_s)

    def limit_ignored_checks(self, jobs: Iterable[Job]) -> None:
        """Limit ``--ignore-check`` to the failures that existed before the operation.

        Call this before the operation starts. It runs the ignored checks, and adds those that do
        not fail yet to ``not_ignored``, along with the new failures that an interrupted run has
        saved in ``jobs``.
        """
        from b2ct.verify.gate import not_failing

        self.jobs.extend(dict.fromkeys(jobs))
        for job in self.jobs:
            new_failures = json.loads(job.facts.get(_NEW_FAILURES_FACT, "[]"))
            self.not_ignored.update(map(tuple, new_failures))
        area_names = {check_id.partition(".")[0] for check_id in self.ignored} - _SKIPPED_AREAS
        areas = [area for area in self._areas.values() if area.name in area_names]
        groups = {group for target in self.fleet.targets for group in target.groups}
        if any(area.concerns(groups) for area in areas):
            say("Looking where the ignored checks fail.")
            self.not_ignored.update(not_failing(self._verify(self.targets, areas).checks))

    def _record_new_failures(self, failures: Iterable[Check]) -> None:
        """Save new failures of ignored checks in the jobs, so a rerun sees them as new."""
        failures_json = json.dumps(sorted((check.host, check.ident) for check in failures))
        for job in self.jobs:
            if job.is_started and job.facts.get(_NEW_FAILURES_FACT) != failures_json:
                job.note(**{_NEW_FAILURES_FACT: failures_json})

    @cached_property
    def _areas(self) -> dict[str, Area]:
        """The check areas of `b2ct verify`, by name."""
        from b2ct.verify import find_areas

        return {area.name: area for area in find_areas(self.loaded.path.parent, ())}

    def _verify(self, nodes: Iterable[str], areas: Iterable[Area]) -> Report:
        """Run the checks of some areas on some nodes, and return the report."""
        from b2ct import verify

        return verify.verify(
            self.site,
            replace(self.fleet, targets=tuple(self.targets[name] for name in nodes)),
            tuple(areas),
            verify.Limits(narrow=True),
            shared=self.hosts.sockets,
        )

    def check(self, nodes: Collection[str], needs: Collection[str] = ()) -> list[str]:
        """Run the checks of `b2ct verify` on some nodes, and return the failures that stop a step.

        The other failures become notes. The result may end with a hint about ``--ignore-check``.

        :param needs: the areas that the step needs, if not all.
        """
        from b2ct.verify.gate import excuse_in_step, is_named

        areas = self._areas
        report = self._verify(nodes, (areas[name] for name in areas if name not in _SKIPPED_AREAS))
        # Steps repeat their checks, so drop the notes from earlier runs of the same checks.
        for check in report.checks:
            for note in self.check_notes.pop((check.host, check.title), ()):
                if note in self.notes:
                    self.notes.remove(note)
        failed = []
        for check in report.failed:
            ignored = () if (check.host, check.ident) in self.not_ignored else self.ignored
            if excuse := excuse_in_step(check, areas.get(check.area), ignored, needs):
                note = f"{check.host}: {check.summary} ({excuse})"
                self.notes.append(note)
                self.check_notes.setdefault((check.host, check.title), []).append(note)
            else:
                failed.append(check)
        problems = [f"{check.host}: {check.summary}" for check in failed]
        if new_failures := [check for check in failed if is_named(check, self.ignored)]:
            self._record_new_failures(new_failures)
            problems.append(
                "--ignore-check covers only failures from before the operation; to go on anyway,"
                " see docs/core/verify-the-site.md, Accept a failure"
            )
        elif failed and all(check.area in areas for check in failed):
            idents = dict.fromkeys(check.ident for check in failed)
            options = shlex.join(word for ident in idents for word in ("--ignore-check", ident))
            problems.append(f"to go on anyway, add: {options}")
        return problems

    def deploy(
        self,
        stages: Collection[str] = (),
        nodes: Collection[str] = (),
        *,
        full: bool = False,
        absent: Collection[str] = (),
    ) -> list[str]:
        """Run some stages of `b2ct deploy`, or all, and return the failures.

        site.yml is read again. Without ``full``, a role runs only if its receipt, the node's record
        of its last run, is outdated. Work left undone for an ``absent`` node only becomes a note.
        """
        from b2ct.deploy.session import stages_of
        from b2ct.deploy.view import view

        loaded = read_site(self.loaded.path)
        selected_stages = stages_of(loaded.site, stages)
        with self._session(loaded, "deploy", nodes, stages=selected_stages) as session:
            progress_view = view(sys.stderr, selected_stages, as_json=False)
            outcome = session.stages(
                selected_stages, progress_view, full=full, interrupt_message=_RERUN_HINT
            )
        problems = []
        for stage_end in outcome.ends:
            for failure in stage_end.undone:
                if failure.host in absent:
                    self.notes.append(failure.summary)
                else:
                    problems.append(failure.summary)
        return problems

    def compare_settings(self) -> list[str]:
        """Return the edits of site.yml that a later playbook would refuse."""
        from b2ct.changes.compare import find_unsafe_changes

        changes = find_unsafe_changes(
            self.loaded, self.targets, self.targets.__getitem__, self.hosts.sockets
        )
        return [str(change.problem) for change in changes]

    def play(self, name: str, nodes: Iterable[str], *ansible_args: str) -> list[str]:
        """Run a playbook of the collection with further arguments, and return the failures."""
        with (
            self._session(self.loaded, name, nodes) as session,
            contextlib.redirect_stdout(sys.stderr),
        ):
            try:
                stage_end = session.play(
                    name, *ansible_args, as_json=False, interrupt_message=_RERUN_HINT
                )
            except ProblemsError as error:
                return list(map(str, error.problems))
        return [failure.summary for failure in stage_end.undone]

    @contextlib.contextmanager
    def _session(
        self,
        loaded: LoadedSite,
        log_name: str,
        nodes: Iterable[str],
        *,
        stages: Collection[str] = (),
    ) -> Iterator[Session]:
        """Open an Ansible session for some nodes, under the site lock that the caller holds.

        The files that ``stages`` need on the workstation are downloaded or built first.
        """
        from b2ct.deploy.session import open_session

        limit = ",".join(nodes) or None
        with open_session(
            loaded, log_name, self.vault, self.login, limit=limit, stages=stages, held=True
        ) as session:
            say(f"Log: {session.log}")
            restoring = self.job("restore").is_started
            yield replace(session, notes=self.notes, ignored=self.ignored, restoring=restoring)


@contextlib.contextmanager
def open_site(
    loaded: LoadedSite, vault: VaultOptions, login: Login, ignored: Collection[str] = ()
) -> Iterator[RunningSite]:
    """Yield the running site; nodes are connected on demand. The caller takes the lock."""
    all_nodes = fleet(loaded.path, (), vault, login)
    connections = {target.name: target.connection for target in all_nodes.targets}
    with socket_folder() as sockets, contained():
        hosts = RemoteHosts(loaded.site, connections, sockets)
        running = RunningSite(loaded, all_nodes, hosts, vault, login, ignored)
        try:
            yield running
        finally:
            for note in running.notes:
                say(f"note: {note}")


def failure_summary(output: str) -> str:
    """Return the lines of a failed script's output that explain the failure, as one line.

    These are the last lines, or those around a dpkg error, after which apt only prints a summary.
    """
    lines = output.splitlines()
    relevant_lines = lines[-3:]
    for index, line in enumerate(lines):
        if line.startswith("dpkg: error"):
            # Two lines before the error, the error itself, and the line after it.
            relevant_lines = lines[: index + 2][-4:]
            break
    return " ".join(" ".join(relevant_lines).split())


def wait_until_ok(get_problems: Callable[[], list[str]], limit_s: float) -> list[str]:
    """Poll ``get_problems`` until it returns none or time runs out; return its last result."""
    deadline = time.monotonic() + limit_s
    last_shown = ""
    while (problems := get_problems()) and time.monotonic() < deadline:
        if problems[0] != last_shown:
            say(f"  waiting up to {human_time(deadline - time.monotonic())}: {problems[0]}")
        last_shown = problems[0]
        time.sleep(PAUSE_S)
    return problems


def is_workstation(boot_id: str) -> bool:
    """Return whether the node whose :data:`BOOT_ID` file has this text is the workstation."""
    return boot_id == Path(BOOT_ID).read_text("ascii").strip()


def role_script_command(role: str, program: str, *args: str) -> str:
    """Return the command that runs a role's shell script, whose source is passed inline."""
    return shlex.join(["sh", "-c", role_program(role, program), program, *args])
