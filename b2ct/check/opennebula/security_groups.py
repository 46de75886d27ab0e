"""Rules about security groups: oned accepts their rules, and a network driver applies them."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS, CloudNetwork, SecurityRule
from b2ct.shared.suggest import did_you_mean

_OPENNEBULA_SECTION: Final = "opennebula"
#: The security group of a fresh OpenNebula, which allows everything.
_DEFAULT_GROUP: Final = "default"
#: The number of ports that iptables accepts in one rule; a range counts as two.
_MAX_PORTS_PER_RULE: Final = 15
_USE_FILTER_HINT: Final = "remove the network's vn_mad (fw filters, as do 802.1Q and vxlan)"


def check_rules(report: Report) -> None:
    """Check the ports and the addresses of each security group rule."""
    for name, group in report.site.opennebula.security_groups.items():
        for position, rule in enumerate(group.rules):
            path: YamlPath = (_OPENNEBULA_SECTION, "security_groups", name, "rules", position)
            _check_ports(report, (*path, "ports"), rule)
            _check_addresses(report, path, rule)


def _check_ports(report: Report, path: YamlPath, rule: SecurityRule) -> None:
    """Check that a rule's ports suit its protocol, are valid, and fit one iptables rule."""
    if rule.ports is None:
        return
    port_ranges = [
        [int(port) for port in port_range.split(":")] for port_range in rule.ports.split(",")
    ]
    if rule.protocol not in ("tcp", "udp"):
        report.problem(path, f"{rule.protocol} has no ports", "write tcp or udp, or remove ports")
    elif any(
        port_range[0] > port_range[-1] or port_range[-1] > 65535 for port_range in port_ranges
    ):
        report.problem(
            path, "a port is above 65535, or a range ends before it starts", "correct it"
        )
    elif sum(map(len, port_ranges)) > _MAX_PORTS_PER_RULE:
        message = f"more than {_MAX_PORTS_PER_RULE} ports, where a range counts as two"
        report.problem(path, message, "split the rule")


def _check_addresses(report: Report, path: YamlPath, rule: SecurityRule) -> None:
    """Check that a rule has both ``first`` and ``size`` or neither, and a valid first IP."""
    if (rule.first is None) != (rule.size is None):
        report.problem(path, "first and size belong together", "write both, or neither for all")
    elif rule.first is not None:
        try:
            ip_address(rule.first)
        except ValueError:
            hint = "write the first address without a prefix length, and their number as size"
            report.problem((*path, "first"), f"{rule.first!r} is not an IP address", hint)


def check_network_groups(report: Report) -> None:
    """Check that each virtual network's security groups exist, and that its driver filters."""
    cloud = report.site.opennebula
    known_groups = (_DEFAULT_GROUP, *cloud.security_groups)
    for name, network in cloud.virtual_networks.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "virtual_networks", name)
        groups = network.security_groups
        unknown = [
            (index, group) for index, group in enumerate(groups or ()) if group not in known_groups
        ]
        for position, group in unknown:
            report.problem(
                (*path, "security_groups", position),
                f"unknown security group {group!r}",
                did_you_mean(group, known_groups),
                depends_on=[(_OPENNEBULA_SECTION,)],
            )
        if network.vn_mad not in FILTERING_DRIVERS:
            _report_unfiltered(report, path, network)
        elif groups is not None and not unknown:
            _note_surprising_groups(report, (*path, "security_groups"), groups)


def _report_unfiltered(report: Report, path: YamlPath, network: CloudNetwork) -> None:
    """Report each filter setting of a virtual network whose driver filters nothing.

    These are the spoofing filters and the security groups. The ID 0 is OpenNebula's default group,
    which allows everything.
    """
    groups = (_DEFAULT_GROUP,) if network.security_groups is None else network.security_groups
    filter_paths: list[YamlPath] = [
        ("attributes", key)
        for key in ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
        if network.is_enabled(key)
    ]
    if network.text("SECURITY_GROUPS") not in (None, "0"):
        filter_paths.append(("attributes", "SECURITY_GROUPS"))
    if any(group in report.site.opennebula.security_groups for group in groups):
        filter_paths.append(("security_groups",))
    # The dummy driver is for testing, and for networks that something else sets up.
    report_finding = report.note if network.vn_mad == "dummy" else report.problem
    for subpath in filter_paths:
        report_finding(
            (*path, *subpath),
            f"the driver {network.vn_mad} filters nothing, so this has no effect",
            f"{_USE_FILTER_HINT}, or remove this",
            depends_on=[path],
        )


def _note_surprising_groups(report: Report, path: YamlPath, names: tuple[str, ...]) -> None:
    """Note a list of security groups that allows everything, or has no outbound rule."""
    defined_groups = report.site.opennebula.security_groups
    if not names:
        report.note(path, "without a group, OpenNebula allows everything", "name a group")
    elif _DEFAULT_GROUP in names and _DEFAULT_GROUP not in defined_groups:
        if len(set(names)) > 1:
            message = "'default' allows everything, so the other groups close nothing"
            report.note(path, message, "remove default")
    elif not any(
        rule.direction == "outbound" for name in names for rule in defined_groups[name].rules
    ):
        report.note(
            path,
            "no rule is outbound, so the VMs reach no name server, cache or OneGate",
            "add for example {protocol: all, direction: outbound}",
            depends_on=[(_OPENNEBULA_SECTION, "security_groups")],
        )


def check_template_nics(report: Report) -> None:
    """Check that a template's NIC with security groups is on a network that filters.

    The ID 0 is OpenNebula's default group, which allows everything and needs no filter.
    """
    site = report.site
    networks_by_name = virtual_networks(site)
    for name, template in with_workers(site).templates.items():
        nics = template.attributes.get("NIC", [])
        for nic in nics if isinstance(nics, list) else [nics]:
            if not isinstance(nic, dict) or str(nic.get("SECURITY_GROUPS", "0")) == "0":
                continue
            network = networks_by_name.get(str(nic.get("NETWORK")))
            if network is not None and network.vn_mad not in FILTERING_DRIVERS:
                section_path = (
                    ("workers",) if name in site.workers else (_OPENNEBULA_SECTION, "templates")
                )
                report.problem(
                    (*section_path, name, "attributes", "NIC"),
                    f"the driver {network.vn_mad} of {nic['NETWORK']!r} filters nothing, so"
                    " SECURITY_GROUPS has no effect",
                    f"{_USE_FILTER_HINT}, or remove SECURITY_GROUPS",
                )
