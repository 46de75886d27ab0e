"""Run playbooks on a site: under its lock, with a log and a view.

Any number of playbooks can run in one session, and so under one lock and into one log.
"""

from __future__ import annotations

import contextlib
import re
import shlex
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import IO

from b2ct.changes.compare import find_unsafe_changes
from b2ct.changes.report import ChangedSetting, refuse_unsafe_changes, setting_location
from b2ct.collection.stages import PRECHECK, STAGES, select_stages
from b2ct.deploy import installed, lock, playbook, site_lock, state, unfinished
from b2ct.deploy.checks import Checks
from b2ct.deploy.own_playbooks import folder_digest
from b2ct.deploy.receipts import CHECK_FAILS, Receipts, key_from, reasons
from b2ct.deploy.run import Outcome, Runner, StageEnd, View
from b2ct.deploy.view import view as view_for
from b2ct.deploy.waves import Waves
from b2ct.errors import B2ctError, Interrupted, Problem, ProblemsError
from b2ct.leftovers.sources import search_selected
from b2ct.load import LoadedSite, VaultOptions
from b2ct.load.own_steps import check_playbook
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import WORKER_IMAGE
from b2ct.opennebula.images import fetch_image, images_in_cloud, missing_images
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, SelectedHosts, connections, select_hosts
from b2ct.remote.hosts import HEARD, RemoteHosts
from b2ct.remote.record import Record
from b2ct.remote.unreachable import silence_of
from b2ct.system.process import contained
from b2ct.text.console import ProgressPrinter, say
from b2ct.text.redact import Redactor

#: The commands of an emergency, and those that keep none of them out: they read or wait for hours.
_URGENT = frozenset({"evacuate", "node drain", "ha switch", "shutdown", "startup"})
_PATIENT = ("backup", "disk replace")
_OF_PATIENT = re.compile(rf"\S+ ({'|'.join(_PATIENT)})( |$)")
#: The playbooks that change nothing.
_READ_ONLY = frozenset({"san_check"})
#: These apply no setting, but rely on the fixed ones to find the data.
_NEED_NO_CONSENT = frozenset({"database_restore"})
#: Tells the precheck that the run can go on even if all the nodes that it sees are unreachable.
_OTHERS_ANSWER = ("--extra-vars", '{"__b2ct_others_answer": true}')


@dataclass(frozen=True)
class Session:
    """Runs playbooks on some hosts of a site.

    After Ctrl-C, its methods print ``interrupted`` and the log's path, and raise ``Interrupted``.
    """

    loaded: LoadedSite
    selected: SelectedHosts
    call: playbook.Call
    redact: Redactor
    log: Path
    _stream: IO[str]
    #: Whether it is a step of other work, which has the lock.
    held: bool = False
    #: Gets the notes of each run instead of the view, if that work shows them at its own end.
    notes: list[str] | None = None
    #: Whether that work is a restore, which fills empty nodes.
    restoring: bool = False
    #: The checks whose failures the admin has overridden.
    ignored: Collection[str] = ()

    def play(
        self, name: str, *extra: str, as_json: bool, interrupted: str, hosts: Sequence[str] = ()
    ) -> StageEnd:
        """Run a playbook of the collection without receipts, shown like a stage.

        :param extra: arguments for ansible-playbook.
        :param hosts: only these of the session's hosts.
        :raises ProblemsError: a changed setting is refused; no node was changed.
        """
        assert set(hosts) <= set(self.selected.hosts), "their secrets would get into the log"
        if name not in _READ_ONLY:
            self.compare_settings(consent=name in _NEED_NO_CONSENT)
        call = replace(self.call, extra=extra, limit=",".join(hosts) or self.call.limit)
        shown = view_for(sys.stdout, (name,), as_json=as_json)
        with self._runner(call, shown, interrupted) as runner:
            return runner.stage(name)

    def stages(
        self,
        names: Sequence[str],
        view: View,
        *,
        full: bool,
        interrupted: str,
        leftovers: bool = False,
        consent: bool = False,
    ) -> Outcome:
        """Run the roles of some stages that are due, and say why; with ``full`` all of them.

        :param leftovers: search for them after the last stage.
        :param consent: apply disruptive changes.
        :raises ProblemsError: a changed setting is refused; no node was changed.
        """
        with socket_folder() as sockets, self._runner(self.call, view, interrupted) as runner:
            runner.hosts = self.selected.hosts
            runner.own = self.loaded.site.site.playbooks.stages
            runner.optional = frozenset(runner.hosts) - {*self.loaded.site.with_role(Role.CONTROL)}
            checks = None
            if set(names) != {PRECHECK} and not (full and self.call.check):
                checks = self._read_receipts(runner, names, sockets, full=full)
            has_work = not runner.receipts or any(runner.due.values())
            settings = self.compare_settings(sockets, consent=consent) if has_work else ()
            if any(changed.is_fixed for changed in settings):
                return Outcome((), PRECHECK, settings=settings)
            outcome = replace(runner.run(names), settings=settings)
            if outcome.stopped:
                return outcome
            if checks and runner.receipts and not self.call.check:
                outcome = _repaired(runner, runner.receipts, checks, outcome, sockets)
            # Other work has steps left after its deployment, and ends with checks of its own.
            if checks and not (outcome.stopped or self.call.check or self.held):
                behind = {one.host for one in outcome.unfinished}
                whole = {*names} >= {*STAGES}
                failed, later = checks.again(runner.due, behind, all_stages=whole)
                for one in later:
                    runner.note(one.host, one.message)
                if failed:
                    view.checked(failed)
                outcome = replace(outcome, checks=tuple(failed))
            if leftovers and not outcome.stopped:
                shared = runner.usable(sockets)
                found = search_selected(self.loaded.site, self.selected, outcome.silent, shared)
                outcome = replace(outcome, leftovers=found)
            return outcome

    def compare_settings(
        self, sockets: Path | None = None, *, consent: bool = False
    ) -> tuple[ChangedSetting, ...]:
        """Compare the site with what is deployed. Whatever writes settings must call this first.

        :param sockets: those of the connections that the caller has just tried.
        :raises ProblemsError: a change is refused; in check mode it is only returned.
        """
        unreachable = {name for name in self.selected.hosts if sockets and HEARD.get(name)}
        with contextlib.nullcontext(sockets) if sockets else socket_folder() as folder:
            settings = find_unsafe_changes(
                self.loaded,
                self.selected.hosts,
                self.selected.target,
                folder,
                unreachable,
                restoring=self.restoring,
            )
        if not self.call.check:
            refuse_unsafe_changes(settings, consent=consent)
        return settings

    def _read_receipts(
        self, runner: Runner, names: Sequence[str], sockets: Path, *, full: bool
    ) -> Checks | None:
        """Tell the runner what is due; return the checks that were asked for that."""
        try:
            fleet = self.selected.fleet()
        except B2ctError as error:
            # Ansible may reach hosts that b2ct itself does not.
            say(f"note: every role runs: {error.message}")
            return None
        if not full:
            say("Looking for what has changed since the last run.")
        runner.call = replace(
            runner.call,
            extra=(*runner.call.extra, *installed.CHECKED),
            inject_facts=any(target.reads_facts for target in fleet.targets),
        )
        if full:
            runner.start()
        site = self.loaded.site
        runner.waves = Waves(fleet)
        remote = RemoteHosts(site, {one.name: one.connection for one in fleet.targets}, sockets)
        key = key_from((password for _, password in self.selected.vault), site.site.name)
        own = folder_digest(self.loaded.path.parent) if runner.own.keys() & set(names) else ""
        runner.receipts = Receipts(remote, fleet, key, own)
        self._refuse_unfinished(remote, runner.receipts.answering)
        runner.due = every = runner.receipts.every(names)
        if full:
            busy = {name for hosts in every.values() for name in hosts}
            runner.prepare(busy.intersection(runner.receipts.answering))
            return None
        if runner.receipts.answering:
            runner.call = replace(runner.call, extra=(*runner.call.extra, *_OTHERS_ANSWER))
        unreachable = runner.receipts.unreachable_hypervisors
        checks = Checks(self.loaded, fleet, unreachable, runner.note, self.ignored)
        runner.due = runner.receipts.due(names, partial(checks.failed, sockets), runner.prepare)
        for line in reasons(runner.due, every):
            say(line)
        return checks

    def _refuse_unfinished(self, remote: RemoteHosts, answering: Collection[str]) -> None:
        """Also ask the control nodes outside of the run: a new node must get their release line."""
        site = self.loaded.site
        known = dict(remote.connections)
        names = [
            name for name in site.with_role(Role.CONTROL, Role.HYPERVISOR) if name in answering
        ]
        outside = []
        for name in {*site.with_role(Role.CONTROL)} - known.keys():
            with contextlib.suppress(B2ctError):
                known[name] = self.selected.connection_to(name)
                outside.append(name)
        if names:
            names += outside
        hosts = replace(remote, connections=known)
        folder = self.loaded.path.parent
        if not self.held:
            record = Record(hosts).read({*answering, *names})
            if unfinished.in_the_way(record, "deploy"):
                # A node that was down has an old copy.
                unfinished.refuse(record.read({*answering, *outside}), "deploy", folder)
        try:
            installed.refuse_other_line(hosts, names, site.opennebula.version, folder)
        except B2ctError as error:
            where = setting_location(self.loaded, "opennebula", "version")
            raise B2ctError(f"{where}: {error.message}", error.hint) from None

    @contextlib.contextmanager
    def _runner(self, call: playbook.Call, view: View, interrupted: str) -> Iterator[Runner]:
        """Return a runner, and leave none of its processes and nothing of its view behind."""
        runner = Runner(call, self._stream, self.redact, view)
        try:
            with contextlib.closing(view), contained(), contextlib.closing(runner):
                yield runner
        except KeyboardInterrupt:
            say(f"{interrupted}\nLog: {self.log}")
            raise Interrupted from None
        finally:
            if self.notes is not None:
                self.notes.extend(note for note in runner.notes if note not in self.notes)
            elif runner.notes:
                view.notes(runner.notes)


def _repaired(
    runner: Runner, receipts: Receipts, checks: Checks, outcome: Outcome, sockets: Path
) -> Outcome:
    """Run all of a role whose checks fail after only its steps have run."""
    behind = {one.host for one in outcome.unfinished}
    ran = {
        role: {name: why for name, why in hosts.items() if name not in behind}
        for role, hosts in runner.due.items()
    }
    due = receipts.after_steps(ran, partial(checks.failed, runner.usable(sockets)))
    names = [*dict.fromkeys(role.stage for role in due if due[role])]
    if not names:
        return outcome
    # Omit the last line, which says that the other roles are unchanged.
    for line in reasons(due, receipts.every(names))[:-1]:
        say(line)
    runner.due = due
    repairs = runner.run(names)
    runner.due = {role: {**due[role], **_repairs(ran[role])} for role in due}
    return Outcome(outcome.ends + repairs.ends, repairs.stopped)


def _repairs(hosts: Mapping[str, str]) -> dict[str, str]:
    return {name: why for name, why in hosts.items() if why.startswith(CHECK_FAILS)}


def stages_of(site: Site, names: Collection[str]) -> tuple[str, ...]:
    """Return the named stages of a site, or all; refuse a playbook of its own that cannot start."""
    own = site.site.playbooks.stages
    chosen = select_stages(names, own)
    for file in (file for stage in chosen for file in own.get(stage, ())):
        check_playbook(file)
    return chosen


@contextlib.contextmanager
def open_session(
    loaded: LoadedSite,
    what: str,
    vault: VaultOptions,
    login: Login,
    *,
    limit: str | None = None,
    check: bool = False,
    verbosity: int = 0,
    images: bool = False,
    held: bool = False,
    command: str = "",
) -> Iterator[Session]:
    """Lock a site, and read everything that a run needs: errors are raised before it begins.

    :param what: the beginning of the log's name.
    :param check: use Ansible's check mode, which needs no lock.
    :param images: download the site's cloud images, if a control node is among the hosts.
    :param held: the caller has the lock.
    :param command: see :func:`locked`.
    """
    selected = select_hosts(loaded.path, limit, vault, login)
    # A deployment reads the record later, through the connections that it needs anyway.
    guard = locked(
        loaded, vault, login, selected.connection_to, check=check, command=command, by_ansible=True
    )
    with contextlib.nullcontext() if held else guard:
        if images and set(selected.hosts) & set(loaded.site.with_role(Role.CONTROL)):
            missing = missing_images(loaded.site, lambda: images_in_cloud(loaded, vault, login))
            if missing:
                _fetch_images(loaded, missing)
                # The inventory names the files.
                selected = select_hosts(loaded.path, limit, vault, login)
        folder = state.state_folder(loaded.path, loaded.site.site.name)
        call = playbook.Call(
            inventory=loaded.path.absolute(),
            limit=limit,
            check=check,
            user=login.user,
            become_password=login.become_password,
            vault=selected.vault,
            names_keys=selected.names_keys,
            verbosity=verbosity,
            forks=playbook.forks_for(len(selected.hosts)),
        )
        redact = Redactor([*selected.secrets, login.become_password or ""])
        log, stream = state.open_log(folder, what)
        with stream:
            yield Session(loaded, selected, call, redact, log, stream, held)


@contextlib.contextmanager
def locked(
    loaded: LoadedSite,
    vault: VaultOptions,
    login: Login,
    connection_to: site_lock.ConnectionTo | None = None,
    *,
    check: bool = False,
    command: str = "",
    reads_record: bool = True,
    by_ansible: bool = False,
) -> Iterator[None]:
    """Lock a site against other runs, in its folder and on its nodes, until the block ends.

    :param connection_to: saves reading the inventory again.
    :param check: the block changes nothing: only warn of another run.
    :param command: its name in :mod:`b2ct.deploy.unfinished`, whose table may refuse it.
    :param reads_record: False if the caller asks that table itself.
    :param by_ansible: the block runs playbooks, so it is refused if ssh reaches no node.
    :raises B2ctError: another run holds the lock; or it was lost, which interrupts the block.
    """
    connection_to = connection_to or connections(loaded.path, vault, login)
    if check:
        warn_of_other_run(loaded, connection_to)
        yield
        return
    folder = state.state_folder(loaded.path, loaded.site.site.name)
    with socket_folder() as sockets, contextlib.ExitStack() as stack:

        def take(suffix: str = "") -> str:
            stack.enter_context(lock.hold(loaded.path.parent, folder, suffix))
            on_nodes = site_lock.hold(loaded.site, connection_to, folder, suffix, sockets)
            return stack.enter_context(on_nodes)

        if command not in _PATIENT:
            take("-work")  # all that an emergency beside a backup has
        try:
            why = take()
        except lock.TakenError as error:
            may_run_beside = (
                command in _URGENT and error.holder and _OF_PATIENT.match(error.holder.command)
            )
            if not may_run_beside:
                raise
            say(f"note: this cannot wait, so it runs beside: {error.holder}")
            why = ""
        # The nodes of a site that is shut down are meant to be silent.
        if why and command != "startup":
            _without_lock(loaded.site, connection_to, why, by_ansible=by_ansible)
        if command and reads_record and command not in unfinished.ALWAYS:
            with _reachable(loaded.site, connection_to) as hosts:
                unfinished.refuse(Record(hosts).read(), command, loaded.path.parent)
        HEARD.clear()  # so that another error of the block is not taken for the nodes' silence
        yield


def name_unfinished(loaded: LoadedSite, connection_to: site_lock.ConnectionTo) -> None:
    """Warn of the unfinished work that any node knows of; refuse nothing."""
    with _reachable(loaded.site, connection_to) as hosts:
        try:
            record = Record(hosts).read()
            notes = unfinished.at_risk(record, loaded.path.parent)
        except B2ctError as error:
            notes = [f"unfinished operations are unknown: {error.message}"]
    HEARD.clear()  # so that a later error is not taken for the nodes' silence
    for note in notes:
        say(f"note: {note}")


def _without_lock(
    site: Site, connection_to: site_lock.ConnectionTo, why: str, *, by_ansible: bool
) -> None:
    """Warn of a run that no node knows of. Where none answers, that is all there is to say."""
    with _reachable(site, connection_to) as hosts:
        silence = silence_of(hosts, {})
    if silence and by_ansible and silence.also_for_ansible:
        raise B2ctError(silence.message, silence.hint)
    if not silence or by_ansible:
        say(f"note: no node keeps the lock of the site: {why}")
        say("  a run from another copy of the site's folder is not kept out")


@contextlib.contextmanager
def _reachable(site: Site, connection_to: site_lock.ConnectionTo) -> Iterator[RemoteHosts]:
    known = {}
    for name in site.nodes:
        with contextlib.suppress(B2ctError):  # only Ansible can reach it
            known[name] = connection_to(name)
    with socket_folder() as sockets:
        yield RemoteHosts(site, known, sockets)


def warn_of_other_run(loaded: LoadedSite, connection_to: site_lock.ConnectionTo) -> None:
    """Warn if another run is changing the nodes that a command reports on."""
    if holder := lock.holder(loaded.path.parent) or site_lock.holder(loaded.site, connection_to):
        say(f"note: another run is changing the nodes: {holder}")
        say("  this report may soon be outdated")


def _fetch_images(loaded: LoadedSite, idents: Collection[str]) -> None:
    """Download cloud images.

    :raises ProblemsError: with every image that cannot be downloaded.
    """
    problems: list[Problem] = []
    for ident in idents:
        if ident == WORKER_IMAGE:
            # No error: OpenNebula may have it, and be down. The stage asks it again.
            say(
                "note: OpenNebula needs the image for workers, which is not built yet\n"
                "  build it, and deploy again:"
                f" b2ct image build {shlex.quote(str(loaded.path.parent))} --worker"
            )
            continue
        try:
            with ProgressPrinter() as progress:
                fetch_image(loaded.site, ident, progress)
        except ProblemsError as error:
            problems += error.problems
        except B2ctError as error:
            problems.append(Problem(ident, 0, error.message, error.hint))
    if problems:
        raise ProblemsError(problems)
