"""The fence devices and the BMC of a new node: those of the copied node, at its own address."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_address
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.check.nodes.fencing import normalize_address
from b2ct.discover.bmc import addresses_in
from b2ct.discover.record import ServerRecord
from b2ct.errors import Note
from b2ct.model import BOARD_AGENTS, FenceDevice, Node, ResolvedNode, Role, Site, merged_hardware
from b2ct.model.clusters.cluster import SBD_AGENT
from b2ct.model.nodes.fencing import NODE_PLACEHOLDER, PLUG_OPTIONS

#: Options that choose one server behind a device that several share.
_OUTLET_OPTIONS: Final = frozenset({*PLUG_OPTIONS, "target", "uuid"})
#: It has a dot or a digit, unlike the "none" or "DHCP" of a list.
_HOST_NAME: Final = re.compile(r"(?=.*[.\d])[a-z](?:[a-z0-9.-]*[a-z0-9])?")


def bmc_host(text: str) -> str:
    """Return the address or name in what a list or record says of a BMC; empty without one."""
    text = text.strip()
    with contextlib.suppress(ValueError):
        address = ip_address(text.partition("/")[0])
        # A BMC that has no address reports this one.
        return "" if address.is_unspecified else str(address)
    try:
        host = urlsplit(text if "//" in text else f"//{text}").hostname or ""
    except ValueError:
        return ""
    return host if _HOST_NAME.fullmatch(host) else str(next(addresses_in(host), ""))


def fenced_at(node: ResolvedNode) -> list[str]:
    """Return the addresses or names of the BMCs among a node's fence devices."""
    bmcs = [device for device in node.fence if device.agent in BOARD_AGENTS]
    return [normalize_address(device.options["ip"]) for device in bmcs if "ip" in device.options]


def has_other_bmc(node: ResolvedNode, server: ServerRecord) -> bool:
    """Return whether the addresses show that fencing the node would switch off another server."""
    known = _bmc_addresses(node)
    bmc = bmc_host(server.board)
    return bool(known) and any(addresses_in(bmc)) and bmc not in known


def _bmc_addresses(node: ResolvedNode) -> list[str]:
    return [str(address) for host in fenced_at(node) for address in addresses_in(host)]


def must_be_fenced(site: Site, roles: tuple[Role, ...]) -> bool:
    """Return whether a new node becomes a member of the cluster or the SAN."""
    has_named_members = site.cluster is not None and bool(site.cluster.nodes)
    return Role.HYPERVISOR in roles and bool(site.cluster_nodes) and not has_named_members


def fence_devices(site: Site, like: str, name: str, bmc: str) -> tuple[FenceDevice, ...]:
    """Return the copied node's fencing levels, without those that are not known for the new one.

    :param bmc: address or name of the new server's BMC; empty if it is not known.
    """
    levels: list[list[FenceDevice | None]] = []
    for device in merged_hardware(site, site.nodes[like]).fence:
        if not device.with_previous:
            levels.append([])
        levels[-1].append(_adapted(device, site, like, name, bmc))
    complete_levels = [level for level in levels if all(level)]
    return tuple(device for level in complete_levels for device in level if device)


def _adapted(device: FenceDevice, site: Site, like: str, name: str, bmc: str) -> FenceDevice | None:
    """Return the device for the new node; None if it might switch off another server."""
    if device.agent == SBD_AGENT or _is_shared(device, site):
        return device
    options = {key: _renamed(value, like, name) for key, value in device.options.items()}
    outlets = _OUTLET_OPTIONS & options.keys()
    if any(options[key] == device.options[key] for key in outlets):
        return None
    if device.agent in BOARD_AGENTS and bmc and not outlets:
        options["ip"] = bmc
    elif not outlets and options.get("ip") == device.options.get("ip"):
        return None
    return device.model_copy(update={"options": options})


def _is_shared(device: FenceDevice, site: Site) -> bool:
    """Return whether a device finds its server by the node's name, so that any node can have it."""
    naming = [device.options.get(key, "") for key in ("ip", "ipaddr", *_OUTLET_OPTIONS)]
    if any(NODE_PLACEHOLDER in str(value) for value in naming):
        return True
    if device.agent in BOARD_AGENTS or _OUTLET_OPTIONS & device.options.keys():
        return False
    nodes_with_device = [
        node for node in site.nodes.values() if device in merged_hardware(site, node).fence
    ]
    return len(nodes_with_device) > 1


def _renamed(value: Any, like: str, name: str) -> Any:  # noqa: ANN401 - an option's value
    """Return ``bmc-node3`` for ``bmc-node2``."""
    if not isinstance(value, str):
        return value
    return re.sub(rf"(?<![A-Za-z0-9]){re.escape(like)}(?![A-Za-z0-9])", name, value)


def board_settings(like: Node, bmc: str) -> dict[str, Any]:
    """Return a node's own ``board`` for another server: the fingerprint is not that one's."""
    if like.board is None:
        return {}
    settings = like.board.model_dump(exclude_none=True, exclude={"fingerprint"})
    if like.board.url and NODE_PLACEHOLDER not in like.board.url:
        if not bmc:
            return {}
        settings["url"] = f"https://[{bmc}]" if ":" in bmc else f"https://{bmc}"
    return settings


def fencing_notes(
    before: Site, after: Site, servers: Mapping[str, ServerRecord], file: str
) -> Iterator[Note]:
    """Yield what the admin must still do about the fencing and the SAN of these nodes."""
    for name, server in servers.items():
        node = after.resolved[name]
        bmc = bmc_host(server.board)
        known = _bmc_addresses(node)
        if has_other_bmc(node, server):
            message = f"{name} is fenced at {known[0]}, but its server's BMC is {bmc}"
            yield Note(file, 0, message, "correct its fence:, or it switches off another server")
        elif known and not bmc and not server.node:
            message = f"{name} is fenced at {known[0]}, but its server's BMC is not known"
            hint = f"make sure that it is the same, or give --board {server.number}=ADDRESS"
            yield Note(file, 0, message, hint)
        if name not in before.nodes:
            for agent in _missing_agents(node, before):
                message = f"{name} has no {agent}, unlike the other nodes of its roles"
                yield Note(file, 0, message, "add that device with its own outlet to its fence:")
        is_new_hypervisor = name not in before.nodes and Role.HYPERVISOR in node.roles
        if is_new_hypervisor and after.cluster_nodes and name not in after.cluster_nodes:
            message = f"{name} is not a member of the cluster"
            yield Note(file, 0, message, "to give it the SAN, add it to cluster.nodes")


def _missing_agents(node: ResolvedNode, site: Site) -> list[str]:
    """Return the fence agents that a node lacks, and all of a site's nodes with its roles have."""
    peers = [peer for peer in site.resolved.values() if peer.roles == node.roles]
    agents = [{device.agent for device in peer.fence} for peer in peers]
    common = set.intersection(*agents) if agents else set()
    return sorted(common - {device.agent for device in node.fence})
