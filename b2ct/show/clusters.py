"""Build the tables that describe a site's HA pair, SAN and fencing."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from b2ct.derived.pair import HaPair, resolve_ha_pair
from b2ct.model import BMC_AGENTS, ResolvedNode, San, SanDriver, SanTransport, Site, format_size
from b2ct.model.clusters.cluster import SBD_AGENT
from b2ct.shared.rules.fencing import ResolvedFenceDevice

_Row = tuple[str, ...]
_SETTINGS_HEADER = ("setting", "value")
_TRANSPORTS = {
    SanTransport.FC: "Fibre Channel",
    SanTransport.ISCSI: "iSCSI",
    SanTransport.ATTACHED: "attached disks",
}


@dataclass(frozen=True)
class Table:
    """A table with its title (``heading``) and its column names (``head``)."""

    heading: str
    head: _Row
    rows: tuple[_Row, ...]


def cluster_tables(site: Site) -> tuple[Table, ...]:
    """Return the HA, storage and fencing tables, omitting those that would be empty."""
    ha_pair = resolve_ha_pair(site)
    fence_rows = [row for node in site.resolved.values() for row in _fence_rows(node)]
    tables = (
        Table("HA pair", _SETTINGS_HEADER, tuple(_ha_rows(ha_pair)) if ha_pair else ()),
        Table("SAN" if site.san else "Cluster", _SETTINGS_HEADER, tuple(_storage_rows(site))),
        Table("Fencing", ("node", "level", "agent", "BMC or device", "user"), tuple(fence_rows)),
    )
    return tuple(table for table in tables if table.rows)


def _ha_rows(ha_pair: HaPair) -> Iterator[_Row]:
    """Yield the (setting, value) rows that describe the HA pair."""
    section = ha_pair.section
    (preferred, other) = ha_pair.nodes
    yield "Engine", ha_pair.engine.value.capitalize()
    yield "Nodes", f"{preferred.name} (preferred), {other.name}"
    yield "Virtual IP", str(ha_pair.address.ip)
    yield "Links", f"{', '.join(ha_pair.links)}; DRBD replicates over {ha_pair.links[0]}"
    yield "Dead after", f"{section.deadtime} s"
    yield "Services", ", ".join((*section.services, *section.units)) or "none"
    for name, volume in section.volumes.items():
        size = preferred.volumes[name].size
        size_text = "the rest" if size == "rest" else format_size(size)
        yield f"DRBD volume {name}", f"{size_text} at {volume.mount}"


def _storage_rows(site: Site) -> Iterator[_Row]:
    """Yield the (setting, value) rows that describe the SAN, the cluster and its SBD disks."""
    if site.san is not None:
        yield from _san_rows(site.san)
    if site.cluster_nodes:
        yield "Members", ", ".join(site.cluster_nodes)
    if site.cluster is not None:
        yield "Cluster", f"{site.cluster.name}, linked over {', '.join(site.cluster_links)}"
    if site.cluster_arbitrator:
        yield "Arbitrator", site.cluster_arbitrator
    for name, disk in site.sbd.disks.items() if site.sbd else ():
        yield f"SBD disk {name}", f"{disk.wwid}, {_format_path_count(disk.paths)}"


def _san_rows(san: San) -> Iterator[_Row]:
    yield "Transport", _TRANSPORTS[san.transport]
    if san.iscsi is not None:
        yield "Portals", ", ".join(san.iscsi.portals)
        yield "Targets", ", ".join(san.iscsi.targets)
        yield "Initiator", san.iscsi.initiator or "generated at installation"
        yield "CHAP user", san.iscsi.chap_user or "none"
    for name, lun in san.luns.items():
        yield f"LUN {name}", f"{lun.wwid}, {_format_path_count(lun.paths)}"
    yield "Volume group", san.volume_group
    is_gfs2 = san.driver is SanDriver.GFS2
    yield "Driver", f"GFS2 at {san.filesystem.mount}" if is_gfs2 else "LVM, a volume for each disk"


def _format_path_count(count: int) -> str:
    return "1 path" if count == 1 else f"{count} paths"


def _fence_rows(node: ResolvedNode) -> Iterator[_Row]:
    """Yield a (node, level, agent, target, user) row for each of a node's fence devices.

    A BMC that serves only `b2ct install` gets a row too, unless it has no user and the node has
    other rows. Only a few options are shown, because the others can be secrets, such as an SNMP
    community.
    """
    for device in node.fence:
        user = device.options.get("username") or device.options.get("login") or "-"
        yield node.name, str(device.level), device.agent, _fence_target(device, node.name), user
    if node.board is not None and node.board.url and not node.board.fences:
        if node.fence and not node.board.user:
            return
        yield node.name, "-", "none; for b2ct install", node.board.url, node.board.user or "-"


def _fence_target(device: ResolvedFenceDevice, node_name: str) -> str:
    """Describe a fence device by its address, port and plug, without any credentials.

    The plug defaults to the node's name, except for a BMC, which has no plugs.
    """
    if device.agent == SBD_AGENT:
        return "the SBD disks"
    address = device.options.get("ip") or device.options.get("ipaddr", "")
    port = device.options.get("ipport")
    outlet = device.plug or ("" if device.agent in BMC_AGENTS else node_name)
    parts = (address.rpartition("@")[2], port and f"port {port}", outlet and f"plug {outlet}")
    return ", ".join(filter(None, parts))
