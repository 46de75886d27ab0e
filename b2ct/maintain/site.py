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
from b2ct.system.process import contained
from b2ct.text.console import human_time, say
from b2ct.text.suggest import did_you_mean

if TYPE_CHECKING:
    from b2ct.deploy.run import StageEnd
    from b2ct.deploy.session import Session
    from b2ct.verify import Check, Report
    from b2ct.verify.areas import Area

_NEW_FAILURES = "new failures"
_AGAIN = "Run the command again."
PAUSE_S: float = 10.0
BOOT_ID = "/proc/sys/kernel/random/boot_id"
#: These start a VM, are about site.yml, would find the work itself, or are about users' disks.
#: ``units`` repeats what the other areas check, without their knowledge of what a step needs.
_NOT_CHECKED = frozenset({"vm", "leftovers", "unfinished", "storage_contents", "units"})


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
    #: The notes of its checks, deployments and playbooks that nobody has shown yet.
    notes: list[str] = field(default_factory=list)
    #: The ignored checks that did not fail before the operation, each as node and name.
    not_ignored: set[tuple[str, str]] = field(default_factory=set)
    #: The jobs of the operation.
    jobs: list[Job] = field(default_factory=list)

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
        """The record of unfinished work. Its ``read`` asks the nodes anew."""
        run = lock.this_process()
        record = Record(self.hosts, f"{run.user} on {run.host}", run.command).read()
        if record.answering:
            self.shut_down_note.unlink(missing_ok=True)
        return record

    @property
    def shut_down_note(self) -> Path:
        """A file that this workstation has from its shutdown until a node answers again."""
        return state.state_folder(self.loaded.path, self.site.site.name) / "shut-down"

    def job(self, command: str, subject: str = "", words: Sequence[str] | None = None) -> Job:
        """Return the record's entry for some work, begun or not."""
        return Job(self.record, command, subject, words)

    def command(self, name: str) -> str:
        """Return a command line for this site, for hints."""
        return shlex.join(["b2ct", *name.split(), str(self.loaded.path.parent)])

    def known(self, names: Collection[str]) -> tuple[str, ...]:
        """Return some nodes in the order of site.yml; refuse an unknown name."""
        for name in names:
            if name not in self.site.nodes:
                raise B2ctError(f"unknown node {name!r}", did_you_mean(name, self.site.nodes))
        return tuple(name for name in self.site.nodes if name in names)

    def seen_as(self, kind: type[Hosts]) -> Hosts:
        """Return the connections as those of the pair, or of the cluster."""
        return kind(self.site, self.hosts.connections, self.hosts.sockets)

    def run(self, node: str, what: str, script: str, timeout_s: float = ANSWER_S) -> str:
        """Return the output of a script.

        :raises B2ctError: it has failed; ``what`` completes "cannot …".
        """
        done = self.hosts.run(node, script, timeout_s=timeout_s)
        if done.code != 0:
            raise B2ctError(f"{node}: cannot {what}: {cause(done.reason)}")
        return done.text

    def frontend(self) -> Frontend:
        """Return the control node that is active now."""
        return active_frontend(self.hosts, self.targets)

    def oned(self) -> contextlib.AbstractContextManager[Oned]:
        """Connect to the oned that is active now."""
        return open_oned(self.hosts, self.frontend())

    def wait_for_transfers(self, nodes: Iterable[str], limit_s: float | None = None) -> None:
        """Wait until oned can stop on some nodes; see :func:`wait_for_transfers`."""
        wait_for_transfers(self.hosts, [self.targets[name] for name in nodes], limit_s)

    def limit_ignored(self, jobs: Iterable[Job]) -> None:
        """Before an operation, limit ``--ignore-check`` to the failures that it has not caused."""
        from b2ct.verify.gate import not_failing

        self.jobs.extend(dict.fromkeys(jobs))
        for job in self.jobs:
            new_failures = json.loads(job.facts.get(_NEW_FAILURES, "[]"))
            self.not_ignored.update(map(tuple, new_failures))
        names = {ident.partition(".")[0] for ident in self.ignored} - _NOT_CHECKED
        areas = [area for area in self._areas.values() if area.name in names]
        groups = {group for target in self.fleet.targets for group in target.groups}
        if any(area.concerns(groups) for area in areas):
            say("Looking where the ignored checks fail.")
            self.not_ignored.update(not_failing(self._verify(self.targets, areas).checks))

    def _remember(self, failures: Iterable[Check]) -> None:
        """Keep new failures of ignored checks, so that a rerun does not take them for old ones."""
        noted = json.dumps(sorted((check.host, check.ident) for check in failures))
        for job in self.jobs:
            if job.is_begun and job.facts.get(_NEW_FAILURES) != noted:
                job.note(**{_NEW_FAILURES: noted})

    @cached_property
    def _areas(self) -> dict[str, Area]:
        from b2ct.verify import find_areas

        return {area.name: area for area in find_areas(self.loaded.path.parent, ())}

    def _verify(self, nodes: Iterable[str], areas: Iterable[Area]) -> Report:
        from b2ct import verify

        return verify.verify(
            self.site,
            replace(self.fleet, targets=tuple(self.targets[name] for name in nodes)),
            tuple(areas),
            verify.Limits(narrow=True, old_checks=False),
            shared=self.hosts.sockets,
        )

    def check(self, nodes: Collection[str], needs: Collection[str] = ()) -> list[str]:
        """Run the checks of `b2ct verify` on some nodes, and return the failures that stop a step.

        The other failures become notes.

        :param needs: the areas that the step needs, if not all.
        """
        from b2ct.verify.gate import excuse_in_step, is_named

        areas = self._areas
        report = self._verify(nodes, (areas[name] for name in areas if name not in _NOT_CHECKED))
        # Steps ask again and again, and only the last answer is still true.
        outdated = tuple(f"{check.host}: {check.title}: " for check in report.checks)
        self.notes[:] = [note for note in self.notes if not note.startswith(outdated)]
        failed = []
        for check in report.failed:
            ignored = () if (check.host, check.ident) in self.not_ignored else self.ignored
            if excuse := excuse_in_step(check, areas.get(check.area), ignored, needs):
                self.notes.append(f"{check.host}: {check.summary} ({excuse})")
            else:
                failed.append(check)
        problems = [f"{check.host}: {check.summary}" for check in failed]
        if new_failures := [check for check in failed if is_named(check, self.ignored)]:
            self._remember(new_failures)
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
        self, stages: Collection[str] = (), nodes: Collection[str] = (), *, full: bool = False
    ) -> list[str]:
        """Run some stages of `b2ct deploy`, or all, and return the failures.

        site.yml is read again. Without ``full``, only the roles run whose receipts are outdated.
        """
        from b2ct.deploy.session import stages_of
        from b2ct.deploy.view import view

        loaded = read_site(self.loaded.path)
        chosen = stages_of(loaded.site, stages)
        with self._session(loaded, "deploy", nodes, images="opennebula" in chosen) as session:
            shown = view(sys.stderr, chosen, as_json=False)
            outcome = session.stages(chosen, shown, full=full, interrupt_message=_AGAIN)
        return _failures(outcome.ends)

    def compare_settings(self) -> list[str]:
        """Return the edits of site.yml that a later playbook would refuse."""
        from b2ct.changes.compare import find_unsafe_changes

        changes = find_unsafe_changes(
            self.loaded, self.targets, self.targets.__getitem__, self.hosts.sockets
        )
        return [str(change.problem) for change in changes]

    def play(self, name: str, nodes: Iterable[str], *extra: str) -> list[str]:
        """Run a playbook of the collection with further arguments, and return the failures."""
        with (
            self._session(self.loaded, name, nodes) as session,
            contextlib.redirect_stdout(sys.stderr),
        ):
            try:
                end = session.play(name, *extra, as_json=False, interrupt_message=_AGAIN)
            except ProblemsError as error:
                return list(map(str, error.problems))
        return _failures([end])

    @contextlib.contextmanager
    def _session(
        self, loaded: LoadedSite, what: str, nodes: Iterable[str], *, images: bool = False
    ) -> Iterator[Session]:
        from b2ct.deploy.session import open_session

        limit = ",".join(nodes) or None
        with open_session(
            loaded, what, self.vault, self.login, limit=limit, images=images, held=True
        ) as session:
            say(f"Log: {session.log}")
            restoring = self.job("restore").is_begun
            yield replace(session, notes=self.notes, ignored=self.ignored, restoring=restoring)


def _failures(ends: Iterable[StageEnd]) -> list[str]:
    failures = (one for end in ends for one in (*end.failures, *end.unfinished))
    return [f"{one.host or one.stage}: {' '.join(one.message.split())}" for one in failures]


@contextlib.contextmanager
def open_site(
    loaded: LoadedSite, vault: VaultOptions, login: Login, ignored: Collection[str] = ()
) -> Iterator[RunningSite]:
    """Connect to the nodes of a site as they are needed. The caller takes the lock."""
    every = fleet(loaded.path, (), vault, login)
    connections = {target.name: target.connection for target in every.targets}
    with socket_folder() as sockets, contained():
        hosts = RemoteHosts(loaded.site, connections, sockets)
        running = RunningSite(loaded, every, hosts, vault, login, ignored)
        try:
            yield running
        finally:
            for note in running.notes:
                say(f"note: {note}")


def cause(output: str) -> str:
    """Return the lines that tell why a script has failed. After dpkg, apt only sums up."""
    lines = output.splitlines()
    relevant_lines = lines[-3:]
    for index, line in enumerate(lines):
        if line.startswith("dpkg: error"):
            # Two lines before the error, the error itself, and the line after it.
            relevant_lines = lines[: index + 2][-4:]
            break
    return " ".join(" ".join(relevant_lines).split())


def until_none(problems: Callable[[], list[str]], limit_s: float) -> list[str]:
    """Wait until there are no problems, or the time is over; return those that remain."""
    end = time.monotonic() + limit_s
    before = ""
    while (found := problems()) and time.monotonic() < end:
        if found[0] != before:
            say(f"  waiting up to {human_time(end - time.monotonic())}: {found[0]}")
        before = found[0]
        time.sleep(PAUSE_S)
    return found


def is_this_machine(boot_id: str) -> bool:
    """Whether the node that has this text in :data:`BOOT_ID` is the workstation."""
    return boot_id == Path(BOOT_ID).read_text("ascii").strip()


def step_of(role: str, program: str, *words: str) -> str:
    """Return the command for a shell program of a role. It is sent along, not installed."""
    return shlex.join(["sh", "-c", role_program(role, program), program, *words])
