"""Rules that ensure that fencing switches off all of a node's outlets, and no other node's."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from .fencing import BMC_AGENTS, ResolvedFenceDevice
from .finding import Finding, Severity
from .forms import normalize_address

#: The fence devices by node. The path of a finding begins with a node and a position.
DevicesByNode = Mapping[str, Sequence[ResolvedFenceDevice]]
#: Agents that ignore ``plug``, because the address alone names the server (fence-agents 4.12).
_AGENTS_WITHOUT_PLUG: Final = (BMC_AGENTS - {"fence_drac5"}) | {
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
    """An outlet or BMC that a fence device switches. ``name`` is empty for a BMC."""

    address: str
    port: str
    name: str

    def __str__(self) -> str:
        return f"outlet {self.name} of {self.address}" if self.name else self.address


@dataclass(frozen=True)
class _OutletUse:
    """A node's use of an outlet. ``parts`` are the options that select a part of the device."""

    node: str
    device: ResolvedFenceDevice
    parts: dict[str, str]

    def collides_with(self, other: _OutletUse) -> bool:
        """Return whether two uses of one outlet would switch off different nodes together.

        ``parts`` are the options that select a part of the device, such as a chained PDU. An option
        that only one use sets counts as equal, because its value may be the other's default.
        """
        same_part = all(other.parts.get(name, part) == part for name, part in self.parts.items())
        return same_part and self.node != other.node


def shared_outlets(
    devices: DevicesByNode, domain: str = "", bmc_hint_end: str = ""
) -> Iterator[Finding]:
    """Find the BMCs, and the outlets of a PDU, chassis or hypervisor, that two nodes share."""
    uses: dict[_Outlet, list[_OutletUse]] = defaultdict(list)
    for name, position, device in _each_device(devices):
        for outlet, use in _switched_outlets(name, device, domain):
            conflicting_use = next(filter(use.collides_with, uses[outlet]), None)
            uses[outlet].append(use)
            if conflicting_use is None:
                continue
            # Earlier releases refused only an identical BMC, and sites that they accepted must
            # stay manageable.
            is_same_bmc = _same_bmc(conflicting_use.device, device)
            yield Finding(
                (name, position, "options"),
                f"{outlet} would switch off {conflicting_use.node} as well as {name}",
                "give each node its own outlet in the option plug"
                if outlet.name
                else f"write each node's own BMC{bmc_hint_end}",
                Severity.PROBLEM if is_same_bmc else Severity.FAULT,
                conflicting_use.node,
            )


def repeated_outlets(devices: DevicesByNode, domain: str = "") -> Iterator[Finding]:
    """Find the outlets that a fencing level repeats, which would leave a power supply on.

    Devices without an address are skipped. Their outlets have the agent's name as the address.
    """
    earlier_outlets: dict[str, list[object]] = defaultdict(list)
    for name, position, device in _each_device(devices):
        for outlet, use in _switched_outlets(name, device, domain):
            outlet_key = (device.level, outlet, use.parts)
            if outlet_key in earlier_outlets[name] and outlet.address != device.agent:
                yield Finding(
                    (name, position, "options"),
                    f"{outlet} is named twice, so another power supply of {name} would stay on",
                    "write the outlet of each power supply once",
                    Severity.FAULT,
                )
            earlier_outlets[name].append(outlet_key)


def split_plugs(devices: DevicesByNode) -> Iterator[Finding]:
    """Find each ``plug`` that has a character at which Pacemaker would split it."""
    for name, position, device in _each_device(devices):
        if separator := _HOST_MAP_SEPARATOR.search(device.plug or ""):
            yield Finding(
                (name, position, "options"),
                f"Pacemaker would split the plug {device.plug!r} at {separator[0]!r}, so"
                f" {name} could stay on",
                "write its number or UUID; several outlets as '1,2'; and a chained PDU in the"
                " option switch",
                Severity.FAULT,
            )


def _each_device(devices: DevicesByNode) -> Iterator[tuple[str, int, ResolvedFenceDevice]]:
    """Yield each fence device with its node and its position."""
    for name, node_devices in devices.items():
        for position, device in enumerate(node_devices):
            yield name, position, device


def _switched_outlets(
    node: str, device: ResolvedFenceDevice, domain: str
) -> list[tuple[_Outlet, _OutletUse]]:
    """Return (outlet, the node's use of it) for each outlet that a fence device switches.

    A BMC counts as one outlet without a name. For other devices, ``plug`` lists the outlets, and
    defaults to the node's name. Addresses, ports and names are normalized so that two spellings of
    one outlet compare equal.
    """
    options = device.options
    address = next((options[name] for name in _ADDRESS_OPTIONS if name in options), "")
    plug = device.plug or options.get("uuid")
    if device.agent in _AGENTS_WITHOUT_PLUG or (device.agent in BMC_AGENTS and not plug):
        if options.get("port_as_ip", "").lower() in {"1", "yes", "on", "true"}:
            address = plug or node
        plug_names = [""] if address else []
    else:
        plug_names = (plug or node).split(options.get("plug_separator") or ",")
        plug_names = [name for name in plug_names if name.strip()]
    address = address.rpartition("@")[2]  # messages must not show a login
    address = normalize_address(address.strip("[]").rstrip("./"))
    if domain and re.fullmatch(r"[\w-]+", address):
        address += f".{domain.lower()}"
    port = options.get("ipport", "")
    if port in _STANDARD_PORTS:
        port = ""
    outlet_uses = []
    for name in plug_names:
        parts = {option: options[option] for option in _PART_OPTIONS if option in options}
        outlet_name = name
        if device.agent.startswith("fence_apc") and ":" in name:
            parts["switch"], _, outlet_name = name.partition(":")
        outlet = _Outlet(address or device.agent, port, _normalize_name(outlet_name))
        normalized_parts = {option: _normalize_name(part) for option, part in parts.items()}
        outlet_uses.append((outlet, _OutletUse(node, device, normalized_parts)))
    return outlet_uses


def _normalize_name(name: str) -> str:
    """Return a name in lower case, without surrounding spaces or a number's leading zeros."""
    return re.sub(r"^0+(?=\d+$)", "", name.strip().lower())


def _same_bmc(first: ResolvedFenceDevice, second: ResolvedFenceDevice) -> bool:
    """Return whether two fence devices are BMCs with the same ``ip``, ``ipport`` and plug."""
    endpoints = {
        (normalize_address(device.options.get("ip", "")), device.options.get("ipport"), device.plug)
        for device in (first, second)
    }
    return {first.agent, second.agent} <= BMC_AGENTS and len(endpoints) == 1
