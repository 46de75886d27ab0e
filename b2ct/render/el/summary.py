"""The comment at the top of a kickstart: what it installs where, and what it may erase."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator
from typing import Final

from b2ct.model import Disk, Drive, Erase, Link, Release, ResolvedNode, Site, Volume
from b2ct.render import kernel
from b2ct.render.parts import size_mib

_ERASE_DESCRIPTIONS: Final = {
    Erase.BLANK: "nothing but an interrupted installation of this site",
    Erase.OWN: "an earlier installation of this site",
    Erase.ANYTHING: "WHATEVER IS ON THE DISK",
}
_WIDTH: Final = 116
_INDENT: Final = 10


def node_summary(site: Site, node: ResolvedNode) -> tuple[str, ...]:
    """Return the header comment of a node's kickstart: its roles, disks, networks and kernel."""
    rows = [("Node", f"{node.fqdn}: {', '.join(role.value for role in node.roles)}")]
    for group in node.groups:
        assert group.disk is not None
        erase = group.disk.erase
        volumes = (_describe_volume(name, volume) for name, volume in group.volumes.items())
        rows += [
            ("Disk", _describe_disk(group.disk)),
            ("  Erases", f"{_ERASE_DESCRIPTIONS[erase]} (erase: {erase.value})"),
            ("  LVM", f"{group.name}: {', '.join(volumes)}"),
        ]
    rows += [("Network", _describe_link(node, link)) for link in node.links]
    if arguments := kernel.command_line(site, node):
        rows.append(("Kernel", " ".join(arguments)))
    return tuple(_wrap_rows(rows))


def site_summary(site: Site, release: Release) -> tuple[str, ...]:
    """Return the lines that say what the kickstart of all nodes of ``release`` may erase."""
    nodes = [node for node in site.resolved.values() if node.release == release]
    rows = []
    for erase, description in _ERASE_DESCRIPTIONS.items():
        names = [
            f"{node.name}/{group.key}" if group.key else node.name
            for node in nodes
            for group in node.groups
            if group.disk and group.disk.erase is erase
        ]
        if names:
            rows.append(("Erases", f"{description} (erase: {erase.value}) on {', '.join(names)}"))
    dialog_note = "get questions; data are erased only after a typed yes"
    rows.append(
        ("Others", f"servers not in site.yml {dialog_note if site.install.ask else 'stop'}")
    )
    rows.append(("Details", "b2ct kickstart SITE NODE begins with a node's disks and networks"))
    return tuple(_wrap_rows(rows))


def _wrap_rows(rows: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield each row as ``Title: text``, wrapped with a hanging indent."""
    for title, text in rows:
        yield from textwrap.wrap(
            text,
            _WIDTH,
            initial_indent=f"{title}:".ljust(_INDENT),
            subsequent_indent=" " * _INDENT,
            break_long_words=False,
            break_on_hyphens=False,
        )


def _describe_disk(disk: Disk) -> str:
    if disk.raid is None:
        return _describe_drive(disk)
    if disk.members:
        return f"RAID {disk.raid} of {' and '.join(map(_describe_drive, disk.members))}"
    return f"RAID {disk.raid} of {disk.count} disks of {_describe_drive(disk)}"


def _describe_drive(drive: Drive) -> str:
    """Describe how site.yml selects a drive: by rule, serial number, ID, path or device name."""
    if rule := drive.rule:
        limits = (("at least", rule.min_size), ("at most", rule.max_size))
        sizes = (f"{label} {size / 10**9:g} GB" for label, size in limits if size)
        return ", ".join((f"type {rule.type.value}", *sizes))
    if drive.serial:
        return f"serial number {drive.serial}"
    if drive.by_id:
        return f"/dev/disk/by-id/{drive.by_id}"
    return f"/dev/disk/by-path/{drive.by_path}" if drive.by_path else f"/dev/{drive.device}"


def _describe_volume(name: str, volume: Volume) -> str:
    mib = size_mib(volume)
    size = f"{mib / 1024:g} GiB" if mib else "the rest"
    mount_or_purpose = volume.mount or volume.purpose.value
    return f"{name} ({mount_or_purpose}, {size}{', kept' if volume.keep else ''})"


def _describe_link(node: ResolvedNode, link: Link) -> str:
    """Describe a node's link to a network in one line: addresses, device, bond, VLAN, bridge."""
    addresses = " and ".join(str(address) for address in (link.ipv4, link.ipv6) if address)
    text = f"{link.network_name}: {addresses or 'no address'} on {link.device}"
    if bond := node.bonds.get(link.device):
        text += f" ({bond.mode.value}: {', '.join(bond.members)})"
    if link.vlan:
        text += f", VLAN {link.vlan}"
    return f"{text}, bridge {link.bridge}" if link.bridge else text
