"""Rules about the jail: the hypervisors can shut its networks, and the check knows addresses."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import address_ranges
from b2ct.derived.wiring import Wiring, wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import VLAN, VXLAN
from b2ct.node.network_drivers import BRIDGING
from b2ct.node.programs.jail.script import has_commands
from b2ct.text.suggest import did_you_mean

_NETWORKS: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula", "virtual_networks"))
_DRIVERS: Final = (*BRIDGING, VLAN, VXLAN)


def networks(report: Report) -> None:
    """Each network is known, and can be jailed."""
    site = report.site
    jailed = site.jail.networks if site.jail else ()
    for number, name in enumerate(jailed):
        known = wirings(site)
        hint = did_you_mean(name, known) or "give a network vm_ranges"
        found = _unfit(site, known[name], jailed) if name in known else ("is unknown", hint)
        if found:
            reason, remedy = found
            message = f"the virtual network {name!r} {reason}"
            report.problem(("jail", "networks", number), message, remedy, depends_on=_NETWORKS)
        elif site.jail and not site.jail.scanners and not _is_reached(site, known[name]):
            report.fault(
                ("jail", "networks", number),
                f"no front-end reaches the virtual network {name!r}, so no scan can pass",
                "give the control nodes an address there, give the network a GATEWAY, or list"
                " the hosts that scan it in jail.scanners",
                depends_on=(*_NETWORKS, ("nodes",), ("jail", "scanners")),
            )


def script(report: Report) -> None:
    """The check does something."""
    if report.site.jail and not has_commands(report.site.jail.check):
        report.fault(
            ("jail", "check"),
            "the script has only comments, so no VM is released",
            "write it as a block that keeps its lines: check: |",
        )


def workers(report: Report) -> None:
    """Workers run their user data once, which is usually before they are released."""
    site = report.site
    for name, kind in site.workers.items():
        if site.jail and kind.network in site.jail.networks:
            report.note(
                ("workers", name, "network"),
                "it is quarantined, so a worker's user data runs before it reaches its servers",
                "use another network, or see docs/optional/protect-vms.md, User data",
            )


def _is_reached(site: Site, wiring: Wiring) -> bool:
    """Return whether a network has a router, or the control nodes have addresses in it."""
    below = site.networks[wiring.below].ipv4 if wiring.below else None
    if wiring.section.text("GATEWAY") or (below and below.gateway):
        return True
    addresses = []
    for part in address_ranges(site, wiring.name, wiring.section):
        with suppress(ValueError):  # the rules about ranges report it
            addresses.append(IPv4Address(part.ip or ""))
    subnets = [
        link.network.ipv4.subnet
        for name in site.with_role(Role.CONTROL)
        for link in site.resolved[name].links
        if link.network.ipv4 and 4 in link.ip_versions
    ]
    return all(any(address in subnet for subnet in subnets) for address in addresses)


def _unfit(site: Site, one: Wiring, jailed: tuple[str, ...]) -> tuple[str, str] | None:
    """Return why a network cannot be jailed, and what to do."""
    if one.driver not in _DRIVERS:
        return f"has the driver {one.driver}", f"the quarantine works with {', '.join(_DRIVERS)}"
    if not one.real_bridge:
        return "has no bridge of a known name", "give it one: bridge: NAME"
    ranges = address_ranges(site, one.name, one.section)
    if not ranges or not all(part.type.startswith("IP4") for part in ranges):
        return "has VMs without a known IPv4 address", "give it only ranges with IPv4"
    same = (it.name for it in wirings(site).values() if it.real_bridge == one.real_bridge)
    if others := [name for name in same if name not in jailed]:
        shared = f"shares the bridge {one.real_bridge} with {short_list(others)}"
        return f"{shared}, and the quarantine applies to a whole bridge", "list these networks, too"
    return None
