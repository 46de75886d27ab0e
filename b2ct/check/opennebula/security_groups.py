"""Rules about security groups: oned takes their rules, and a driver applies them."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.opennebula.cloud import FILTERING, CloudNetwork, SecurityRule
from b2ct.text.suggest import did_you_mean

_CLOUD: Final = "opennebula"
#: The group of a fresh OpenNebula, which allows everything.
_DEFAULT: Final = "default"
#: What iptables takes in one rule; a range counts twice.
_MOST_PORTS: Final = 15
_USE_A_FILTER: Final = "remove the network's vn_mad (fw filters, as do 802.1Q and vxlan)"


def rules(report: Report) -> None:
    """The ports and addresses of each rule are valid."""
    for name, group in report.site.opennebula.security_groups.items():
        for position, rule in enumerate(group.rules):
            path: YamlPath = (_CLOUD, "security_groups", name, "rules", position)
            _ports(report, (*path, "ports"), rule)
            _addresses(report, path, rule)


def _ports(report: Report, path: YamlPath, rule: SecurityRule) -> None:
    if rule.ports is None:
        return
    parts = [[int(end) for end in part.split(":")] for part in rule.ports.split(",")]
    if rule.protocol not in ("tcp", "udp"):
        report.problem(path, f"{rule.protocol} has no ports", "write tcp or udp, or remove ports")
    elif any(part[0] > part[-1] or part[-1] > 65535 for part in parts):
        report.problem(
            path, "a port is above 65535, or a range ends before it starts", "correct it"
        )
    elif sum(map(len, parts)) > _MOST_PORTS:
        message = f"more than {_MOST_PORTS} ports, where a range counts as two"
        report.problem(path, message, "split the rule")


def _addresses(report: Report, path: YamlPath, rule: SecurityRule) -> None:
    if (rule.first is None) != (rule.size is None):
        report.problem(path, "first and size belong together", "write both, or neither for all")
    elif rule.first is not None:
        try:
            ip_address(rule.first)
        except ValueError:
            hint = "write the first address without a prefix length, and their number as size"
            report.problem((*path, "first"), f"{rule.first!r} is not an IP address", hint)


def networks(report: Report) -> None:
    """The groups of a virtual network exist, and its driver filters."""
    cloud = report.site.opennebula
    known = (_DEFAULT, *cloud.security_groups)
    for name, network in cloud.virtual_networks.items():
        path: YamlPath = (_CLOUD, "virtual_networks", name)
        groups = network.security_groups
        unknown = [(at, group) for at, group in enumerate(groups or ()) if group not in known]
        for position, group in unknown:
            report.problem(
                (*path, "security_groups", position),
                f"unknown security group {group!r}",
                did_you_mean(group, known),
                depends_on=[(_CLOUD,)],
            )
        if network.vn_mad not in FILTERING:
            _unfiltered(report, path, network)
        elif groups is not None and not unknown:
            _surprises(report, (*path, "security_groups"), groups)


def _unfiltered(report: Report, path: YamlPath, network: CloudNetwork) -> None:
    groups = (_DEFAULT,) if network.security_groups is None else network.security_groups
    wanted: list[YamlPath] = [
        ("attributes", key)
        for key in ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
        if network.says_yes(key)
    ]
    if network.text("SECURITY_GROUPS") not in (None, "0"):
        wanted.append(("attributes", "SECURITY_GROUPS"))
    if any(group in report.site.opennebula.security_groups for group in groups):
        wanted.append(("security_groups",))
    # The driver dummy is for trials, and for networks that something else sets up.
    say = report.note if network.vn_mad == "dummy" else report.problem
    for keys in wanted:
        say(
            (*path, *keys),
            f"the driver {network.vn_mad} filters nothing, so this has no effect",
            f"{_USE_A_FILTER}, or remove this",
            depends_on=[path],
        )


def _surprises(report: Report, path: YamlPath, names: tuple[str, ...]) -> None:
    written = report.site.opennebula.security_groups
    if not names:
        report.note(path, "without a group, OpenNebula allows everything", "name a group")
    elif _DEFAULT in names and _DEFAULT not in written:
        if len(set(names)) > 1:
            message = "'default' allows everything, so the other groups close nothing"
            report.note(path, message, "remove default")
    elif not any(rule.direction == "outbound" for one in names for rule in written[one].rules):
        report.note(
            path,
            "no rule is outbound, so the VMs reach no name server, cache or OneGate",
            "add for example {protocol: all, direction: outbound}",
            depends_on=[(_CLOUD, "security_groups")],
        )


def cards(report: Report) -> None:
    """A template's card with security groups is on a network that filters."""
    site = report.site
    known = virtual_networks(site)
    for name, template in with_workers(site).templates.items():
        written = template.attributes.get("NIC", [])
        for card in written if isinstance(written, list) else [written]:
            if not isinstance(card, dict) or str(card.get("SECURITY_GROUPS", "0")) == "0":
                continue
            network = known.get(str(card.get("NETWORK")))
            if network is not None and network.vn_mad not in FILTERING:
                where = ("workers",) if name in site.workers else (_CLOUD, "templates")
                report.problem(
                    (*where, name, "attributes", "NIC"),
                    f"the driver {network.vn_mad} of {card['NETWORK']!r} filters nothing, so"
                    " SECURITY_GROUPS has no effect",
                    f"{_USE_A_FILTER}, or remove SECURITY_GROUPS",
                )
