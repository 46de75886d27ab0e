"""The variables of the role ``fence``, and the fence devices that ``cluster`` has, too."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from .. import fencing as rules
from .. import outlets
from ..fence_options import wrong_agent_or_options
from ..fencing import ResolvedFenceDevice
from ..finding import Finding, Severity, ValuePath
from ..forms import Number, normalize_address
from .check import Check
from .shapes import NAME, Form, ListOf, MapOf, Record, boolean, secret

_OPTIONS_EXAMPLE: Final = "{ip: bmc-node1.example.org, username: fence}"
DEVICE: Final = Record(
    {
        "agent": rules.AGENT,
        "level": Number(1, 99),
        "options": MapOf(rules.OPTION, secret, _OPTIONS_EXAMPLE),
    },
    f"{{agent: fence_ipmilan, level: 1, options: {_OPTIONS_EXAMPLE}}}",
)


def devices_by_host(device: Record) -> MapOf:
    """Return the form of a variable that has a list of fence devices for each host."""
    devices = ListOf(device, f"[{device.example}]", required=True)
    return MapOf(NAME, devices, f"{{node1: {devices.example}}}")


def passwords(value: object) -> set[str]:
    """Return the hosts that have a password. No message shows a key, which may be one, too."""
    if not isinstance(value, dict) or any(
        isinstance(item, (dict, list)) for item in value.values()
    ):
        raise ValueError("is not a mapping of hosts to passwords; write {node1: PASSWORD}")
    return {str(host) for host, password in value.items() if password not in (None, "")}


FORMS: Final[dict[str, Form]] = {
    "fence_nodes": devices_by_host(DEVICE),
    "fence_passwords": passwords,
    "fence_secure_logging": boolean,
}


def check_fence(check: Check) -> None:
    """Apply the rules about fence devices to ``fence_nodes``."""
    for name in check["fence_nodes"]:
        check.known_host(("fence_nodes", name), name)
    check_devices(check, "fence_nodes", "fence_passwords")


def resolved_devices(check: Check, variable: str) -> dict[str, list[ResolvedFenceDevice]]:
    """Return a variable's fence devices by host, as the rules take them."""
    return {
        host: [_resolved(host, entry) for entry in entries]
        for host, entries in check[variable].items()
    }


def _resolved(host: str, entry: Mapping[str, Any]) -> ResolvedFenceDevice:
    agent = entry["agent"] or ""
    options = {name: value for name, value in entry["options"].items() if value is not None}
    plugs = [entry.get("plug"), *map(options.get, rules.PLUG_OPTIONS)]
    plug = next((plug for plug in plugs if plug and plug != host), None)
    if agent in rules.BMC_AGENTS and host in plugs:
        plug = plug or host  # a chassis may name its blades like the hosts
    return ResolvedFenceDevice(entry.get("name") or "", agent, entry["level"] or 0, options, plug)


def check_devices(check: Check, variable: str, passwords_variable: str) -> None:
    """Check each device's agent, options and password, and that no two hosts share an outlet."""
    devices = resolved_devices(check, variable)
    host_by_address = _host_by_address(check)
    for host, host_devices in devices.items():
        for position, device in enumerate(host_devices):
            if not device.agent:
                continue
            path = (variable, host, position)
            _check_options(check, path, device, passwords_variable)
            check.add(path, rules.bmc_at_node_address(device, host_by_address))
            if _needs_password(device) and host not in (check[passwords_variable] or ()):
                message = f"lacks the password of {host}'s BMC"
                hint = f"add {host}: PASSWORD from the vault"
                check.add((passwords_variable,), [Finding((), message, hint, Severity.FAULT)])
    check.add((variable,), outlets.shared_outlets(devices))
    check.add((variable,), outlets.repeated_outlets(devices))


def _needs_password(device: ResolvedFenceDevice) -> bool:
    """Return whether a device needs a password; ``login`` is the older name of ``username``."""
    options = {
        "username" if name == "login" else name: value for name, value in device.options.items()
    }
    return rules.needs_password(replace(device, options=options))


def _check_options(
    check: Check, path: ValuePath, device: ResolvedFenceDevice, passwords_variable: str
) -> None:
    for name, value in device.options.items():
        option_path = (*path, "options", name)
        if rules.is_password_option(name):
            hint = f"put it into {passwords_variable}, and remove it here"
            check.refuse(option_path, "a secret does not belong among the options", hint)
        elif rules.NODE_PLACEHOLDER in value:
            message = f"{rules.NODE_PLACEHOLDER} is replaced only in site.yml"
            check.refuse(option_path, message, "write the host's name")
    check.add(path, wrong_agent_or_options(device.agent, device.options))


def _host_by_address(check: Check) -> dict[str, str]:
    """Return the hosts by each of their addresses that the inventory or a variable names."""
    addresses = list(check.host.inventory.items())
    addresses += [(node["host"], node["address"]) for node in check["drbd_nodes"]]
    for host, member in check["cluster_members"].items():
        addresses += [(host, address) for address in member["addresses"]]
    return {normalize_address(address): host for host, address in addresses if host and address}
