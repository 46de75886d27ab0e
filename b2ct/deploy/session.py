"""Run playbooks on a site: under its lock, with a log and a view.

Any number of playbooks can run in one session, and so under one lock and into one log.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from b2ct.changes.compare import find_unsafe_changes
from b2ct.changes.report import ChangedSetting, refuse_unsafe_changes, setting_location
from b2ct.declarations.stages import PRECHECK, select_stages
from b2ct.deploy import installed, playbook, state, unfinished
from b2ct.deploy.checks import DeployChecks
from b2ct.deploy.controller import AnsibleController
from b2ct.deploy.deployment import Deployment
from b2ct.deploy.due import Decision
from b2ct.deploy.hashes import InputHashes, derive_hash_key
from b2ct.deploy.images import prepare_images, prepare_rocci
from b2ct.deploy.locking import locked
from b2ct.deploy.own_playbooks import folder_digest
from b2ct.deploy.receipts import Receipts
from b2ct.deploy.results import Outcome, StageEnd
from b2ct.deploy.run import StageRunner
from b2ct.deploy.view import View
from b2ct.deploy.view import view as view_for
from b2ct.deploy.waves import Waves
from b2ct.errors import B2ctError, Interrupted
from b2ct.leftovers.sources import search_selected
from b2ct.load import LoadedSite, VaultOptions
from b2ct.load.own_steps import check_playbook
from b2ct.model import Role, Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, SelectedHosts, select_hosts
from b2ct.remote.hosts import CONTACT_ERRORS, RemoteHosts
from b2ct.remote.record import Record
from b2ct.system.process import contained
from b2ct.text.console import say
from b2ct.text.redact import Redactor

#: The playbooks that change nothing, or nothing that is disruptive or fixed while in use.
_HARMLESS_PLAYBOOKS = frozenset({"san_check", "admins"})
#: These playbooks apply no settings; they only rely on the fixed settings to find the data.
_NO_CONSENT_PLAYBOOKS = frozenset({"database_restore"})
#: Tells the precheck that the run can continue even if all nodes in its play are unreachable.
_OTHERS_REACHABLE_ARGS = ("--extra-vars", '{"__b2ct_others_answer": true}')


@dataclass(frozen=True)
class Session:
    """Runs playbooks on the selected hosts of a site.

    After Ctrl-C, its methods print ``interrupt_message`` and the log's path, and raise
    ``Interrupted``.
    """

    loaded: LoadedSite
    selected: SelectedHosts
    call: playbook.PlaybookOptions
    redact: Redactor
    log: Path
    _stream: IO[str]
    #: Whether the session is a step of a larger operation, which already holds the site lock.
    held: bool = False
    #: If set, collects the notes instead of the view, for the larger operation to show at its end.
    notes: list[str] | None = None
    #: Whether the larger operation is a restore, which fills empty nodes.
    restoring: bool = False
    #: The checks whose failures the admin has overridden.
    ignored: Collection[str] = ()

    def play(
        self,
        playbook_name: str,
        *extra_args: str,
        as_json: bool,
        interrupt_message: str,
        hosts: Sequence[str] = (),
    ) -> StageEnd:
        """Run one playbook of the collection in full, and display it like a deployment stage.

        ``extra_args`` are passed to ansible-playbook. ``hosts`` limits the run to a subset of the
        session's hosts.

        :raises ProblemsError: a changed setting is refused; no node was changed.
        """
        assert set(hosts) <= set(self.selected.hosts), "their secrets would get into the log"
        if playbook_name not in _HARMLESS_PLAYBOOKS:
            self.compare_settings(consent=playbook_name in _NO_CONSENT_PLAYBOOKS)
        options = replace(self.call, extra=extra_args, limit=",".join(hosts) or self.call.limit)
        progress_view = view_for(sys.stdout, (playbook_name,), as_json=as_json)
        with self._runner(options, progress_view, interrupt_message) as runner:
            stage_end = runner.stage(playbook_name, Decision()).end()
            progress_view.ended(stage_end)
            return stage_end

    def stages(
        self,
        stage_names: Sequence[str],
        view: View,
        *,
        full: bool,
        interrupt_message: str,
        leftovers: bool = False,
        consent: bool = False,
    ) -> Outcome:
        """Run the roles whose inputs changed or whose checks fail, and print why each runs.

        With ``full``, run all roles of the stages. With ``leftovers``, search afterwards for
        objects that site.yml no longer lists. With ``consent``, also apply disruptive changes.

        :raises ProblemsError: a changed setting is refused; no node was changed.
        """
        site = self.loaded.site
        with (
            socket_folder() as sockets,
            self._runner(self.call, view, interrupt_message, self.selected.hosts) as runner,
        ):
            deployment = self._read_nodes(runner, stage_names, sockets, full=full)
            decision = deployment.decide(stage_names)
            settings = self.compare_settings(sockets, consent=consent) if decision.has_work else ()
            if any(setting.is_fixed for setting in settings):
                return Outcome((), PRECHECK, settings=settings)
            decision, outcome = deployment.run(decision, stage_names)
            if repairs := deployment.decide_repairs(decision, outcome):
                _, repaired = deployment.run(repairs, repairs.busy_stages)
                decision = decision.followed_by(repairs)
                outcome = Outcome(outcome.ends + repaired.ends, repaired.stopped)
            # A larger operation has more steps to come, and runs its own checks at its end.
            if not (outcome.stopped or self.held):
                outcome = deployment.recheck(decision, outcome, stage_names)
            if leftovers and not outcome.stopped:
                open_sockets = runner.reusable_sockets(sockets)
                found = search_selected(
                    site, self.selected, outcome.unreachable_hosts, open_sockets
                )
                outcome = replace(outcome, leftovers=found)
            return replace(outcome, settings=settings)

    def compare_settings(
        self, sockets: Path | None = None, *, consent: bool = False
    ) -> tuple[ChangedSetting, ...]:
        """Return the changed settings that are disruptive, or must stay fixed while in use.

        Whatever writes settings to the nodes must call this first. ``consent`` allows the
        disruptive changes. ``sockets`` is the ssh socket directory of connections that the caller
        has just tried.

        :raises ProblemsError: a change is refused. In check mode it is only returned.
        """
        unreachable = {name for name in self.selected.hosts if sockets and CONTACT_ERRORS.get(name)}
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

    def _read_nodes(
        self, runner: StageRunner, stage_names: Sequence[str], sockets: Path, *, full: bool
    ) -> Deployment:
        """Read the hosts' receipts, and refuse the run if an unfinished operation blocks it."""
        if set(stage_names) == {PRECHECK} or (full and self.call.check):
            return Deployment(runner, sockets)
        try:
            fleet = self.selected.fleet()
        except B2ctError as error:
            # Not an error: Ansible may be able to reach hosts that b2ct itself cannot.
            say(f"note: every role runs: {error.message}")
            return Deployment(runner, sockets)
        ansible = runner.ansible
        ansible.waves = Waves(fleet)
        ansible.options = replace(
            self.call,
            extra=(*self.call.extra, *installed.SKIP_LINE_CHECK_ARGS),
            inject_facts=any(target.reads_facts for target in fleet.targets),
        )
        if full:
            ansible.start()
        else:
            say("Looking for what has changed since the last run.")
        site = self.loaded.site
        connections = {target.name: target.connection for target in fleet.targets}
        remote = RemoteHosts(site, connections, sockets)
        key = derive_hash_key((password for _, password in self.selected.vault), site.site.name)
        has_custom_stage = runner.custom_playbooks.keys() & set(stage_names)
        site_digest = folder_digest(self.loaded.path.parent) if has_custom_stage else ""
        receipts = Receipts(remote, fleet)
        self._refuse_unfinished(remote, receipts.replies.keys())
        hashes = InputHashes(receipts, key, site_digest)
        if full:
            return Deployment(runner, sockets, hashes)
        if receipts.replies:
            extra_args = (*ansible.options.extra, *_OTHERS_REACHABLE_ARGS)
            ansible.options = replace(ansible.options, extra=extra_args)
        unreachable = receipts.unreachable_hypervisors
        checks = DeployChecks(self.loaded, fleet, unreachable, runner.note, self.ignored)
        return Deployment(runner, sockets, hashes, checks)

    def _refuse_unfinished(self, remote: RemoteHosts, answering: Collection[str]) -> None:
        """Refuse to deploy during an unfinished operation, or to another release line.

        ``answering`` are the hosts that have replied so far. Control nodes outside the run are
        queried too, because a new node must get their OpenNebula release line. If this session is a
        step of a larger operation (``held``), only the release line is checked.
        """
        site = self.loaded.site
        node_connections = dict(remote.connections)
        nodes_to_check = [
            name for name in site.with_role(Role.CONTROL, Role.HYPERVISOR) if name in answering
        ]
        unselected_controls = []
        for name in {*site.with_role(Role.CONTROL)} - node_connections.keys():
            with contextlib.suppress(B2ctError):
                node_connections[name] = self.selected.connection_to(name)
                unselected_controls.append(name)
        if nodes_to_check:
            nodes_to_check += unselected_controls
        hosts = replace(remote, connections=node_connections)
        folder = self.loaded.path.parent
        if not self.held:
            record = Record(hosts).read({*answering, *nodes_to_check})
            if unfinished.blocking_entries(record, "deploy"):
                # Read again with more nodes: a node that was down has an outdated copy of the
                # record.
                unfinished.refuse_if_blocked(
                    record.read({*answering, *unselected_controls}), "deploy", folder
                )
        try:
            installed.refuse_wrong_release_line(
                hosts, nodes_to_check, site.opennebula.version, folder
            )
        except B2ctError as error:
            where = setting_location(self.loaded, "opennebula", "version")
            raise B2ctError(f"{where}: {error.message}", error.hint) from None

    @contextlib.contextmanager
    def _runner(
        self,
        options: playbook.PlaybookOptions,
        view: View,
        interrupt_message: str,
        hosts: tuple[str, ...] = (),
    ) -> Iterator[StageRunner]:
        """Yield a runner; afterwards end its processes, erase its display and pass on notes."""
        site = self.loaded.site
        ansible = AnsibleController(options, self._stream, self.redact, view)
        optional = frozenset(hosts).difference(site.with_role(Role.CONTROL))
        runner = StageRunner(ansible, view, hosts, optional, site.site.playbooks.stages)
        try:
            with contextlib.closing(view), contained(), contextlib.closing(ansible):
                yield runner
        except KeyboardInterrupt:
            say(f"{interrupt_message}\nLog: {self.log}")
            raise Interrupted from None
        finally:
            if self.notes is not None:
                self.notes.extend(note for note in runner.notes if note not in self.notes)
            elif runner.notes:
                view.notes(runner.notes)


def stages_of(site: Site, names: Collection[str]) -> tuple[str, ...]:
    """Return the named stages, or all of them; refuse a custom playbook that cannot start."""
    custom_playbooks = site.site.playbooks.stages
    selected_stages = select_stages(names, custom_playbooks)
    for stage in selected_stages:
        for file in custom_playbooks.get(stage, ()):
            check_playbook(file)
    return selected_stages


@contextlib.contextmanager
def open_session(
    loaded: LoadedSite,
    log_prefix: str,
    vault: VaultOptions,
    login: Login,
    *,
    limit: str | None = None,
    check: bool = False,
    verbosity: int = 0,
    stages: Collection[str] = (),
    held: bool = False,
    command: str = "",
) -> Iterator[Session]:
    """Lock a site and prepare a session, so that input errors are raised before the run.

    ``log_prefix`` starts the name of the log file. ``check`` selects Ansible's check mode, which
    needs no lock. The files that ``stages`` need on the workstation are downloaded or built
    first. ``held`` means that the caller already holds the lock. For ``command``, see
    :func:`locked`.
    """
    selected = select_hosts(loaded.path, limit, vault, login)
    # A deployment reads the record of unfinished operations later, over its own connections.
    site_lock_context = locked(
        loaded, vault, login, selected.connection_to, check=check, command=command, by_ansible=True
    )
    with contextlib.nullcontext() if held else site_lock_context:
        has_control = not set(selected.hosts).isdisjoint(loaded.site.with_role(Role.CONTROL))
        has_new_images = (
            "opennebula" in stages and has_control and prepare_images(loaded, vault, login)
        )
        has_new_rocci = "occi" in stages and prepare_rocci(loaded.site, selected)
        if has_new_images or has_new_rocci:
            # Read the inventory again, because it contains the paths of these files.
            selected = select_hosts(loaded.path, limit, vault, login)
        state_dir = state.state_folder(loaded.path, loaded.site.site.name)
        options = playbook.PlaybookOptions(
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
        log, stream = state.open_log(state_dir, log_prefix)
        with stream:
            yield Session(loaded, selected, options, redact, log, stream, held)
