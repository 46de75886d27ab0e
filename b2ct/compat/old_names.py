"""The names that earlier releases offered, each with today's name. All of them keep working.

This is the only place that knows them: aliases, the notes of ``b2ct check`` and
docs/reference/old-names.md come from here. After a change, run ``tools/old-names``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Kind(StrEnum):
    """What has a name. The comments say what ``OldName.within`` is for that kind."""

    COMMAND = "command"
    OPTION = "option"  # the command, without "b2ct"
    JSON_KEY = "JSON key"  # the command, a colon, and the path of the object that has the key
    CHECK = "check"  # the area
    FIXTURE = "fixture"
    ROLE = "role"
    VARIABLE = "variable"  # today's role
    GROUP = "group"
    TAG = "tag"
    PYTHON = "Python name"  # module, module:Class or module:Enum.MEMBER; empty for a module
    ARGUMENT = "Python argument"  # module:Class or module:Class.method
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
    #: Of a JSON key: it is true where today's key has this value, else false.
    equals: str | None = None
    #: Of a variable: today's value in Jinja. Of arguments that were added: their values in Python.
    #: Of a check: its title, which is its name in JUnit reports.
    value: str = ""
    #: Of a variable that is no plain alias: makes the old value of today's.
    from_today: Callable[[object], object] | None = None
    #: Of an option that has become an argument: it may be given several times.
    repeats: bool = False


def _option(old: str, new: str, *commands: str) -> tuple[OldName, ...]:
    return tuple(OldName(Kind.OPTION, name, old, new, release="0.3.0") for name in commands)


def _variables(old_role: str, role: str, *names: str) -> tuple[OldName, ...]:
    return tuple(
        OldName(Kind.VARIABLE, role, f"{old_role}_{name}", f"{role}_{name}") for name in names
    )


def _answers(within: str) -> tuple[OldName, ...]:
    return (
        OldName(Kind.JSON_KEY, within, "answers", "error", equals=""),
        OldName(Kind.JSON_KEY, within, "said", "error"),
    )


def _check(area: str, old: str, title: str, *successors: str) -> tuple[OldName, ...]:
    return tuple(OldName(Kind.CHECK, area, old, new, value=title) for new in successors)


_PAIR: Final = ("address", "nodes", "units", "volumes")

OLD_NAMES: Final[tuple[OldName, ...]] = (
    # The command line
    OldName(Kind.COMMAND, "", "backups", "backup list", release="0.3.0"),
    OldName(Kind.OPTION, "deploy", "--resume", "", "every deployment skips what is done"),
    OldName(Kind.OPTION, "verify", "--workers", "--jobs", release="0.2.0"),
    OldName(Kind.OPTION, "vm try", "--limit", "--timeout", release="0.2.0"),
    *_option("--limit", "NODE", "plan", "deploy", "prune"),
    OldName(Kind.OPTION, "rotate", "--node", "NODE", release="0.3.0", repeats=True),
    *_option("--lost", "--is-off", "restore", "database restore"),
    *_option("--without", "--is-off", "shutdown", "startup"),
    *_option("--dead", "--is-off", "node remove"),
    *_option("--hosts-are-off", "--is-off", "evacuate"),
    *_option("--yes", "--consent", "prune"),
    *_option("--confirm", "--consent", "usb write"),
    *_option("--replace", "--consent", "restore", "vm export"),
    *_option("--reinstall", "--consent", "install"),
    # JSON
    OldName(Kind.JSON_KEY, "verify:hosts.*.checks.*", "words", "title"),
    OldName(Kind.JSON_KEY, "plan:hosts.*.changes.*", "words", "description"),
    OldName(Kind.JSON_KEY, "ha status:nodes.*", "answers", "error", equals=""),
    OldName(Kind.JSON_KEY, "ha status:nodes.*", "waits", "engine", equals="activating"),
    *_answers("san status:members.*"),
    *_answers("fence status:devices.*"),
    *_answers("fence status:sbd.*"),
    OldName(Kind.JSON_KEY, "iso inspect", "ways", "boot_methods"),
    OldName(Kind.JSON_KEY, "b2ct.cloud.events:items.*", "told", "arguments"),
    # Checks
    *_check(
        "cluster",
        "test_starts_with_the_machine",
        "Pacemaker runs, and starts at boot",
        "test_starts_at_boot",
    ),
    *_check(
        "squid",
        "test_logs_are_turned",
        "Squid's logs are turned, so that they never fill the disk",
        "test_logs_are_rotated",
    ),
    *_check(
        "ha",
        "test_copies_are_connected",
        "Both copies of every volume are connected, and up to date",
        "test_pair[both copies of every volume are connected and up to date]",
    ),
    *_check(
        "ha",
        "test_group_is_whole",
        "The VIP, volumes and services are all on one node",
        "test_pair[address and volumes are together on one node]",
        "test_pair[the services run on the active node only]",
    ),
    *_check(
        "ha",
        "test_heartbeat_sees_the_other_node",
        "Heartbeat runs, starts at boot, and sees the other node on every link",
        "test_pair[the engine runs, and sees the other node on every link]",
    ),
    *_check(
        "ha",
        "test_the_other_node_can_be_fenced",
        "The other node's power state can be queried, so it can be fenced",
        "test_pair[each node can fence the other one]",
    ),
    *_check(
        "san",
        "test_mounted",
        "The shared file system is mounted, and takes writes",
        "test_member[the file system is mounted and writable]",
    ),
    *_check(
        "san",
        "test_paths",
        "Every LUN is seen on as many paths as it should be",
        "test_member[every disk is seen on all its paths]",
    ),
    *_check(
        "san",
        "test_room",
        "The shared file system has free space",
        "test_member[there is free space for images]",
    ),
    *_check(
        "san",
        "test_volume_group",
        "The volume group is there, on all its disks, and shared as it should be",
        "test_member[the volume group is whole and shared with its cluster]",
    ),
    *_check(
        "sbd",
        "test_disks",
        "Each disk of SBD is the one of the site file, with the times that are wanted",
        "test_member[its disks are those of the site, with their times]",
    ),
    *_check(
        "sbd",
        "test_slots",
        "Every member has its slot on every disk of SBD, and no pill lies in it",
        "test_member[every member has an empty slot on each disk]",
    ),
    *_check(
        "sbd",
        "test_watchdog_is_held",
        "SBD holds the watchdog of this member, and it is armed with the time that is wanted",
        "test_member[its watchdog is armed]",
    ),
    *_check(
        "sbd",
        "test_runs_with_the_cluster",
        "SBD runs, and starts whenever Corosync does",
        "test_member[its daemon runs]",
        "test_starts_with_the_cluster",
    ),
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
        # In an inventory without the list: all that have a fence device, but for the front-ends.
        value="[] if not opennebula_frontend_host_failure | bool"
        "\nelse opennebula_frontend_fenced_hosts if opennebula_frontend_fenced_hosts"
        "\nor 'opennebula_frontend_fenced_hosts' in hostvars[inventory_hostname]"
        "\nelse fence_nodes | default({})"
        "\n| reject('in', [inventory_hostname] + opennebula_frontend_failover_hosts) | list",
        from_today=bool,
    ),
    # A site's own checks
    OldName(Kind.FIXTURE, "", "wanted", "variables"),
    # Python
    OldName(Kind.PYTHON, "", "b2ct.inventory.ports", "b2ct.model.service"),
    OldName(Kind.PYTHON, "iso_builder.bootconfig.model", "plain", "printable_title"),
    OldName(Kind.PYTHON, "iso_builder.bootconfig.model", "superfluous", "duplicate_checks"),
    OldName(Kind.PYTHON, "iso_builder.inspection", "BootWay", "BootMethod"),
    OldName(Kind.PYTHON, "iso_builder.inspection:IsoReport", "ways", "boot_methods"),
    OldName(Kind.PYTHON, "iso_builder.mediacheck", "sum_up", "compute_implant"),
    OldName(Kind.PYTHON, "iso_builder.sparse", "between", "gaps_between"),
    OldName(Kind.PYTHON, "iso_builder.verification:FileChange", "is_meant", "is_expected"),
    OldName(
        Kind.PYTHON,
        "iso_builder.verification:Change.BOOT",
        "own place noted anew",
        "boot table updated",
        "`Change(text)` takes both; the member's value is today's",
    ),
    OldName(Kind.ARGUMENT, "b2ct.lab.lab:Lab.run", "typed", "stdin"),
    OldName(Kind.ARGUMENT, "iso_builder.inspection:IsoReport", "ways", "boot_methods"),
    OldName(
        Kind.ARGUMENT,
        "iso_builder.devices:BlockDevice",
        "",
        "slot, by_path",
        "a call without both gets empty ones",
        value='slot="", by_path=()',
    ),
    # The package
    OldName(Kind.EXTRA, "", "test", "--group test"),
)


def old_names(kind: Kind, within: str | None = None) -> tuple[OldName, ...]:
    """Return the rows of one kind; with ``within``, only those of that command, role or module."""
    return tuple(row for row in OLD_NAMES if row.kind is kind and within in (None, row.within))


def renamed(kind: Kind, within: str | None = None) -> dict[str, str]:
    """Return today's name for each old one that is a plain alias, with the same meaning."""
    return {row.old: row.new for row in old_names(kind, within) if row.new and not row.note}


def successors(area: str, check: str) -> tuple[str, ...]:
    """Return the checks that an old check runs; none for a check of today."""
    return tuple(row.new for row in old_names(Kind.CHECK, area) if row.old == check)
