"""Parts of the texts for every installer: fragments, files of the new system, disk selectors."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from b2ct.derived.interfaces import Interface
from b2ct.errors import B2ctError
from b2ct.model import Disk, Drive, Erase, Family, ResolvedNode, Volume
from b2ct.model.resolved import vlan_name

MIB = 1 << 20
#: The smallest size of a volume that takes the remaining space, and the space that LVM and the
#: partition table need, in MiB.
LEAST_REST = 1024
OVERHEAD = 64
#: What an array takes of each member, generously: mdadm leaves up to 130 MiB before the data.
RAID_OVERHEAD = 256
#: LVM allocates space in extents of this size.
_EXTENT_MIB = 4


@dataclass(frozen=True)
class Fragment:
    """A file of answers that the script writes on the machine, with values for its placeholders."""

    name: str
    lines: tuple[str, ...]


@dataclass(frozen=True)
class TargetFile:
    """A file of the installed system: absolute ``path``, ``mode`` in octal, its lines.

    The installer's script replaces :func:`card` and :func:`card_mac` in them.
    """

    path: str
    mode: str
    lines: tuple[str, ...]

    def text(self, macs: Mapping[str, str]) -> str:
        """Return the text for a machine that runs: its cards have these names and addresses."""
        text = "".join(f"{line}\n" for line in self.lines)
        for name, mac in macs.items():
            text = text.replace(card(name), name).replace(card_mac(name), mac)
        return text


def infiniband_files(interfaces: Iterable[Interface]) -> tuple[TargetFile, ...]:
    """Return the file that loads the driver of IP over InfiniBand, which no card asks for."""
    loads = TargetFile("/etc/modules-load.d/b2ct-infiniband.conf", "0644", ("ib_ipoib",))
    return (loads,) if any(interface.infiniband for interface in interfaces) else ()


def card(name: str) -> str:
    """Return the placeholder of the kernel's name of a card."""
    return f"@{{nic:{name}}}"


def card_mac(name: str) -> str:
    """Return the placeholder of a card's MAC address."""
    return f"@{{mac:{name}}}"


def vlan_device(parent: str, tag: int) -> str:
    """Return the name of a VLAN's device; a placeholder if that of its parent is one.

    The installer's script then applies the rule of :func:`b2ct.model.resolved.vlan_name`.
    """
    return f"@<{parent}.{tag}>" if parent.startswith("@") else vlan_name(parent, tag)


@dataclass(frozen=True)
class Selector:
    """How the disk is found. ``kind`` is a field of the model's Disk; sizes are bytes."""

    kind: str
    value: str
    disk_type: str
    min_size: int
    max_size: int
    erase: Erase


def selector(node: ResolvedNode) -> Selector:
    """Return the selector of a node's install disk; :class:`B2ctError` if it has none."""
    disk = node.disk
    if disk is None:
        raise B2ctError(
            f"{node.name} has no install disk", "name one below disk: by_id, by_path, serial, rule"
        )
    return _selector(disk, disk.drives[0])


def _selector(disk: Disk, drive: Drive) -> Selector:
    kinds = {"by_id": drive.by_id, "by_path": drive.by_path, "serial": drive.serial}
    if disk.consent_to_unstable_name:
        kinds["device"] = drive.device
    kind, value = next(((kind, value) for kind, value in kinds.items() if value), ("rule", ""))
    rule = drive.rule
    return Selector(
        kind=kind,
        value=value or "",
        disk_type=rule.type.value if rule else "any",
        min_size=(rule.min_size if rule else None) or 0,
        max_size=(rule.max_size if rule else None) or 0,
        erase=disk.erase,
    )


def disk_rows(node: ResolvedNode, system_mib: int) -> tuple[str, ...]:
    """Return a row for each selector of a node with several disks, as groups.sh reads it.

    ``system_mib`` is the smallest single disk for the system.
    """
    if not node.several_disks:
        return ()
    rows = []
    for group in node.groups:
        disk = group.disk
        assert disk is not None
        level = "none" if disk.raid is None else disk.raid
        group_mib = volumes_mib(group.volumes) + OVERHEAD if group.key else system_mib
        need = member_mib(disk, group_mib)
        # A USB key with a system image keeps single volumes, and has its own list of them.
        keeps = "+".join(group.kept) if group.key and node.release.family is Family.EL else ""
        for drive in disk.members or (disk,):
            drive_selector = _selector(disk, drive)
            group_columns = (group.name, level, disk.erase.value, need, keeps, disk.count or 1)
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
    """Return the least that ``volumes`` take from their volume group, in MiB."""
    return sum(whole_extents(size_mib(volume)) or LEAST_REST for volume in volumes.values())


def member_mib(disk: Disk, mib: int) -> int:
    """Return how large each disk must be, in MiB, to hold ``mib`` together."""
    if disk.raid is None:
        return mib
    # The capacity of RAID 10 can be 2.5 disks, so count in half disks, and round up.
    usable_halves = disk.usable(2)
    return -(-2 * mib // usable_halves) + RAID_OVERHEAD


def node_cards(node: ResolvedNode) -> tuple[str, ...]:
    """Return ``NAME=MAC`` of every card in use; an unknown MAC address is empty."""
    return tuple(f"{name}={node.macs.get(name, '')}" for name in node.used_cards)


def size_mib(volume: Volume) -> int:
    """Return the size of a volume in whole MiB; 0 for one that takes the remaining space."""
    return 0 if volume.size == "rest" else -(-volume.size // MIB)


def whole_extents(mib: int) -> int:
    """Return the MiB that a volume of ``mib`` takes from its volume group."""
    return -(-mib // _EXTENT_MIB) * _EXTENT_MIB
