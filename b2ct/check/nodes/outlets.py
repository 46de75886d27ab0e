"""The rules that fencing switches off all outlets of one node, and none of another."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass
from typing import Final

from b2ct.check.nodes.fencing import fence_device_path, plain_address
from b2ct.check.report import Report
from b2ct.derived.pair import pair
from b2ct.model import BOARD_AGENTS, HaEngine
from b2ct.model.nodes.fencing import ResolvedDevice

#: Agents that ignore ``plug``, because the address alone names the server (fence-agents 4.12).
_WITHOUT_OUTLETS: Final = (BOARD_AGENTS - {"fence_drac5"}) | {
    *("fence_alom", "fence_amt", "fence_amt_ws", "fence_drac", "fence_ipmilanplus"),
    *("fence_ilo_mp", "fence_ilo_ssh", "fence_ilo3_ssh", "fence_ilo4_ssh", "fence_ilo5_ssh"),
    *("fence_rsa", "fence_rsb"),
}
_ADDRESS_OPTIONS: Final = ("ip", "ipaddr", "session_url", "auth_url", "multicast_address")
#: Ports of ssh, telnet, HTTP, SNMP, HTTPS and IPMI. Any other may be forwarded to another device.
_STANDARD_PORTS: Final = frozenset({"22", "23", "80", "161", "443", "623"})
#: Options that choose a part of a device: a chained PDU, a blade behind one BMC, a cloud region.
_PART_OPTIONS: Final = (
    *("switch", "target", "systems_uri", "managed", "suborg", "vmware_datacenter"),
    *("region", "region_name", "zone", "project", "project_name", "cloud", "namespace"),
)
#: Where Pacemaker splits pcmk_host_map (build_port_aliases). Not all versions take an escape.
_HOST_MAP_SEPARATOR: Final = re.compile(r"(?<!\\)[\s;:=]")


@dataclass(frozen=True)
class _Outlet:
    """What a fence device switches. ``name`` is empty for a BMC."""

    address: str
    port: str
    name: str

    def __str__(self) -> str:
        return f"outlet {self.name} of {self.address}" if self.name else self.address


@dataclass(frozen=True)
class _Use:
    node: str
    device: ResolvedDevice
    parts: dict[str, str]

    def collides_with(self, other: _Use) -> bool:
        """A part that only one of the two names may be the default of the other."""
        same_part = all(other.parts.get(name, part) == part for name, part in self.parts.items())
        return same_part and self.node != other.node


def outlets(report: Report) -> None:
    """No two nodes have the same BMC, or the same outlet of a PDU, chassis or hypervisor."""
    site = report.site
    uses: dict[_Outlet, list[_Use]] = defaultdict(list)
    for name, node in site.resolved.items():
        for position, device in enumerate(node.fence):
            for outlet, use in _outlets(name, device, site.site.domain):
                owner = next(filter(use.collides_with, uses[outlet]), None)
                uses[outlet].append(use)
                if owner is None:
                    continue
                # Earlier releases accepted all but this, and such a site must stay manageable.
                tell = report.problem if _same_bmc(owner.device, device) else report.fault
                tell(
                    (*fence_device_path(site, name, position), "options"),
                    f"{outlet} would switch off {owner.node} as well as {name}",
                    "give each node its own outlet in the option plug"
                    if outlet.name
                    else "write each node's own BMC, or {node} in its name",
                    depends_on=[("nodes", owner.node), ("hardware",)],
                )


def repeated_outlets(report: Report) -> None:
    """A fencing level names no outlet twice, which would leave a second power supply on."""
    site = report.site
    for name, node in site.resolved.items():
        seen = []
        for position, device in enumerate(node.fence):
            for outlet, use in _outlets(name, device, site.site.domain):
                switched = (device.level, outlet, use.parts)
                if switched in seen and outlet.address != device.agent:
                    report.fault(
                        (*fence_device_path(site, name, position), "options"),
                        f"{outlet} is named twice, so another power supply of {name} would stay on",
                        "write the outlet of each power supply once",
                    )
                seen.append(switched)


def pacemaker_plugs(report: Report) -> None:
    """Pacemaker passes the whole plug on to the agent."""
    site = report.site
    members = set(site.cluster_nodes if site.cluster else ())
    ha_pair = pair(site)
    if ha_pair and ha_pair.engine is HaEngine.PACEMAKER:
        members.update(site.ha_nodes)
    for name in sorted(members & site.resolved.keys()):
        for position, device in enumerate(site.resolved[name].fence):
            if separator := _HOST_MAP_SEPARATOR.search(device.plug or ""):
                report.fault(
                    (*fence_device_path(site, name, position), "options"),
                    f"Pacemaker would split the plug {device.plug!r} at {separator[0]!r}, so"
                    f" {name} could stay on",
                    "write its number or UUID; several outlets as '1,2'; and a chained PDU in the"
                    " option switch",
                )


def _outlets(node: str, device: ResolvedDevice, domain: str) -> list[tuple[_Outlet, _Use]]:
    options = device.options
    address = next((options[name] for name in _ADDRESS_OPTIONS if name in options), "")
    plug = device.plug or options.get("uuid")
    if device.agent in _WITHOUT_OUTLETS or (device.agent in BOARD_AGENTS and not plug):
        if options.get("port_as_ip", "").lower() in {"1", "yes", "on", "true"}:
            address = plug or node
        names = [""] if address else []
    else:
        names = (plug or node).split(options.get("plug_separator") or ",")
        names = [name for name in names if name.strip()]
    address = plain_address(address.strip("[]").rstrip("./"))
    if re.fullmatch(r"[\w-]+", address):
        address += f".{domain.lower()}"
    port = options.get("ipport", "")
    if port in _STANDARD_PORTS:
        port = ""
    found = []
    for name in names:
        parts = {option: options[option] for option in _PART_OPTIONS if option in options}
        number = name
        if device.agent.startswith("fence_apc") and ":" in name:
            parts["switch"], _, number = name.partition(":")
        outlet = _Outlet(address or device.agent, port, _plain(number))
        plain_parts = {option: _plain(part) for option, part in parts.items()}
        found.append((outlet, _Use(node, device, plain_parts)))
    return found


def _plain(name: str) -> str:
    return re.sub(r"^0+(?=\d+$)", "", name.strip().lower())


def _same_bmc(first: ResolvedDevice, second: ResolvedDevice) -> bool:
    spellings = {
        (plain_address(device.options.get("ip", "")), device.options.get("ipport"), device.plug)
        for device in (first, second)
    }
    return {first.agent, second.agent} <= BOARD_AGENTS and len(spellings) == 1
