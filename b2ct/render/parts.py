"""Building blocks for kickstarts and preseeds: fragments and disk selectors."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Disk, Drive, Erase, Family, ResolvedNode, Volume
from b2ct.model.resolved import vlan_name

MIB = 1 << 20
#: The minimum size of a volume that takes the remaining space, and the space that LVM and the
#: partition table need.
MIN_REST_MIB = 1024
OVERHEAD_MIB = 64
#: A generous allowance per RAID member: mdadm leaves up to 130 MiB before the data.
RAID_OVERHEAD_MIB = 256
#: LVM allocates space in extents of this size.
_EXTENT_MIB = 4


@dataclass(frozen=True)
class Fragment:
    """A file that the installer script writes on the server for the installer's own use.

    An example is a kickstart's storage commands. The script fills in the ``@{…}`` placeholders in
    its lines.
    """

    name: str
    lines: tuple[str, ...]


def vlan_device(parent: str, tag: int) -> str:
    """Return a VLAN's device name, or a placeholder for it if the parent is a placeholder.

    The installer's script then applies the rule of :func:`b2ct.model.resolved.vlan_name`.
    """
    return f"@<{parent}.{tag}>" if parent.startswith("@") else vlan_name(parent, tag)


@dataclass(frozen=True)
class DiskSelector:
    """How the installer finds a disk, and what it may erase there.

    ``kind`` is ``by_id``, ``by_path``, ``serial`` or ``device``, with ``value`` to match. Or it is
    ``rule``, which matches by ``disk_type`` and by size in bytes, where 0 means no limit.
    """

    kind: str
    value: str
    disk_type: str
    min_size: int
    max_size: int
    erase: Erase


def install_disk_selector(node: ResolvedNode) -> DiskSelector:
    """Return the selector of a node's install disk; :class:`B2ctError` if it has none."""
    disk = node.disk
    if disk is None:
        raise B2ctError(
            f"{node.name} has no install disk", "name one below disk: by_id, by_path, serial, rule"
        )
    return _drive_selector(disk, disk.drives[0])


def _drive_selector(disk: Disk, drive: Drive) -> DiskSelector:
    """Return a drive's selector: its first identifier that is set, or else its rule.

    A kernel device name can change between boots, so it counts only if site.yml consents to that.
    """
    identifiers = {"by_id": drive.by_id, "by_path": drive.by_path, "serial": drive.serial}
    if disk.consent_to_unstable_name:
        identifiers["device"] = drive.device
    kind, value = next(
        ((kind, value) for kind, value in identifiers.items() if value), ("rule", "")
    )
    rule = drive.rule
    return DiskSelector(
        kind=kind,
        value=value or "",
        disk_type=rule.type.value if rule else "any",
        min_size=(rule.min_size if rule else None) or 0,
        max_size=(rule.max_size if rule else None) or 0,
        erase=disk.erase,
    )


def disk_rows(node: ResolvedNode, system_mib: int) -> tuple[str, ...]:
    """Return a comma-separated row for each disk selector of a node with several disks.

    The installer's groups.sh reads these rows. Each describes a volume group, and then how to find
    its disks. ``system_mib`` is the size that the system needs on a single disk.
    """
    if not node.several_disks:
        return ()
    rows = []
    for group in node.groups:
        disk = group.disk
        assert disk is not None
        raid_level = "none" if disk.raid is None else disk.raid
        group_mib = volumes_mib(group.volumes) + OVERHEAD_MIB if group.key else system_mib
        needed_mib = member_mib(disk, group_mib)
        # A USB key with a system image keeps individual volumes, and has its own list of them.
        kept_volumes = (
            "+".join(group.kept) if group.key and node.release.family is Family.EL else ""
        )
        for drive in disk.members or (disk,):
            drive_selector = _drive_selector(disk, drive)
            group_columns = (
                group.name,
                raid_level,
                disk.erase.value,
                needed_mib,
                kept_volumes,
                disk.count or 1,
            )
            drive_columns = (
                drive_selector.kind,
                drive_selector.disk_type,
                drive_selector.min_size,
                drive_selector.max_size,
                drive_selector.value,
            )
            rows.append(",".join(map(str, (*group_columns, *drive_columns))))
    return tuple(rows)


def volumes_mib(volumes: Mapping[str, Volume]) -> int:
    """Return the minimum space, in MiB, that ``volumes`` need in their volume group."""
    return sum(whole_extents(size_mib(volume)) or MIN_REST_MIB for volume in volumes.values())


def member_mib(disk: Disk, mib: int) -> int:
    """Return the size, in MiB, that each member disk needs for a usable capacity of ``mib``."""
    if disk.raid is None:
        return mib
    # The capacity of RAID 10 can be 2.5 disks, so count in half disks, and round up.
    usable_halves = disk.usable(2)
    return -(-2 * mib // usable_halves) + RAID_OVERHEAD_MIB


def node_nic_entries(node: ResolvedNode) -> tuple[str, ...]:
    """Return ``NAME=MAC`` for every NIC in use; MAC is empty if it is not known."""
    return tuple(f"{name}={node.macs.get(name, '')}" for name in node.used_nics)


def size_mib(volume: Volume) -> int:
    """Return the size of a volume in whole MiB; 0 for one that takes the remaining space."""
    return 0 if volume.size == "rest" else -(-volume.size // MIB)


def whole_extents(mib: int) -> int:
    """Round a size in MiB up to whole LVM extents."""
    return -(-mib // _EXTENT_MIB) * _EXTENT_MIB
