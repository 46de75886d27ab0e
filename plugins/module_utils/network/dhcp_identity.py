"""Keep what a running host tells its DHCP server, so that it keeps its lease.

Files of earlier releases of b2ct set neither a MAC address nor a client ID. The DHCP server may
know the host by what systemd-networkd or NetworkManager chose instead.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from .files import Device, ini_entries, parse_devices

_IDENTITY_KEYS = ("MACAddress", "ClientIdentifier", "cloned-mac-address", "dhcp-client-id")
_DHCP = {("Network", "DHCP", "ipv4"), ("ipv4", "method", "auto")}
_SLAAC = {("Network", "IPv6AcceptRA", "yes"), ("ipv6", "method", "auto")}


def with_present_identity(
    backend: str,
    requested: Mapping[str, str],
    running: Mapping[str, Device],
    nics_by_mac: Mapping[str, str],
) -> dict[str, str]:
    """Return the requested files without the settings that would change a lease's identity.

    That concerns each device that has a dynamic address now and afterwards, and those below it.
    """
    wanted = parse_devices(backend, requested, nics_by_mac)
    leased = {name for name in wanted.keys() & running.keys() if _is_dynamic(running[name])}
    kept = _with_lower_devices({name for name in leased if _is_dynamic(wanted[name])}, wanted)
    files = dict(requested)
    for path, text in requested.items():
        for name in (
            kept & running.keys() & parse_devices(backend, {path: text}, nics_by_mac).keys()
        ):
            present = running[name].creation_settings + running[name].text
            present_keys = {key for _section, key, _value in ini_entries(present)}
            for key in set(_IDENTITY_KEYS) - present_keys:
                files[path] = re.sub(rf"(?m)^{key}=.*\n", "", files[path])
    return files


def _is_dynamic(device: Device) -> bool:
    """Return whether a device uses DHCP, or has its only address from router advertisements."""
    entries = set(ini_entries(device.text))
    return bool(entries & _DHCP or (entries & _SLAAC and not device.addresses))


def _with_lower_devices(names: set[str], devices: Mapping[str, Device]) -> set[str]:
    """Return the devices together with their ports and parents, down to the NICs."""
    lower = {name for name, device in devices.items() if device.controller in names}
    lower |= {devices[name].parent for name in names} & devices.keys()
    return names if lower <= names else _with_lower_devices(names | lower, devices)
