"""Parts of the texts for every installer: fragments, files of the new system, disk selectors."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Erase, ResolvedNode, Volume
from b2ct.model.interfaces import Interface
from b2ct.model.resolved import vlan_name

MIB = 1 << 20
#: The smallest size of a volume that takes the remaining space, and the space that LVM and the
#: partition table need, in MiB.
LEAST_REST = 1024
OVERHEAD = 64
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
    kinds = {"by_id": disk.by_id, "by_path": disk.by_path, "serial": disk.serial}
    if disk.consent_to_unstable_name:
        kinds["device"] = disk.device
    kind, value = next(((kind, value) for kind, value in kinds.items() if value), ("rule", ""))
    rule = disk.rule
    return Selector(
        kind=kind,
        value=value or "",
        disk_type=rule.type.value if rule else "any",
        min_size=(rule.min_size if rule else None) or 0,
        max_size=(rule.max_size if rule else None) or 0,
        erase=disk.erase,
    )


def node_cards(node: ResolvedNode) -> tuple[str, ...]:
    """Return ``NAME=MAC`` of every card in use; an unknown MAC address is empty."""
    return tuple(f"{name}={node.macs.get(name, '')}" for name in node.used_cards)


def size_mib(volume: Volume) -> int:
    """Return the size of a volume in whole MiB; 0 for one that takes the remaining space."""
    return 0 if volume.size == "rest" else -(-volume.size // MIB)


def whole_extents(mib: int) -> int:
    """Return the MiB that a volume of ``mib`` takes from its volume group."""
    return -(-mib // _EXTENT_MIB) * _EXTENT_MIB
