"""Check that VMs behind NAT cannot reach the site's equipment, by probing from their network."""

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
from b2ct.opennebula.frontend import is_active
from b2ct.shared.node.packing import script
from b2ct.verify.job import TRIAL, Job
from b2ct.verify.model import Trial

GROUPS = ("vm_network",)
UNITS = ("b2ct-vm-gateway",)
# The probe takes seconds, so `b2ct deploy` does not run this check.
ROLES = ()

#: Acts as a VM on the bridge, and prints the targets that answer.
PROBE_SCRIPT = script("probe_reach")
#: Two runs at once would use the same address. Locking the network namespace leaves no file.
_LOCK_PATH = "/proc/self/ns/net"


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
    probe_address = spare_address(job.site)
    if probe_address is None:
        pytest.skip("it needs an address of the subnet that is not in vm_ranges")
    targets = {}
    # In reverse, so that the first title of a duplicate address and port wins.
    for endpoint in reversed([*_probe_targets(job.site, variables, gateway)]):
        if address := _resolve_ipv4(host, endpoint.host):
            targets[address, endpoint.port] = endpoint.title
    target_arguments = [f"{address}:{port}" for address, port in targets]
    result = host.run(
        "flock --wait 30 %s python3 -c %s %s %s %s" + " %s" * len(target_arguments),
        *(
            _LOCK_PATH,
            PROBE_SCRIPT,
            variables["vm_network_bridge"],
            str(probe_address),
            gateway,
            *target_arguments,
        ),
    )
    if result.rc:
        pytest.fail(f"nothing was tried: {result.stderr.strip() or 'it took too long'}")
    answered = json.loads(result.stdout)
    trials = []
    for (address, port), title in targets.items():
        is_listed = _is_listed(variables, address, port)
        trials.append(Trial(title, address, port, is_listed, f"{address}:{port}" in answered))
    trials.reverse()
    for trial in trials:
        record_property(TRIAL, trial)
    violations = [str(trial) for trial in trials if trial.reached and not trial.listed]
    assert not violations, (
        "Run the stage opennebula again. If site.yml has only the name of a device or server, add"
        " its subnet under networks. It reaches:\n" + "\n".join(violations)
    )


def _probe_targets(site: Site, variables: Mapping[str, Any], gateway: str) -> Iterator[Endpoint]:
    """Yield the endpoints to probe: gateway, site equipment, and node ports open to VMs."""
    yield Endpoint("the gateway", gateway, SSH_PORT)
    yield from infrastructure_endpoints(site)
    node_by_address = {node.address: name for name, node in site.resolved.items()}
    for rule in variables["vm_network_open_ports"]:
        if rule["address"] in node_by_address and rule["protocol"] == "tcp":
            single_ports = (int(port) for port in rule["ports"] if str(port).isdecimal())
            yield from (
                Endpoint(node_by_address[rule["address"]], rule["address"], port)
                for port in single_ports
            )


def _resolve_ipv4(host: Host, name: str) -> str:
    """Return the IPv4 address of ``name`` as the host resolves it, or "" if it has none."""
    if parse_ipv4(name):
        return name
    if not name or ":" in name:
        return ""
    return str(host.run("getent ahostsv4 -- %s", name).stdout.partition(" ")[0])


def _is_listed(variables: Mapping[str, Any], address: str, port: int) -> bool:
    """Return whether ``vm_network_open_ports`` allows TCP to this address and port."""
    for rule in variables["vm_network_open_ports"]:
        if IPv4Address(address) not in IPv4Network(rule["address"], strict=False):
            continue
        ranges = [str(text).split("-") for text in rule["ports"]]
        is_in_range = any(int(bounds[0]) <= port <= int(bounds[-1]) for bounds in ranges)
        if rule["protocol"] == "all" or (rule["protocol"] == "tcp" and is_in_range):
            return True
    return False
