"""The names that earlier releases used, each with its current name. All of them still work.

This is their only definition: the aliases, the notes of ``b2ct check`` and
docs/reference/old-names.md are derived from it. After a change, run ``tools/old-names``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Kind(StrEnum):
    """The kind of thing that was renamed.

    The comments say what the scope of the name, ``OldName.within``, holds for each kind.
    """

    COMMAND = "command"
    OPTION = "option"  # the command, without "b2ct"
    JSON_KEY = "JSON key"  # the command, a colon, and the path of the object that has the key
    CHECK = "check"  # the area
    FIXTURE = "fixture"
    ROLE = "role"
    VARIABLE = "variable"  # the current name of the role
    GROUP = "group"
    TAG = "tag"
    PYTHON = "Python name"  # module, module:Class or module:Enum.MEMBER; empty for a module
    ARGUMENT = "Python argument"  # module:Class or module:Class.method
    EXTRA = "extra"


@dataclass(frozen=True)
class OldName:
    """A name from an earlier release, and its replacement ``new`` (empty if none is needed).

    ``within`` is the scope of the name, such as a command or a role (see :class:`Kind`). ``note``
    explains how the meaning differs, so a name with a note is not a plain alias. ``release`` is the
    last release that documented ``old``.
    """

    kind: Kind
    within: str
    old: str
    new: str
    note: str = ""
    release: str = "0.1.0"
    #: For a JSON key: the old key is true if the current key has this value, else false.
    equals: str | None = None
    #: For a variable: the current variable's value, in Jinja. For added arguments: their values, in
    #: Python. For a check: its title, which is its name in JUnit reports.
    value: str = ""
    #: For a variable that is not a plain alias: converts the current value to the old one.
    from_today: Callable[[object], object] | None = None
    #: For an option that has become an argument: whether the option can be repeated.
    repeats: bool = False


def _renamed_option(old: str, new: str, *commands: str) -> tuple[OldName, ...]:
    """Return an entry for each command whose option ``old`` became ``new`` after 0.3.0."""
    return tuple(OldName(Kind.OPTION, command, old, new, release="0.3.0") for command in commands)


def _renamed_variables(old_role: str, role: str, *names: str) -> tuple[OldName, ...]:
    """Return an entry for each variable whose prefix changed because its role was renamed."""
    return tuple(
        OldName(Kind.VARIABLE, role, f"{old_role}_{name}", f"{role}_{name}") for name in names
    )


def _old_error_keys(within: str) -> tuple[OldName, ...]:
    """Return entries for the old JSON keys ``answers`` and ``said``, now both ``error``.

    ``said`` has the same text as ``error``, and ``answers`` is true if that text is empty.
    ``within`` is the command and the path of the object that has these keys.
    """
    return (
        OldName(Kind.JSON_KEY, within, "answers", "error", equals=""),
        OldName(Kind.JSON_KEY, within, "said", "error"),
    )


def _replaced_check(area: str, old: str, title: str, *new_checks: str) -> tuple[OldName, ...]:
    """Return an ``OldName`` for each check of ``b2ct verify`` that replaces the check ``old``.

    ``area`` names the file of checks. ``title`` is the old check's name in JUnit reports.
    """
    return tuple(OldName(Kind.CHECK, area, old, new_check, value=title) for new_check in new_checks)


_PAIR_VARIABLES: Final = ("address", "nodes", "units", "volumes")

OLD_NAMES: Final[tuple[OldName, ...]] = (
    # The command line
    OldName(Kind.COMMAND, "", "backups", "backup list", release="0.3.0"),
    OldName(Kind.OPTION, "deploy", "--resume", "", "every deployment skips what is done"),
    OldName(Kind.OPTION, "verify", "--workers", "--jobs", release="0.2.0"),
    OldName(Kind.OPTION, "vm try", "--limit", "--timeout", release="0.2.0"),
    *_renamed_option("--limit", "NODE", "plan", "deploy", "prune"),
    OldName(Kind.OPTION, "rotate", "--node", "NODE", release="0.3.0", repeats=True),
    *_renamed_option("--lost", "--is-off", "restore", "database restore"),
    *_renamed_option("--without", "--is-off", "shutdown", "startup"),
    *_renamed_option("--dead", "--is-off", "node remove"),
    *_renamed_option("--hosts-are-off", "--is-off", "evacuate"),
    *_renamed_option("--yes", "--consent", "prune"),
    *_renamed_option("--confirm", "--consent", "usb write"),
    *_renamed_option("--replace", "--consent", "restore", "vm export"),
    *_renamed_option("--reinstall", "--consent", "install"),
    # JSON
    OldName(Kind.JSON_KEY, "verify:hosts.*.checks.*", "words", "title"),
    OldName(Kind.JSON_KEY, "plan:hosts.*.changes.*", "words", "description"),
    OldName(Kind.JSON_KEY, "ha status:nodes.*", "answers", "error", equals=""),
    OldName(Kind.JSON_KEY, "ha status:nodes.*", "waits", "engine", equals="activating"),
    *_old_error_keys("san status:members.*"),
    *_old_error_keys("fence status:devices.*"),
    *_old_error_keys("fence status:sbd.*"),
    OldName(Kind.JSON_KEY, "iso inspect", "ways", "boot_methods"),
    OldName(Kind.JSON_KEY, "b2ct.cloud.events:items.*", "told", "arguments"),
    # Checks
    *_replaced_check(
        "cluster",
        "test_starts_with_the_machine",
        "Pacemaker runs, and starts at boot",
        "test_starts_at_boot",
    ),
    *_replaced_check(
        "squid",
        "test_logs_are_turned",
        "Squid's logs are turned, so that they never fill the disk",
        "test_logs_are_rotated",
    ),
    *_replaced_check(
        "ha",
        "test_copies_are_connected",
        "Both copies of every volume are connected, and up to date",
        "test_pair[both copies of every volume are connected and up to date]",
    ),
    *_replaced_check(
        "ha",
        "test_group_is_whole",
        "The VIP, volumes and services are all on one node",
        "test_pair[address and volumes are together on one node]",
        "test_pair[the services run on the active node only]",
    ),
    *_replaced_check(
        "ha",
        "test_heartbeat_sees_the_other_node",
        "Heartbeat runs, starts at boot, and sees the other node on every link",
        "test_pair[the engine runs, and sees the other node on every link]",
    ),
    *_replaced_check(
        "ha",
        "test_the_other_node_can_be_fenced",
        "The other node's power state can be queried, so it can be fenced",
        "test_pair[each node can fence the other one]",
    ),
    *_replaced_check(
        "san",
        "test_mounted",
        "The shared file system is mounted, and takes writes",
        "test_member[the file system is mounted and writable]",
    ),
    *_replaced_check(
        "san",
        "test_paths",
        "Every LUN is seen on as many paths as it should be",
        "test_member[every disk is seen on all its paths]",
    ),
    *_replaced_check(
        "san",
        "test_room",
        "The shared file system has free space",
        "test_member[there is free space for images]",
    ),
    *_replaced_check(
        "san",
        "test_volume_group",
        "The volume group is there, on all its disks, and shared as it should be",
        "test_member[the volume group is whole and shared with its cluster]",
    ),
    *_replaced_check(
        "sbd",
        "test_disks",
        "Each disk of SBD is the one of the site file, with the times that are wanted",
        "test_member[its disks are those of the site, with their times]",
    ),
    *_replaced_check(
        "sbd",
        "test_slots",
        "Every member has its slot on every disk of SBD, and no pill lies in it",
        "test_member[every member has an empty slot on each disk]",
    ),
    *_replaced_check(
        "sbd",
        "test_watchdog_is_held",
        "SBD holds the watchdog of this member, and it is armed with the time that is wanted",
        "test_member[its watchdog is armed]",
    ),
    *_replaced_check(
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
    *_renamed_variables(
        "heartbeat", "pair_heartbeat", *_PAIR_VARIABLES, "deadtime", "keepalive", "links"
    ),
    *_renamed_variables("heartbeat", "pair_heartbeat", "secure_logging"),
    *_renamed_variables("control_ha", "pair_pacemaker", *_PAIR_VARIABLES, "fence_delay", "timeout"),
    OldName(
        Kind.VARIABLE,
        "opennebula_frontend",
        "opennebula_frontend_host_failure",
        "opennebula_frontend_fenced_hosts",
        "a switch, not a list: false means no hosts, true the hosts that can be fenced",
        # If the inventory lacks the list, use all hosts with a fence device except the front-ends.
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
    """Return the old names of a kind, optionally only ``within`` a command, role or module."""
    return tuple(
        entry for entry in OLD_NAMES if entry.kind is kind and within in (None, entry.within)
    )


def plain_aliases(kind: Kind, within: str | None = None) -> dict[str, str]:
    """Map each old name to its current name, if the meaning is unchanged."""
    return {
        entry.old: entry.new for entry in old_names(kind, within) if entry.new and not entry.note
    }


def successor_checks(area: str, check: str) -> tuple[str, ...]:
    """Return the checks that run in place of a check name from an earlier release.

    ``area`` names the file of checks. The result is empty if ``check`` is a current name.
    """
    return tuple(entry.new for entry in old_names(Kind.CHECK, area) if entry.old == check)
