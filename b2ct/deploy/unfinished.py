"""What may run beside which unfinished work. docs/reference/unfinished-work.md has the reasons."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Final

from b2ct.errors import B2ctError
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import Entry, Record

#: Repairs of the hardware, and what a power cut needs.
ALWAYS: Final = frozenset(
    {"give-up", "install", "disk replace", "ha switch", "shutdown", "startup"}
)
_RESTORES: Final = frozenset({"restore", "database restore"})
_HOSTS: Final = frozenset({"node drain", "node resume", "node remove", "evacuate", "user unban"})
#: All that takes no redundancy away, and needs none.
_DAILY: Final = _RESTORES | _HOSTS | {"backup", "deploy", "prune", "san"}
_EVERY: Final = _DAILY | {"update", "upgrade", "rotate", "ha drill", "fence test"}
#: Unfinished work, and what may run beside it apart from :data:`ALWAYS` and its own command.
BESIDE: Final[Mapping[str, frozenset[str]]] = {
    "restore": frozenset(),
    "database restore": _RESTORES,
    "upgrade": frozenset(),
    "shutdown": frozenset({"backup"}),
    "startup": _RESTORES | _HOSTS | {"backup"},
    "update": _DAILY,
    "rotate": _DAILY,
    # Its deployment needs the nodes to have the release line of site.yml.
    "node remove": _DAILY | {"update", "upgrade", "rotate"},
    "node drain": _EVERY,
    "node resume": _EVERY,
    "evacuate": _EVERY,
}
COMMANDS: Final = ALWAYS | _EVERY


def in_the_way(record: Record, command: str) -> list[Entry]:
    """Return the unfinished work that a command must wait for, the most pressing first."""
    assert command in COMMANDS, command
    entries = [one for one in record.entries.values() if HARMLESS not in one.facts]
    # Otherwise two pieces of work could wait for each other. No restore or upgrade waits for hosts.
    goes_on = command not in _HOSTS and any(one.command == command for one in entries)

    def keeps_out(one: Entry) -> bool:
        if command in ALWAYS or (goes_on and one.command != "shutdown"):
            return False
        is_of_node = one.command in {"update", "startup"} and one.subject
        if is_of_node and one.subject not in record.answering:
            return False
        return command not in BESIDE.get(one.command, ())

    return in_order([one for one in entries if keeps_out(one)])


def in_order(entries: list[Entry]) -> list[Entry]:
    """Return work in the order in which it can be ended."""
    order = ["shutdown", *BESIDE]
    return sorted(entries, key=lambda one: order.index(one.command) if one.command in order else 0)


def remedy(entries: list[Entry], folder: object) -> str:
    """Return the hint for a command that some work is in the way of."""
    giving_up = shlex.join(["b2ct", "give-up", str(folder), *entries[0].name.split()])
    other = "" if entries[0].command == "shutdown" else f"; or: {giving_up}"
    return f"run: {entries[0].ending(folder)}{other}"


def refuse(record: Record, command: str, folder: object) -> None:
    """Refuse a command on the site in ``folder``, if unfinished work is in its way."""
    if entries := in_the_way(record, command):
        raise B2ctError("; ".join(map(str, entries)), remedy(entries, folder))
