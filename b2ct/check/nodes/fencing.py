"""Rules about fencing: how nodes are switched off by others."""

from __future__ import annotations

import re
from ipaddress import ip_address

from b2ct.check.nodes.fence_options import check_options, known_agents
from b2ct.check.nodes.fence_packages import lacks_agent
from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import BMC_AGENTS, FENCE_AGENTS, FenceDevice, Role, Site
from b2ct.shared.suggest import nearest

_SECRET_OPTION = re.compile(r"pass(?:w(?:or)?d)?(?:_script)?|passphrase|token|.*_password|secret")
#: Secrets that agents take besides the password; vault_fence_passwords has no place for them.
_SECOND_SECRETS = frozenset(
    {"api_token", "apikey", "hexadecimal_kg", "secret_key", "snmp_priv_passwd"}
)
#: Options that b2ct sets for the agent and for Pacemaker.
_RESERVED_OPTIONS = frozenset(
    {"action", "pcmk_host_list", "pcmk_host_map", "pcmk_host_check", "nodename"}
)


def check_devices(report: Report) -> None:
    """Check each fence device's agent name, and that it sets no secret or reserved option."""
    for path, fence in _fence_lists(report.site):
        for position, device in enumerate(fence):
            _check_device(report, (*path, position), device)
            check_options(report, (*path, position), device)


def _check_device(report: Report, path: YamlPath, device: FenceDevice) -> None:
    """Check one fence device for a misspelt agent, and for secret or reserved options.

    A BMC agent also needs ``ip``. ``with_previous`` joins a device to the previous one's fencing
    level, so the first device cannot have it.
    """
    agent = device.agent
    is_known = agent in FENCE_AGENTS or agent in known_agents()
    suggestion = None if is_known else nearest(agent, FENCE_AGENTS, likeness=0.88)
    if suggestion is not None:
        report.problem(
            (*path, "agent"), f"unknown fence agent {agent!r}", f"did you mean {suggestion!r}?"
        )
    for name in device.options:
        option_path = (*path, "options", name)
        if _SECRET_OPTION.fullmatch(name):
            report.problem(
                option_path,
                "a secret does not belong in site.yml",
                "put it into vault.yml as vault_fence_passwords: {NODE: …} and remove it here",
            )
        elif name in _SECOND_SECRETS:
            report.problem(
                option_path,
                "a secret does not belong in site.yml",
                "set fence_nodes or cluster_fencing, with this option, in encrypted group_vars",
            )
        elif not str(device.options[name]).isprintable():
            report.problem(option_path, "has a line break or a control character", "remove it")
        elif name in _RESERVED_OPTIONS:
            report.problem(option_path, f"b2ct itself sets {name}", "remove it")
    if agent in BMC_AGENTS and "ip" not in device.options:
        report.problem(
            (*path, "options"), f"{agent} needs the address of the BMC", "add ip: ADDRESS"
        )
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
            address = normalize_address(device.options.get("ip", ""))
            if device.agent not in BMC_AGENTS or not address:
                continue
            path = (*fence_device_path(site, name, position), "options")
            if address in node_by_address:
                report.problem(
                    path,
                    f"{address} is an address of {node_by_address[address]} itself, which does"
                    " not answer when it must be switched off",
                    "write the address of its BMC",
                    depends_on=[("nodes", node_by_address[address])],
                )


def normalize_address(address: str) -> str:
    """Return the standard spelling of an address or host name."""
    try:
        return str(ip_address(address))
    except ValueError:
        return address.lower()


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
