"""Which systemd units a site needs. The failure of any other unit gets only a warning."""

from __future__ import annotations

from fnmatch import fnmatch
from functools import cache
from typing import Final

from b2ct.verify.areas import BUILTIN_CHECKS, areas

#: Patterns for the units that no area of checks names in its ``UNITS``.
_NEEDED_PATTERNS: Final = (
    *("b2ct*", "opennebula*", "*.mount", "*.automount", "*.swap"),
    # Storage and clusters.
    *("ceph*", "dlm*", "dm-event*", "drbd*", "iscsi*", "lvm*", "md*", "nfs*", "open-iscsi*"),
    *("rpc*", "systemd-fsck*", "systemd-remount-fs*"),
    # VMs and their networks.
    *("libvirt*", "virt*", "networking.*", "systemd-modules-load*", "systemd-sysctl*", "wg-quick*"),
    # The system, its protection and its upkeep.
    *("apparmor*", "apt-daily-upgrade*", "auditd*", "cron*", "dbus*", "dnf-automatic*"),
    *("logrotate*", "systemd-journald*", "systemd-logind*", "systemd-udevd*", "systemd-tmpfiles*"),
    *("systemd-resolved*", "systemd-timesyncd*", "systemd-user-sessions*"),
    *("nagios-nrpe-server*", "nrpe*", "prometheus*", "slurm*"),
)


def is_needed(unit: str) -> bool:
    """Whether the failure of a unit, such as ``squid.service``, is known to harm a site."""
    names = {unit, unit.rpartition(".")[0]}
    if not names.isdisjoint(_units_of_areas()):
        return True
    return any(fnmatch(unit, pattern) for pattern in _NEEDED_PATTERNS)


@cache
def _units_of_areas() -> frozenset[str]:
    """Return the units that the built-in check files list in ``UNITS``."""
    return frozenset(unit for area in areas([BUILTIN_CHECKS]) for unit in area.units)
