"""Whether the site is closed to the virtual machines behind NAT, tried from their network."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.derived.equipment import SSH_PORT, Endpoint, infrastructure_endpoints, parse_ipv4
from b2ct.derived.reach import spare_address
from b2ct.model import Site
from b2ct.node.packing import script
from b2ct.opennebula.frontend import is_active
from b2ct.verify.job import TRIAL, Job
from b2ct.verify.model import Trial

GROUPS = ("vm_network",)
UNITS = ("b2ct-vm-gateway",)
# It takes seconds, so `b2ct deploy` does not run it.
ROLES = ()

#: Acts as a VM on the bridge, and prints the targets that answer.
KNOCK = script("probe_reach")
#: Two runs at once would use the same address. A lock on the node's namespace leaves no file.
_LOCK = "/proc/self/ns/net"


def test_site_is_closed(
    host: Host,
    variables: Mapping[str, Any],
    job: Job,
    record_property: Callable[[str, object], None],
) -> None:
    """A VM behind NAT reaches nothing of the site but what is listed"""
    gateway = variables["vm_network_gateway"].partition("/")[0]
    if not gateway or not (
        variables["vm_network_start_gateway"] or is_active(host.check_output, variables)
    ):
        pytest.skip("it is tried on the gateway")
    own = spare_address(job.site)
    if own is None:
        pytest.skip("it needs an address of the subnet that is not in vm_ranges")
    targets = {}
    # In reverse, so that the first title of a duplicate address and port wins.
    for endpoint in reversed([*_targets(job.site, variables, gateway)]):
        if address := _resolved(host, endpoint.host):
            targets[address, endpoint.port] = endpoint.title
    words = [f"{address}:{port}" for address, port in targets]
    done = host.run(
        "flock --wait 30 %s python3 -c %s %s %s %s" + " %s" * len(words),
        *(_LOCK, KNOCK, variables["vm_network_bridge"], str(own), gateway, *words),
    )
    if done.rc:
        pytest.fail(f"nothing was tried: {done.stderr.strip() or 'it took too long'}")
    answered = json.loads(done.stdout)
    trials = []
    for (address, port), title in targets.items():
        is_listed = _is_listed(variables, address, port)
        trials.append(Trial(title, address, port, is_listed, f"{address}:{port}" in answered))
    trials.reverse()
    for trial in trials:
        record_property(TRIAL, trial)
    wrong = [str(one) for one in trials if one.reached and not one.listed]
    assert not wrong, (
        "Run the stage opennebula again. If site.yml has only the name of a device or server, add"
        " its subnet under networks. It reaches:\n" + "\n".join(wrong)
    )


def _targets(site: Site, variables: Mapping[str, Any], gateway: str) -> Iterator[Endpoint]:
    """Iterate over the site's own equipment, and over the nodes' ports that are listed."""
    yield Endpoint("the gateway", gateway, SSH_PORT)
    yield from infrastructure_endpoints(site)
    nodes = {node.address: name for name, node in site.resolved.items()}
    for rule in variables["vm_network_open_ports"]:
        if rule["address"] in nodes and rule["protocol"] == "tcp":
            single = (int(port) for port in rule["ports"] if str(port).isdecimal())
            yield from (Endpoint(nodes[rule["address"]], rule["address"], port) for port in single)


def _resolved(host: Host, name: str) -> str:
    """Return the IPv4 address of a host; an empty text if it has none."""
    if parse_ipv4(name):
        return name
    if not name or ":" in name:
        return ""
    return str(host.run("getent ahostsv4 -- %s", name).stdout.partition(" ")[0])


def _is_listed(variables: Mapping[str, Any], address: str, port: int) -> bool:
    for rule in variables["vm_network_open_ports"]:
        if IPv4Address(address) not in IPv4Network(rule["address"], strict=False):
            continue
        ranges = [str(text).split("-") for text in rule["ports"]]
        inside = any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges)
        if rule["protocol"] == "all" or (rule["protocol"] == "tcp" and inside):
            return True
    return False
