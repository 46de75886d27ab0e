"""Rules about the quarantine: hypervisors can block its networks, and VM addresses are known."""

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
from b2ct.shared.node.network_drivers import BRIDGING
from b2ct.shared.node.programs.jail.script import has_commands
from b2ct.shared.suggest import did_you_mean

_NETWORK_PATHS: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula", "virtual_networks"))
_SUPPORTED_DRIVERS: Final = (*BRIDGING, VLAN, VXLAN)


def check_networks(report: Report) -> None:
    """Check that each quarantined network exists, is supported, and can be scanned.

    The section ``jail`` configures the quarantine. Unless ``jail.scanners`` names other hosts, the
    front-end scans the VMs, and must be able to reach them.
    """
    site = report.site
    quarantined = site.jail.networks if site.jail else ()
    for index, name in enumerate(quarantined):
        wirings_by_name = wirings(site)
        hint = did_you_mean(name, wirings_by_name) or "give a network vm_ranges"
        problem = (
            _why_unsupported(site, wirings_by_name[name], quarantined)
            if name in wirings_by_name
            else ("is unknown", hint)
        )
        if problem:
            reason, remedy = problem
            message = f"the virtual network {name!r} {reason}"
            report.problem(("jail", "networks", index), message, remedy, depends_on=_NETWORK_PATHS)
        elif (
            site.jail and not site.jail.scanners and not _is_reachable(site, wirings_by_name[name])
        ):
            report.fault(
                ("jail", "networks", index),
                f"no front-end reaches the virtual network {name!r}, so no scan can pass",
                "give the control nodes an address there, give the network a GATEWAY, or list"
                " the hosts that scan it in jail.scanners",
                depends_on=(*_NETWORK_PATHS, ("nodes",), ("jail", "scanners")),
            )


def check_script(report: Report) -> None:
    """Check that the quarantine's check script has commands, and not only comments."""
    if report.site.jail and not has_commands(report.site.jail.check):
        report.fault(
            ("jail", "check"),
            "the script has only comments, so no VM is released",
            "write it as a block that keeps its lines: check: |",
        )


def check_workers(report: Report) -> None:
    """Note workers on a quarantined network: their user data usually runs before release."""
    site = report.site
    for name, worker_group in site.workers.items():
        if site.jail and worker_group.network in site.jail.networks:
            report.note(
                ("workers", name, "network"),
                "it is quarantined, so a worker's user data runs before it reaches its servers",
                "use another network, or see docs/optional/protect-vms.md, User data",
            )


def _is_reachable(site: Site, wiring: Wiring) -> bool:
    """Return whether a network has a router, or the control nodes have addresses in it."""
    site_ipv4 = site.networks[wiring.below].ipv4 if wiring.below else None
    if wiring.section.text("GATEWAY") or (site_ipv4 and site_ipv4.gateway):
        return True
    first_addresses = []
    for address_range in address_ranges(site, wiring.name, wiring.section):
        with suppress(ValueError):  # the rules about ranges report it
            first_addresses.append(IPv4Address(address_range.ip or ""))
    control_subnets = [
        link.network.ipv4.subnet
        for name in site.with_role(Role.CONTROL)
        for link in site.resolved[name].links
        if link.network.ipv4 and 4 in link.ip_versions
    ]

    def is_attached(address: IPv4Address) -> bool:
        return any(address in subnet for subnet in control_subnets)

    return all(map(is_attached, first_addresses))


def _why_unsupported(
    site: Site, wiring: Wiring, quarantined: tuple[str, ...]
) -> tuple[str, str] | None:
    """Return (reason, remedy) if a virtual network cannot be quarantined, else None."""
    if wiring.driver not in _SUPPORTED_DRIVERS:
        return (
            f"has the driver {wiring.driver}",
            f"the quarantine works with {', '.join(_SUPPORTED_DRIVERS)}",
        )
    if not wiring.real_bridge:
        return "has no bridge of a known name", "give it one: bridge: NAME"
    ranges = address_ranges(site, wiring.name, wiring.section)
    if not ranges or not all(address_range.type.startswith("IP4") for address_range in ranges):
        return "has VMs without a known IPv4 address", "give it only ranges with IPv4"
    on_same_bridge = (
        other.name for other in wirings(site).values() if other.real_bridge == wiring.real_bridge
    )
    if unlisted := [name for name in on_same_bridge if name not in quarantined]:
        reason = f"shares the bridge {wiring.real_bridge} with {short_list(unlisted)}"
        return f"{reason}, and the quarantine applies to a whole bridge", "list these networks, too"
    return None
