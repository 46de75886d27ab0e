"""Derive a new node's fence devices and BMC settings from the node that it copies."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.discover.bmc import addresses_in
from b2ct.discover.listed import MismatchError
from b2ct.discover.profiles import SiteNode
from b2ct.discover.record import ServerRecord
from b2ct.errors import Note
from b2ct.model import BMC_AGENTS, FenceDevice, Node, ResolvedNode, Role, Site, merged_hardware
from b2ct.model.clusters.cluster import SBD_AGENT
from b2ct.shared.rules.fencing import NODE_PLACEHOLDER, PLUG_OPTIONS
from b2ct.shared.rules.forms import normalize_address

#: The fence agent options that select one server behind a shared device, such as a PDU.
_OUTLET_OPTIONS: Final = frozenset({*PLUG_OPTIONS, "target", "uuid"})
#: A host name must have a dot or a digit, unlike "none" or "DHCP" in a server list.
_HOST_NAME: Final = re.compile(r"(?=.*[.\d])[a-z](?:[a-z0-9.-]*[a-z0-9])?")


def bmc_host(text: str) -> str:
    """Extract the IP address or host name from a BMC cell or record; empty if there is none."""
    text = text.strip()
    with contextlib.suppress(ValueError):
        address = ip_address(text.partition("/")[0])
        # A BMC without an address reports the unspecified address, 0.0.0.0 or ::.
        return "" if address.is_unspecified else str(address)
    try:
        host = urlsplit(text if "//" in text else f"//{text}").hostname or ""
    except ValueError:
        return ""
    return host if _HOST_NAME.fullmatch(host) else str(next(addresses_in(host), ""))


def fence_bmc_hosts(node: ResolvedNode) -> list[str]:
    """Return the addresses or names of the BMCs among a node's fence devices."""
    bmcs = [device for device in node.fence if device.agent in BMC_AGENTS]
    return [normalize_address(device.options["ip"]) for device in bmcs if "ip" in device.options]


def has_other_bmc(node: ResolvedNode, server: ServerRecord) -> bool:
    """Return whether fencing the node would power off a server other than this one.

    This is known only if both the node's fence devices and the server's BMC have IP addresses.
    """
    fence_ips = _fence_bmc_ips(node)
    bmc = bmc_host(server.board)
    return bool(fence_ips) and any(addresses_in(bmc)) and bmc not in fence_ips


def _fence_bmc_ips(node: ResolvedNode) -> list[str]:
    """Return the IP addresses, but not the host names, of the BMCs that fence a node."""
    return [str(address) for host in fence_bmc_hosts(node) for address in addresses_in(host)]


def vacant_by_bmc(
    site: Site, servers: Sequence[ServerRecord], assigned_names: Mapping[int, str]
) -> dict[int, str]:
    """Match unnamed servers with the nodes in site.yml whose fence device is their BMC.

    Return the node names by server number. Only vacant nodes count: those without MAC addresses or
    a serial number, and not yet claimed by ``--node`` or the server list.
    """
    claimed_names = {*assigned_names.values(), *(server.node for server in servers)}
    node_by_bmc: dict[str, str] = {}
    for name, node in site.resolved.items():
        if not node.macs and not node.serial and name not in claimed_names:
            node_by_bmc |= dict.fromkeys(fence_bmc_hosts(node), name)
    matches = {}
    for server in servers:
        bmc = bmc_host(server.board)
        if not server.node and server.number not in assigned_names and bmc in node_by_bmc:
            matches[server.number] = node_by_bmc[bmc]
    return matches


def fencing_entries(
    site: Site, record: ServerRecord, copied: SiteNode, name: str, roles: tuple[Role, ...]
) -> dict[str, Any]:
    """Return a new node's ``fence`` and BMC (``board``) entries, adapted from the copied node.

    ``fence`` is omitted if the node inherits the same devices from its ``hardware`` entry. A
    cluster member that would have no fence device is an error.
    """
    bmc = bmc_host(record.board)
    copied_name = copied.name
    copied_node = site.nodes[copied_name]
    devices = _fence_devices(site, merged_hardware(site, copied_node).fence, copied_name, name, bmc)
    inherited = site.hardware[copied.hardware].fence if copied.hardware else ()
    if inherited and not copied_node.fence and copied.hardware != copied_node.hardware:
        devices = _fence_devices(site, inherited, copied_name, name, bmc)
    if not devices and not inherited and _must_be_fenced(site, roles):
        raise _no_fencing_error(site, record, copied_name, name)
    entries: dict[str, Any] = {}
    if devices and devices != inherited:
        entries["fence"] = [device.model_dump(exclude_defaults=True) for device in devices]
    if bmc_entry := _bmc_settings(copied_node, bmc):
        entries["board"] = bmc_entry
    return entries


def _no_fencing_error(
    site: Site, record: ServerRecord, copied_name: str, name: str
) -> MismatchError:
    """Return the error for a new cluster member that would have no fence device."""
    if fence_bmc_hosts(site.resolved[copied_name]) and not bmc_host(record.board):
        return MismatchError(
            f"{name} needs fencing for the SAN, but the address of its BMC is not known",
            f"add --board {record.number}=ADDRESS, or a list with a column BMC",
        )
    return MismatchError(
        f"{name} needs fencing for the SAN, but {copied_name} has none that fits another server",
        f"copy another node with --like, or add {name} to site.yml with fence:, without macs:",
    )


def _must_be_fenced(site: Site, roles: tuple[Role, ...]) -> bool:
    """Return whether a new node with these roles joins the cluster, and so needs fencing.

    A new hypervisor joins automatically, unless ``cluster.nodes`` lists the members.
    """
    has_named_members = site.cluster is not None and bool(site.cluster.nodes)
    return Role.HYPERVISOR in roles and bool(site.cluster_nodes) and not has_named_members


def _fence_devices(
    site: Site, devices: Sequence[FenceDevice], copied_node: str, node_name: str, bmc: str
) -> tuple[FenceDevice, ...]:
    """Return the copied node's fence devices, adapted for the new node ``node_name``.

    A fencing level is dropped if one of its devices cannot be adapted. ``bmc`` is the address or
    name of the new server's BMC; empty if unknown.
    """
    levels: list[list[FenceDevice | None]] = []
    for device in devices:
        if not device.with_previous:
            levels.append([])
        levels[-1].append(_adapt_device(device, site, copied_node, node_name, bmc))
    complete_levels = [level for level in levels if all(level)]
    return tuple(device for level in complete_levels for device in level if device)


def _adapt_device(
    device: FenceDevice, site: Site, copied_node: str, node_name: str, bmc: str
) -> FenceDevice | None:
    """Return the copied node's fence device, adapted to the new node.

    The node's name is replaced in all options, and a BMC gets the address ``bmc``. Return None if
    the outlet or address stays the same, because the device might then power off another server.
    """
    if device.agent == SBD_AGENT or _works_for_any_node(device, site):
        return device
    options = {
        key: _replace_node_name(value, copied_node, node_name)
        for key, value in device.options.items()
    }
    outlets = _OUTLET_OPTIONS & options.keys()
    if any(options[key] == device.options[key] for key in outlets):
        return None
    if device.agent in BMC_AGENTS and bmc and not outlets:
        options["ip"] = bmc
    elif not outlets and options.get("ip") == device.options.get("ip"):
        return None
    return device.model_copy(update={"options": options})


def _works_for_any_node(device: FenceDevice, site: Site) -> bool:
    """Return whether a fence device finds its server by node name, and so suits any node.

    It does if its address or outlet has the node placeholder. It also does if several nodes already
    use it unchanged, provided that it is no BMC and names no outlet.
    """
    target_options = [device.options.get(key, "") for key in ("ip", "ipaddr", *_OUTLET_OPTIONS)]
    if any(NODE_PLACEHOLDER in str(value) for value in target_options):
        return True
    if device.agent in BMC_AGENTS or _OUTLET_OPTIONS & device.options.keys():
        return False
    nodes_with_device = [
        node for node in site.nodes.values() if device in merged_hardware(site, node).fence
    ]
    return len(nodes_with_device) > 1


def _replace_node_name(value: Any, copied_node: str, node_name: str) -> Any:  # noqa: ANN401 - an option's value
    """Replace the copied node's name in an option value: ``bmc-node2`` becomes ``bmc-node3``."""
    if not isinstance(value, str):
        return value
    return re.sub(rf"(?<![A-Za-z0-9]){re.escape(copied_node)}(?![A-Za-z0-9])", node_name, value)


def _bmc_settings(copied_node: Node, bmc: str) -> dict[str, Any]:
    """Return the copied node's BMC settings (``board``), adapted to a server's BMC ``bmc``.

    The certificate fingerprint is dropped, because it belongs to the other BMC. The result is empty
    if the settings need the new BMC's address, and that is unknown.
    """
    if copied_node.board is None:
        return {}
    settings = copied_node.board.model_dump(exclude_none=True, exclude={"fingerprint"})
    if copied_node.board.url and NODE_PLACEHOLDER not in copied_node.board.url:
        if not bmc:
            return {}
        settings["url"] = f"https://[{bmc}]" if ":" in bmc else f"https://{bmc}"
    return settings


def fencing_notes(
    old_site: Site, new_site: Site, servers: Mapping[str, ServerRecord], file: str
) -> Iterator[Note]:
    """Yield notes on the fencing and cluster membership that the admin must still set up."""
    common_agents = _common_agents(old_site)
    members = set(new_site.cluster_nodes)
    for node_name, server in servers.items():
        node = new_site.resolved[node_name]
        bmc = bmc_host(server.board)
        fence_ips = _fence_bmc_ips(node)
        if has_other_bmc(node, server):
            message = f"{node_name} is fenced at {fence_ips[0]}, but its server's BMC is {bmc}"
            yield Note(file, 0, message, "correct its fence:, or it switches off another server")
        elif fence_ips and not bmc and not server.node:
            message = f"{node_name} is fenced at {fence_ips[0]}, but its server's BMC is not known"
            hint = f"make sure that it is the same, or give --board {server.number}=ADDRESS"
            yield Note(file, 0, message, hint)
        if node_name not in old_site.nodes:
            own_agents = {device.agent for device in node.fence}
            for agent in sorted(common_agents.get(node.roles, set()) - own_agents):
                message = f"{node_name} has no {agent}, unlike the other nodes of its roles"
                yield Note(file, 0, message, "add that device with its own outlet to its fence:")
        is_new_hypervisor = node_name not in old_site.nodes and Role.HYPERVISOR in node.roles
        if is_new_hypervisor and members and node_name not in members:
            message = f"{node_name} is not a member of the cluster"
            yield Note(file, 0, message, "to give it the SAN, add it to cluster.nodes")


def _common_agents(site: Site) -> dict[tuple[Role, ...], set[str]]:
    """Return the fence agents that all nodes with the same roles have, by those roles."""
    common: dict[tuple[Role, ...], set[str]] = {}
    for node in site.resolved.values():
        agents = {device.agent for device in node.fence}
        common[node.roles] = common.get(node.roles, agents) & agents
    return common
