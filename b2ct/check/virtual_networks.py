"""Rules about OpenNebula's virtual networks."""

from __future__ import annotations

from b2ct.check.named import report_missing
from b2ct.check.report import Report
from b2ct.model import Role
from b2ct.model.cloud_resolved import bridge_of, virtual_networks
from b2ct.suggest import did_you_mean
from b2ct.yaml_path import YamlPath

_SECURITY_GROUPS = ("default",)
_CLOUD = "opennebula"


def networks(report: Report) -> None:
    """A virtual network has a bridge; its site network and security groups exist."""
    site = report.site
    cloud = site.opennebula
    for name, network in cloud.virtual_networks.items():
        path: YamlPath = (_CLOUD, "virtual_networks", name)
        if network.network is not None and network.network not in site.networks:
            report_missing(report, "networks", (*path, "network"), network.network)
        known = (*_SECURITY_GROUPS, *cloud.security_groups)
        for position, group in enumerate(network.security_groups or ()):
            if group not in known:
                report.problem(
                    (*path, "security_groups", position),
                    f"unknown security group {group!r}",
                    did_you_mean(group, known),
                    depends_on=[(_CLOUD,)],
                )
    for name, network in virtual_networks(site).items():
        below = network.network or name
        if network.bridge or network.vn_mad != "bridge" or below not in site.networks:
            continue
        if site.with_role(Role.HYPERVISOR) and not bridge_of(site, below):
            is_named = name in cloud.virtual_networks
            report.note(
                (_CLOUD, "virtual_networks", name) if is_named else ("networks", below),
                f"the hypervisors have no common bridge on {below!r}, so OpenNebula's virtual"
                f" network {name!r} gets a bridge of its own",
                "give their attachments one name in bridge:",
                depends_on=[("nodes",), ("hardware",)],
            )
