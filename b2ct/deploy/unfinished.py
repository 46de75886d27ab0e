"""Decide which commands may run while another operation is unfinished.

See docs/reference/unfinished-operations.md.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Final

from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.remote.old_marks import HARMLESS, is_untracked_restore
from b2ct.remote.record import Entry, Record

#: Commands that are never blocked: hardware repairs, and those needed around a power cut.
ALWAYS_ALLOWED: Final = frozenset(
    {"give-up", "install", "disk replace", "ha switch", "shutdown", "startup"}
)
_RESTORE_COMMANDS: Final = frozenset({"restore", "database restore"})
_HOST_COMMANDS: Final = frozenset(
    {"node drain", "node resume", "node remove", "evacuate", "user unban"}
)
#: These commands need no data on a node's disk in order to finish.
_STATELESS_COMMANDS: Final = frozenset(
    {"shutdown", "startup", "node drain", "node resume", "evacuate"}
)
#: The commands that neither reduce redundancy nor depend on it.
_ROUTINE_COMMANDS: Final = _RESTORE_COMMANDS | _HOST_COMMANDS | {"backup", "deploy", "prune", "san"}
_BLOCKABLE_COMMANDS: Final = _ROUTINE_COMMANDS | {
    "update",
    "upgrade",
    "rotate",
    "ha drill",
    "fence test",
}
#: For each unfinished operation, the commands that may run meanwhile, in addition to
#: :data:`ALWAYS_ALLOWED` and the operation's own command.
ALLOWED_DURING: Final[Mapping[str, frozenset[str]]] = {
    "restore": frozenset(),
    "database restore": _RESTORE_COMMANDS,
    "upgrade": frozenset(),
    "shutdown": frozenset({"backup"}),
    "startup": _RESTORE_COMMANDS | _HOST_COMMANDS | {"backup"},
    "update": _ROUTINE_COMMANDS,
    "rotate": _ROUTINE_COMMANDS,
    # Finishing a removal deploys the site, which needs the nodes on the release line of site.yml.
    "node remove": _ROUTINE_COMMANDS | {"update", "upgrade", "rotate"},
    "node drain": _BLOCKABLE_COMMANDS,
    "node resume": _BLOCKABLE_COMMANDS,
    "evacuate": _BLOCKABLE_COMMANDS,
}
COMMANDS: Final = ALWAYS_ALLOWED | _BLOCKABLE_COMMANDS


def blocking_entries(record: Record, command: str) -> list[Entry]:
    """Return the unfinished operations that block a command, the most urgent first.

    An operation that has recorded itself as ``HARMLESS`` blocks nothing. ``_HOST_COMMANDS`` are
    commands such as ``node drain`` and ``evacuate``.
    """
    assert command in COMMANDS, command
    entries = [entry for entry in record.entries.values() if HARMLESS not in entry.facts]
    # A command may resume its own operation, or two operations could block each other. Host
    # commands are exempt, because they never block a restore or upgrade.
    resumes_own_work = command not in _HOST_COMMANDS and any(
        entry.command == command for entry in entries
    )

    def blocks_command(entry: Entry) -> bool:
        """Return whether this unfinished operation blocks the command.

        Only a shutdown blocks a command that resumes its own work. An update or startup of one node
        (``entry.subject``) blocks nothing while that node is unreachable.
        """
        if command in ALWAYS_ALLOWED or (resumes_own_work and entry.command != "shutdown"):
            return False
        is_about_one_node = entry.command in {"update", "startup"} and entry.subject
        if is_about_one_node and entry.subject not in record.answering:
            return False
        return command not in ALLOWED_DURING.get(entry.command, ())

    return in_finishing_order([entry for entry in entries if blocks_command(entry)])


def in_finishing_order(entries: list[Entry]) -> list[Entry]:
    """Sort unfinished operations into the order in which they can be finished.

    Shutdowns and unknown operations come first. The others follow the order of ``ALLOWED_DURING``.
    """
    order = ["shutdown", *ALLOWED_DURING]
    return sorted(
        entries, key=lambda entry: order.index(entry.command) if entry.command in order else 0
    )


def reminders(record: Record, site_folder: object) -> list[str]:
    """Return notes on the unfinished operations that a shutdown or startup leaves as they are."""
    entries = in_finishing_order(list(record.entries.values()))
    other_entries = (entry for entry in entries if entry.command not in {"shutdown", "startup"})
    return [
        f"{entry}; once the site is up, run: {entry.finishing_command(site_folder)}"
        for entry in other_entries
    ]


def reinstall_warnings(record: Record, site_folder: object) -> list[str]:
    """Return a note on each unfinished operation that reinstalling a node could ruin.

    These are the operations that need data on a node's disk in order to finish.
    """
    entries = [
        entry
        for entry in record.entries.values()
        if HARMLESS not in entry.facts and entry.command not in _STATELESS_COMMANDS
    ]
    return [
        f"{entry}; an installation erases what that keeps on a node, such as an upgrade's way"
        f" back; if you can, first run: {entry.finishing_command(site_folder)}"
        for entry in in_finishing_order(entries)
    ]


def can_give_up(entry: Entry, site: Site) -> bool:
    """Return whether ``b2ct give-up`` would accept an unfinished operation, or False if unsure.

    ``entry.facts`` is the progress that the operation has recorded, and ``entry.subject`` is the
    node or key that it works on. It is too late once an update is installing packages, an upgrade
    has reopened the cloud to users, or a removed node has left site.yml.

    A restore must not have replaced data. A rotation cannot be abandoned for the serveradmin
    password, or for a key that several nodes share.
    """
    facts = entry.facts
    shared_keys = {"cluster": site.cluster, "pair": site.ha, "batch": batch_node(site)}
    has_replaced_data = facts.get("replaced") or "database" in facts.get("written", "").split()
    allowed_by_command = {
        "update": "installing" not in facts,
        "upgrade": "opened" not in facts,
        "restore": not has_replaced_data and not is_untracked_restore(facts),
        "node remove": entry.subject in site.nodes,
        "rotate": entry.subject != "serveradmin" and not shared_keys.get(entry.subject),
    }
    return allowed_by_command.get(entry.command, entry.command in {"startup", *_HOST_COMMANDS})


def remedy(entries: list[Entry], site: Site, site_folder: object) -> str:
    """Return the hint on how to finish, or give up, the first of the blocking operations."""
    entry = entries[0]
    give_up_command = shlex.join(["b2ct", "give-up", str(site_folder), *entry.name.split()])
    alternative = f"; or: {give_up_command}" if can_give_up(entry, site) else ""
    return f"run: {entry.finishing_command(site_folder)}{alternative}"


def refuse_if_blocked(record: Record, command: str, site_folder: object) -> None:
    """Raise an error if an unfinished operation blocks the command."""
    if entries := blocking_entries(record, command):
        raise B2ctError(
            "; ".join(map(str, entries)), remedy(entries, record.hosts.site, site_folder)
        )
