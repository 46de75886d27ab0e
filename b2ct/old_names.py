"""The names that earlier releases offered, each with today's name. All of them keep working.

This is the only place that knows them: aliases, the notes of ``b2ct check`` and
docs/reference/old-names.md come from here. After a change, run ``tools/old-names``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Kind(StrEnum):
    """What has a name. The comments say what ``OldName.within`` is for that kind."""

    OPTION = "option"  # the command, without "b2ct"
    JSON_KEY = "JSON key"  # the command, a colon, and the path of the object that has the key
    JSON_VALUE = "JSON value"  # the command, a colon, and the path of the key
    CHECK = "check"  # the area
    FIXTURE = "fixture"
    ROLE = "role"
    VARIABLE = "variable"  # today's role
    GROUP = "group"
    TAG = "tag"
    PYTHON = "Python name"  # the module, or module:Class
    ARGUMENT = "Python argument"  # module:function
    EXTRA = "extra"


@dataclass(frozen=True)
class OldName:
    """A name of an earlier release. ``new`` is empty if the name needs no successor.

    ``note`` says how the meaning differs, if it does: then the old name is not a plain alias.
    ``release`` is the last one in which ``old`` was the documented name.
    """

    kind: Kind
    within: str
    old: str
    new: str
    note: str = ""
    release: str = "0.1.0"


def _variables(old_role: str, role: str, *names: str) -> tuple[OldName, ...]:
    return tuple(
        OldName(Kind.VARIABLE, role, f"{old_role}_{name}", f"{role}_{name}") for name in names
    )


_PAIR: Final = ("address", "nodes", "units", "volumes")

OLD_NAMES: Final[tuple[OldName, ...]] = (
    # The command line
    OldName(Kind.OPTION, "deploy", "--resume", "", "every deployment skips what is done"),
    OldName(Kind.OPTION, "verify", "--workers", "--jobs", release="0.2.0"),
    OldName(Kind.OPTION, "vm try", "--limit", "--timeout", release="0.2.0"),
    # Ansible
    OldName(Kind.ROLE, "", "heartbeat", "pair_heartbeat"),
    OldName(Kind.ROLE, "", "control_ha", "pair_pacemaker"),
    OldName(Kind.GROUP, "", "ha_heartbeat", "pair_heartbeat"),
    OldName(Kind.GROUP, "", "ha_pacemaker", "pair_pacemaker"),
    OldName(Kind.TAG, "", "heartbeat", "pair_heartbeat"),
    OldName(Kind.TAG, "", "control_ha", "pair_pacemaker"),
    *_variables("heartbeat", "pair_heartbeat", *_PAIR, "deadtime", "keepalive", "links"),
    *_variables("heartbeat", "pair_heartbeat", "secure_logging"),
    *_variables("control_ha", "pair_pacemaker", *_PAIR, "fence_delay", "timeout"),
    OldName(
        Kind.VARIABLE,
        "opennebula_frontend",
        "opennebula_frontend_host_failure",
        "opennebula_frontend_fenced_hosts",
        "a switch, not a list: false means no hosts, true the hosts that can be fenced",
    ),
    # A site's own checks
    OldName(Kind.FIXTURE, "", "wanted", "variables"),
    # The package
    OldName(Kind.EXTRA, "", "test", "--group test"),
)


def old_names(kind: Kind, within: str | None = None) -> tuple[OldName, ...]:
    """Return the rows of one kind; with ``within``, only those of that command, role or module."""
    return tuple(row for row in OLD_NAMES if row.kind is kind and within in (None, row.within))


def renamed(kind: Kind, within: str | None = None) -> dict[str, str]:
    """Return today's name for each old one that is a plain alias, with the same meaning."""
    return {row.old: row.new for row in old_names(kind, within) if row.new and not row.note}
