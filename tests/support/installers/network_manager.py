"""Check the connections that b2ct and Anaconda create against NetworkManager's libnm."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Mapping
from ipaddress import IPv4Interface, ip_address
from pathlib import Path
from typing import Any

from pykickstart.parser import KickstartParser

from b2ct.render.el.handlers import handler

LIBNM_VALIDATOR = Path(__file__).with_name("libnm.py")


def rejected_keyfiles(keyfiles: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the keyfiles that the real libnm refuses, each with its reasons."""
    assert keyfiles, "there is nothing to judge"
    result = subprocess.run(
        ["/usr/bin/python3", str(LIBNM_VALIDATOR)],
        input=json.dumps(keyfiles),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return {name: reasons for name, reasons in json.loads(result.stdout).items() if reasons}


def anaconda_keyfiles(lines: str, major: int) -> dict[str, str]:
    """Return the keyfiles that Anaconda of EL ``major`` creates from ``network`` lines.

    The keys are the devices. Anaconda sets the same properties through libnm (branches rhel-8,
    rhel-9 and rhel-10, ``pyanaconda/modules/network/nm_client.py``).
    """
    reader = handler(f"RHEL{major}")
    KickstartParser(reader).readKickstartFromString(lines)
    return {
        name: "".join(
            f"[{section}]\n" + "".join(f"{key}={value}\n" for key, value in values.items())
            for section, values in settings.items()
        )
        for line in reader.network.network
        if line.device
        for name, settings in _connections(line)
    }


def _connections(line: Any) -> Iterator[tuple[str, dict[str, dict[str, Any]]]]:
    """Yield ``(name, settings)`` for a ``network`` line, then for each NIC of its bond."""
    name = (line.interfacename or f"{line.device}.{line.vlanid}") if line.vlanid else line.device
    settings: dict[str, dict[str, Any]] = {
        "connection": {"id": name, "type": "ethernet", "interface-name": name},
        "ethernet": {"mtu": line.mtu} if line.mtu else {},
        "ipv4": _ipv4_settings(line),
        "ipv6": _ipv6_settings(line),
    }
    for server in filter(None, line.nameserver.split(",")):
        settings[f"ipv{ip_address(server).version}"].setdefault("dns", "")
        settings[f"ipv{ip_address(server).version}"]["dns"] += f"{server};"
    if line.vlanid:
        settings["connection"]["type"] = "vlan"
        settings["vlan"] = {"id": line.vlanid, "parent": line.device}
    elif line.bondslaves:
        settings["connection"]["type"] = "bond"
        settings["bond"] = dict(
            option.split("=")
            for option in line.bondopts.split(";" if ";" in line.bondopts else ",")
        )
    yield name, settings
    for nic in filter(None, line.bondslaves.split(",")):
        port = {"type": "ethernet", "interface-name": nic, "master": name, "slave-type": "bond"}
        yield nic, {"connection": {"id": nic, **port}}


def _ipv4_settings(line: Any) -> dict[str, Any]:
    """Return the keyfile's ``[ipv4]`` section for a kickstart ``network`` line."""
    settings: dict[str, Any] = {"method": "auto"}
    if line.noipv4:
        settings["method"] = "disabled"
    elif line.bootProto == "static":
        address = IPv4Interface(f"{line.ip}/{line.netmask}")
        settings = {"method": "manual", "address1": address}
        if line.gateway:
            settings["gateway"] = line.gateway
    if line.nodefroute:
        settings["never-default"] = "true"
    return settings


def _ipv6_settings(line: Any) -> dict[str, Any]:
    """Return the keyfile's ``[ipv6]`` section for a kickstart ``network`` line."""
    if line.noipv6:
        return {"method": "ignore"}
    if line.ipv6 in ("", "auto", "dhcp"):
        return {"method": line.ipv6 or "auto"}
    settings = {"method": "manual", "address1": line.ipv6}
    return {**settings, "gateway": line.ipv6gateway} if line.ipv6gateway else settings
