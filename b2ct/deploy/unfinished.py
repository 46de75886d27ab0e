"""What may run beside which unfinished work. See docs/reference/unfinished-operations.md."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Final

from b2ct.derived.batch_resolved import batch_node
from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import Entry, Record

#: Repairs of the hardware, and what a power cut needs.
ALWAYS: Final = frozenset(
    {"give-up", "install", "disk replace", "ha switch", "shutdown", "startup"}
)
_RESTORES: Final = frozenset({"restore", "database restore"})
_HOSTS: Final = frozenset({"node drain", "node resume", "node remove", "evacuate", "user unban"})
#: These keep nothing on a node's disk that they need to finish.
_KEEP_NOTHING: Final = frozenset({"shutdown", "startup", "node drain", "node resume", "evacuate"})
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


def reminders(record: Record, folder: object) -> list[str]:
    """Return notes on the unfinished work that a shutdown or a startup leaves as it is."""
    entries = in_order(list(record.entries.values()))
    others = (entry for entry in entries if entry.command not in {"shutdown", "startup"})
    return [f"{entry}; once the site is up, run: {entry.ending(folder)}" for entry in others]


def at_risk(record: Record, folder: object) -> list[str]:
    """Return notes on the unfinished work that an installation can make impossible to finish."""
    entries = [
        entry
        for entry in record.entries.values()
        if HARMLESS not in entry.facts and entry.command not in _KEEP_NOTHING
    ]
    return [
        f"{entry}; an installation erases what that keeps on a node, such as an upgrade's way"
        f" back; if you can, first run: {entry.ending(folder)}"
        for entry in in_order(entries)
    ]


def can_give_up(entry: Entry, site: Site) -> bool:
    """Whether the record shows that `b2ct give-up` would accept. In doubt it is not offered."""
    facts = entry.facts
    shared_keys = {"cluster": site.cluster, "pair": site.ha, "batch": batch_node(site)}
    has_replaced = facts.get("replaced") or "database" in facts.get("written", "").split()
    answers = {
        "update": "installing" not in facts,
        "upgrade": "opened" not in facts,
        "restore": not has_replaced and ("living" in facts or "choice" not in facts),
        "node remove": entry.subject in site.nodes,
        "rotate": entry.subject != "serveradmin" and not shared_keys.get(entry.subject),
    }
    return answers.get(entry.command, entry.command in {"startup", *_HOSTS})


def remedy(entries: list[Entry], site: Site, folder: object) -> str:
    """Return the hint for a command that some work is in the way of."""
    entry = entries[0]
    giving_up = shlex.join(["b2ct", "give-up", str(folder), *entry.name.split()])
    other = f"; or: {giving_up}" if can_give_up(entry, site) else ""
    return f"run: {entry.ending(folder)}{other}"


def refuse(record: Record, command: str, folder: object) -> None:
    """Refuse a command on the site in ``folder``, if unfinished work is in its way."""
    if entries := in_the_way(record, command):
        raise B2ctError("; ".join(map(str, entries)), remedy(entries, record.hosts.site, folder))
