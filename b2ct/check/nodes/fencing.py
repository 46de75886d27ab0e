"""Rules about fencing: how nodes are switched off by others."""

from __future__ import annotations

from b2ct.check.nodes.fence_packages import lacks_agent
from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import FenceDevice, Role, Site
from b2ct.shared.rules import fencing as rules
from b2ct.shared.rules.fence_options import wrong_agent_or_options

#: Secrets that agents take besides the password; vault_fence_passwords has no place for them.
_SECOND_SECRETS = frozenset(
    {"api_token", "apikey", "hexadecimal_kg", "secret_key", "snmp_priv_passwd"}
)
_NO_SECRETS = "a secret does not belong in site.yml"


def check_devices(report: Report) -> None:
    """Check each fence device's agent name, and that it sets no secret or reserved option."""
    for path, fence in _fence_lists(report.site):
        for position, device in enumerate(fence):
            _check_device(report, (*path, position), device)


def _check_device(report: Report, path: YamlPath, device: FenceDevice) -> None:
    """Check one fence device for a misspelt agent, and for secret or reserved options.

    A BMC agent also needs ``ip``. ``with_previous`` joins a device to the previous one's fencing
    level, so the first device cannot have it.
    """
    report.add(path, wrong_agent_or_options(device.agent, device.options))
    for name in device.options:
        option_path = (*path, "options", name)
        if rules.is_password_option(name):
            hint = "put it into vault.yml as vault_fence_passwords: {NODE: …} and remove it here"
            report.problem(option_path, _NO_SECRETS, hint)
        elif name in _SECOND_SECRETS:
            hint = "set fence_nodes or cluster_fencing, with this option, in encrypted group_vars"
            report.problem(option_path, _NO_SECRETS, hint)
    if device.with_previous and path[-1] == 0:
        report.problem(
            (*path, "with_previous"),
            "this is the first entry, with none before it",
            "remove it",
        )


def check_agents_are_packaged(report: Report) -> None:
    """Check that each known fence agent has a package on the nodes that run it."""
    site = report.site
    for name, node in site.resolved.items():
        runners = [*site.with_role(Role.CONTROL)]
        if name in site.cluster_nodes:
            runners += site.cluster_nodes
        for position, device in enumerate(node.fence):
            releases = (site.resolved[other].release for other in runners if other in site.resolved)
            lacking = next(
                (release for release in releases if lacks_agent(release, device.agent)), None
            )
            if lacking:
                report.fault(
                    (*fence_device_path(site, name, position), "agent"),
                    f"{lacking.title} has no package with {device.agent}",
                    "choose another agent, or install it yourself under another name",
                    depends_on=RELEASE_PATHS,
                )


def check_bmc_addresses(report: Report) -> None:
    """Check that no fence device has a node's own address as its BMC address."""
    site = report.site
    node_by_address: dict[str, str] = {}
    for node in site.resolved.values():
        for link in node.links:
            node_by_address |= dict.fromkeys(link.fixed, node.name)
    for name, node in site.resolved.items():
        for position, device in enumerate(node.fence):
            for finding in rules.bmc_at_node_address(device, node_by_address):
                path = fence_device_path(site, name, position)
                report.add(path, [finding], depends_on=[("nodes", finding.other)])


def _fence_lists(site: Site) -> list[tuple[YamlPath, tuple[FenceDevice, ...]]]:
    """Return every list of fence devices with its path."""
    sections: list[tuple[YamlPath, tuple[FenceDevice, ...]]] = []
    sections += [
        (("hardware", name, "fence"), hardware.fence) for name, hardware in site.hardware.items()
    ]
    sections += [(("nodes", name, "fence"), node.fence) for name, node in site.nodes.items()]
    return sections


def fence_device_path(site: Site, name: str, position: int) -> YamlPath:
    """Return the path of a node's fence device: at the node, or at its hardware."""
    node = site.nodes[name]
    if node.fence or node.hardware is None:
        return ("nodes", name, "fence", position)
    return ("hardware", node.hardware, "fence", position)
