"""Decides which cluster links a change of network files interrupts. All functions are pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any

from ..cluster_links import Link
from .files import (
    Device,
    ini_entries,
    plan_activation,
)

#: NetworkManager and systemd-networkd apply these settings while the device stays up. The MTU is
#: not among them: many drivers reset the NIC to change it.
_LIVE_SECTIONS = frozenset({"ipv4", "ipv6", "Route", "DHCPv4", "IPv6AcceptRA", "Match"})
_LIVE_KEYS = frozenset(
    {
        *("Address", "Gateway", "DHCP", "IPv6AcceptRA", "LinkLocalAddressing"),
        *("VLAN", "KeepMaster", "RequiredForOnline", "KeepConfiguration", "IgnoreCarrierLoss"),
    }
)


def interrupted_devices(before: Mapping[str, Device], after: Mapping[str, Device]) -> set[str]:
    """Return the devices that may stop passing packets while network files are changed.

    These are the deleted and released devices. Of those that are brought up again, they are the new
    ones, bond ports, and those with a changed setting that cannot be applied live.
    """
    change = plan_activation(before, after)
    names = {*change.delete, *change.released}
    for name in dict(change.links):
        old = before.get(name)
        new = after[name]
        is_bond_port = new.controller in after and after[new.controller].kind == "bond"
        if old is None or is_bond_port or _link_settings(old) != _link_settings(new):
            names.add(name)
            # A new port can change the MAC address of its bond or bridge, or attract its traffic.
            if new.controller:
                names.add(new.controller)
    return names


def _link_settings(device: Device) -> list[tuple[str, str, str]]:
    """Return the device's settings that cannot be changed without interrupting the link."""
    return [
        (section, key, value)
        for section, key, value in ini_entries(device.text)
        if section not in _LIVE_SECTIONS and key not in _LIVE_KEYS
    ]


def with_upper_devices(names: Iterable[str], links: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the devices together with all bonds, VLANs and bridges on top of them.

    :param links: the output of ``ip -json link show``.
    """
    affected = set(names)
    while True:
        upper = {link["ifname"] for link in links if link.get("link") in affected}
        ports = [link for link in links if link.get("ifname") in affected and "master" in link]
        upper.update(port["master"] for port in ports)
        if upper <= affected:
            return affected
        affected |= upper


def is_cut(
    link: Link, interrupted: set[str], before: Mapping[str, Device], after: Mapping[str, Device]
) -> bool:
    """Return whether a cluster link loses its device, its address or its route to the peer.

    A link with an unknown device counts as cut by any interrupted device, lost address or lost
    route.
    """
    lost_addresses = _addresses(before) - _addresses(after)
    if not link.device:
        return bool(interrupted or lost_addresses or _routes(before) - _routes(after))
    if link.device in interrupted:
        return True
    if link.local not in _addresses(before):
        # A DHCP lease is given up when its device is configured again.
        return before.get(link.device) != after.get(link.device)
    is_rerouted = _next_hops(before, link.remote) != _next_hops(after, link.remote)
    return is_rerouted or link.local in lost_addresses


def _addresses(devices: Mapping[str, Device]) -> set[str]:
    return {address.split("/")[0] for device in devices.values() for address in device.addresses}


def _routes(devices: Mapping[str, Device]) -> set[tuple[str, str, str]]:
    """Return (destination, gateway, device) of all routes, including connected subnets."""
    routes: set[tuple[str, str, str]] = set()
    for name, device in devices.items():
        routes.update(
            (str(ip_interface(address).network), "", name) for address in device.addresses
        )
        routes.update((destination, gateway, name) for destination, gateway in device.routes)
    return routes


def _next_hops(devices: Mapping[str, Device], remote: str) -> set[tuple[str, str]]:
    """Return (gateway, device) of the longest-prefix routes to the remote address."""
    by_prefix: dict[int, set[tuple[str, str]]] = {}
    for destination, gateway, name in _routes(devices):
        network = ip_network(destination, strict=False)
        if ip_address(remote) in network:
            by_prefix.setdefault(network.prefixlen, set()).add((gateway, name))
    return by_prefix[max(by_prefix)] if by_prefix else set()
