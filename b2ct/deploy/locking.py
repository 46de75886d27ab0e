"""Lock a site for a command, and warn of other runs and of unfinished operations."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from b2ct.deploy import lock, site_lock, state, unfinished
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, connection_lookup
from b2ct.remote.hosts import CONTACT_ERRORS, RemoteHosts
from b2ct.remote.record import Record
from b2ct.remote.unreachable import detect_unreachable_site
from b2ct.text.console import say

#: Emergency commands, and the commands that must not block them: these only read, or wait for
#: hours.
_URGENT_COMMANDS = frozenset({"evacuate", "node drain", "ha switch", "shutdown", "startup"})
_LONG_RUNNING_COMMANDS = ("backup", "disk replace")
_LONG_RUNNING_PATTERN = re.compile(rf"\S+ ({'|'.join(_LONG_RUNNING_COMMANDS)})( |$)")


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
    """Lock a site against other runs, in its directory and on its nodes, for the block.

    ``connection_to`` avoids reading the inventory again. With ``check``, the block changes nothing,
    so no lock is taken and another run only causes a warning.

    ``command`` is looked up in :mod:`b2ct.deploy.unfinished`, and refused if an unfinished
    operation blocks it; pass ``reads_record=False`` if the caller does that itself. ``by_ansible``
    means that the block runs playbooks, so it is refused if ssh reaches no node.

    :raises B2ctError: another run holds the lock; or it was lost, which interrupts the block.
    """
    connection_to = connection_to or connection_lookup(loaded.path, vault, login)
    if check:
        warn_of_other_run(loaded, connection_to)
        yield
        return
    state_dir = state.state_folder(loaded.path, loaded.site.site.name)
    with socket_folder() as sockets, contextlib.ExitStack() as stack:

        def take_lock(suffix: str = "") -> str:
            """Take a lock in the site's directory and on the nodes, until the outer block ends.

            Return the reason why no node stores the lock, or "" if one does. ``suffix`` selects the
            lock.
            """
            stack.enter_context(lock.hold(loaded.path.parent, state_dir, suffix))
            node_lock = site_lock.hold(loaded.site, connection_to, state_dir, suffix, sockets)
            return stack.enter_context(node_lock)

        if command not in _LONG_RUNNING_COMMANDS:
            take_lock("-work")  # the only lock that an urgent command holds during a backup
        try:
            no_lock_reason = take_lock()
        except lock.LockTakenError as error:
            may_run_beside = (
                command in _URGENT_COMMANDS
                and error.holder
                and _LONG_RUNNING_PATTERN.match(error.holder.command)
            )
            if not may_run_beside:
                raise
            say(f"note: this cannot wait, so it runs beside: {error.holder}")
            no_lock_reason = ""
        # Before a startup, the nodes are expected to be unreachable.
        if no_lock_reason and command != "startup":
            _warn_of_missing_lock(loaded.site, connection_to, no_lock_reason, by_ansible=by_ansible)
        if command and reads_record and command not in unfinished.ALWAYS_ALLOWED:
            with _open_all_nodes(loaded.site, connection_to) as hosts:
                unfinished.refuse_if_blocked(Record(hosts).read(), command, loaded.path.parent)
        # so that other errors in the block are not reported as unreachable nodes
        CONTACT_ERRORS.clear()
        yield


def warn_of_unfinished_work(loaded: LoadedSite, connection_to: site_lock.ConnectionTo) -> None:
    """Print a note on each unfinished operation that an installation would put at risk.

    All nodes are asked. This only warns, and never refuses the installation.
    """
    with _open_all_nodes(loaded.site, connection_to) as hosts:
        try:
            record = Record(hosts).read()
            notes = unfinished.reinstall_warnings(record, loaded.path.parent)
        except B2ctError as error:
            notes = [f"unfinished operations are unknown: {error.message}"]
    CONTACT_ERRORS.clear()  # so that a later error is not reported as unreachable nodes
    for note in notes:
        say(f"note: {note}")


def _warn_of_missing_lock(
    site: Site, connection_to: site_lock.ConnectionTo, reason: str, *, by_ansible: bool
) -> None:
    """Warn that no node stores the site lock, so that other copies of the site are not blocked.

    If all nodes are unreachable, a command that uses Ansible (``by_ansible``) fails, unless Ansible
    may still reach them. Any other command then gets no warning: it reports that itself.
    """
    with _open_all_nodes(site, connection_to) as hosts:
        unreachable = detect_unreachable_site(hosts, {})
    if unreachable and by_ansible and unreachable.also_for_ansible:
        raise B2ctError(unreachable.message, unreachable.hint)
    if not unreachable or by_ansible:
        say(f"note: no node keeps the lock of the site: {reason}")
        say("  a run from another copy of the site's folder is not kept out")


@contextlib.contextmanager
def _open_all_nodes(site: Site, connection_to: site_lock.ConnectionTo) -> Iterator[RemoteHosts]:
    """Yield ``RemoteHosts`` for all nodes of the site that b2ct can connect to by itself."""
    node_connections = {}
    for name in site.nodes:
        with contextlib.suppress(B2ctError):  # only Ansible can reach this node
            node_connections[name] = connection_to(name)
    with socket_folder() as sockets:
        yield RemoteHosts(site, node_connections, sockets)


def warn_of_other_run(loaded: LoadedSite, connection_to: site_lock.ConnectionTo) -> None:
    """Warn if another run is changing the nodes that a command reports on."""
    if holder := lock.holder(loaded.path.parent) or site_lock.holder(loaded.site, connection_to):
        say(f"note: another run is changing the nodes: {holder}")
        say("  this report may soon be outdated")
