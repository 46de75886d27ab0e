"""Functions that `b2ct deploy`, `b2ct plan` and other commands share."""

from __future__ import annotations

import contextlib
import shlex
import sys
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO

import click

from b2ct.cloud.images import fetch_image, images_in_cloud, missing_images
from b2ct.collection.stages import PRECHECK
from b2ct.console import ProgressPrinter
from b2ct.deploy import lock, playbook, site_lock, state
from b2ct.deploy.receipts import Receipts, failed_checks, key_from, reasons
from b2ct.deploy.run import Runner, StageEnd, View
from b2ct.deploy.view import view as view_for
from b2ct.errors import EXIT_INTERRUPTED, B2ctError, Problem, ProblemsError
from b2ct.load import LoadedSite, VaultOptions, read_site
from b2ct.model import Role
from b2ct.model.cloud import WORKER_IMAGE
from b2ct.process import contained
from b2ct.redact import Redactor
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, SelectedHosts, connections, select_hosts
from b2ct.remote.hosts import RemoteHosts

EXIT_FAILED = 1


@dataclass(frozen=True)
class Prepared:
    """Everything that a run of Ansible on some hosts of a site needs."""

    loaded: LoadedSite
    name: str
    selected: SelectedHosts
    call: playbook.Call
    redact: Redactor
    folder: Path

    @contextlib.contextmanager
    def run(
        self, what: str, close: Callable[[], None], interrupted: str
    ) -> Iterator[tuple[Path, IO[str]]]:
        """Open the log of a run, and leave none of its processes behind.

        After Ctrl-C the view is closed, ``interrupted`` is printed, and the command exits.
        """
        path, stream = state.open_log(self.folder, what, datetime.now().astimezone())
        try:
            with stream, contained():
                yield path, stream
        except KeyboardInterrupt:
            close()
            click.echo(f"{interrupted}\nLog: {path}", err=True)
            click.get_current_context().exit(EXIT_INTERRUPTED)

    def play(
        self, name: str, what: str, extra: tuple[str, ...], *, as_json: bool, interrupted: str
    ) -> tuple[StageEnd, Path]:
        """Run one playbook, shown like a stage; return its end, and its log, named ``what``."""
        shown = view_for(sys.stdout, (name,), as_json=as_json)
        with self.run(what, shown.close, interrupted) as (path, log):
            return Runner(replace(self.call, extra=extra), log, self.redact, shown).stage(
                name
            ), path

    @contextlib.contextmanager
    def runner(
        self, stages: Collection[str], log: IO[str], view: View, *, full: bool
    ) -> Iterator[Runner]:
        """Find out which roles of some stages must run, say so, and return what runs them."""
        facts = click.get_current_context().with_resource(TemporaryDirectory(prefix="b2ct-facts-"))
        runner = Runner(replace(self.call, facts=Path(facts)), log, self.redact, view)
        runner.hosts = self.selected.hosts
        runner.optional = frozenset(runner.hosts) - set(self.loaded.site.with_role(Role.CONTROL))
        if set(stages) == {PRECHECK} or (full and self.call.check):
            yield runner
            return
        try:
            fleet = self.selected.fleet()
        except B2ctError as error:
            # Ansible may reach hosts that b2ct itself does not.
            click.echo(f"note: every role runs: {error.message}", err=True)
            yield runner
            return
        if not full:
            click.echo("Looking for what has changed since the last run.", err=True)
        with socket_folder() as sockets, contextlib.closing(runner):
            runner.prepare()
            connections = {target.name: target.connection for target in fleet.targets}
            remote = RemoteHosts(self.loaded.site, connections, sockets)
            key = key_from((password for _, password in self.selected.vault), self.name)
            runner.receipts = Receipts(remote, fleet, key)
            runner.due = every = runner.receipts.every(stages)
            if not full:
                runner.due = runner.receipts.due(stages, failed_checks(self.loaded, fleet, sockets))
                for line in reasons(runner.due, every):
                    click.echo(line, err=True)
            yield runner


def warn_of_other_run(loaded: LoadedSite, connection_to: site_lock.ConnectionTo) -> None:
    """Warn if another run is changing the nodes that a command reports on."""
    holder = lock.holder(loaded.path.parent) or site_lock.holder(loaded.site, connection_to)
    if holder is not None:
        click.echo(f"note: another run is changing the nodes: {holder}", err=True)
        click.echo("  this report may soon be outdated", err=True)


def lock_site(
    loaded: LoadedSite,
    vault: VaultOptions,
    login: Login,
    connection_to: site_lock.ConnectionTo | None = None,
) -> None:
    """Lock a site against other runs, in its folder and on its nodes, until the command ends.

    If the lock is lost, the command is interrupted as by Ctrl-C, and ends with an error.

    :param connection_to: saves reading the inventory again.
    :raises B2ctError: another run holds the lock.
    """
    context = click.get_current_context()
    folder = state.state_folder(loaded.path, loaded.site.site.name)
    context.with_resource(lock.hold(loaded.path.parent, folder))
    connection_to = connection_to or connections(loaded.path, vault, login)
    if why := context.with_resource(site_lock.hold(loaded.site, connection_to, folder)):
        click.echo(f"note: no node keeps the lock of the site: {why}", err=True)
        click.echo("  a run from another copy of the site's folder is not kept out", err=True)


def prepare(
    site: Path,
    limit: str | None,
    vault: VaultOptions,
    login: Login,
    *,
    check: bool,
    verbosity: int,
    stages: Collection[str] = (),
) -> Prepared:
    """Read everything that a run needs, so that errors are raised before the run begins.

    Unless ``check`` is set, the site is locked until the command ends. If OpenNebula is among the
    ``stages`` of a control node, the cloud images of the site are downloaded.
    """
    loaded = read_site(site)
    name = loaded.site.site.name
    selected = select_hosts(loaded.path, limit, vault, login)
    if check:
        warn_of_other_run(loaded, selected.connection_to)
    else:
        lock_site(loaded, vault, login, selected.connection_to)
    if "opennebula" in stages and set(selected.hosts) & set(loaded.site.with_role(Role.CONTROL)):
        missing = missing_images(loaded.site, lambda: images_in_cloud(loaded, vault, login))
        if missing:
            _fetch_images(loaded, missing)
            # The inventory names the files.
            selected = select_hosts(loaded.path, limit, vault, login)
    secrets = [*selected.secrets, *([login.become_password] if login.become_password else [])]
    folder = state.state_folder(loaded.path, name)
    call = playbook.Call(
        inventory=loaded.path.absolute(),
        modules=folder / "modules",
        limit=limit,
        check=check,
        user=login.user,
        become_password=login.become_password,
        vault=selected.vault,
        verbosity=verbosity,
    )
    return Prepared(loaded, name, selected, call, Redactor(secrets), folder)


def _fetch_images(loaded: LoadedSite, idents: Collection[str]) -> None:
    """Download cloud images.

    :raises ProblemsError: with every image that cannot be downloaded.
    """
    problems: list[Problem] = []
    for ident in idents:
        if ident == WORKER_IMAGE:
            # No error: OpenNebula may have it, and be down. The stage asks it again.
            click.echo(
                "note: OpenNebula needs the image for workers, which is not built yet\n"
                "  build it now, in another terminal:"
                f" b2ct image build {shlex.quote(str(loaded.path.parent))} --worker",
                err=True,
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
