"""Check that virtual networks, and the VMs on them, are filtered as site.yml says."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.network_drivers import BRIDGING, LEASES_ONLY
from b2ct.shared.node.packing import script
from b2ct.shared.opennebula.network_changes import (
    NetworkWiring,
)
from b2ct.verify import port_filter
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
ROLES = ("opennebula_objects",)
#: These pass only after the admin has repaired or recreated the affected VMs.
LATER = ("test_machines_are_filtered", "test_running_vms_have_rules", "test_networks_are_apart")
NOT_NEEDED = ("test_running_vms_have_rules",)

PROBE = script("oned_networks")

Record = Mapping[str, Any]


@pytest.fixture(scope="module")
def wanted(variables: Record) -> list[Record]:
    """Return the virtual networks of the site that use Linux bridges."""
    all_networks = variables.get("opennebula_objects_networks") or ()
    bridged = [
        network
        for network in all_networks
        if network.get("vn_mad") in (*FILTERING_DRIVERS, *BRIDGING)
    ]
    if not bridged:
        pytest.skip("no virtual network of site.yml uses a Linux bridge")
    return bridged


@pytest.fixture(scope="module")
def filtered(wanted: list[Record]) -> list[Record]:
    """Return the site's virtual networks whose driver applies security groups."""
    networks = [network for network in wanted if network.get("vn_mad") in FILTERING_DRIVERS]
    if not networks:
        pytest.skip("no virtual network of site.yml has a driver that filters")
    return networks


@pytest.fixture(scope="module")
def cloud(host: Host, variables: Record, wanted: list[Record]) -> Record:
    """Return oned's data on the site's bridged networks, and on the NICs of all VMs.

    ``networks`` maps each name to its data, or to None if it is missing. ``cards`` has [VM ID,
    network ID, driver, bridge] for each NIC, and ``busy_hosts`` names the hosts of running VMs.
    ``left_out`` names objects that were too large to read.
    """
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    frontend = Frontend.of("", variables)
    owners = json.dumps({network["name"]: network.get("owner") or "" for network in wanted})
    connection = (frontend.endpoint, frontend.auth_file, frontend.ca_file)
    result = host.run("python3 -c %s %s %s %s %s", PROBE, *connection, owners)
    assert result.rc == 0, f"oned does not answer: {result.stderr.strip()[-300:]}"
    return dict(json.loads(result.stdout))


def test_networks_filter(cloud: Record, filtered: list[Record]) -> None:
    """Virtual networks have a driver that filters, and their security groups and no others"""
    problems = []
    for network in filtered:
        name = network["name"]
        actual = cloud["networks"][network["name"]]
        if actual is None:
            problems.append(f"{name} does not exist")
            continue
        if actual["VN_MAD"] != network["vn_mad"]:
            problems.append(f"{name} has the driver {actual['VN_MAD']}, not {network['vn_mad']}")
        if set(actual["groups"]) != set(network.get("security_groups", actual["groups"])):
            problems.append(
                f"{name} has the security groups {', '.join(actual['groups']) or 'none'}"
            )
        problems += [
            f"{name} lacks {key}"
            for key in ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
            if _is_on(network.get("attributes", {}).get(key))
            and not _is_on(actual["attributes"].get(key))
        ]
    assert not problems, f"{'; '.join(problems)}: run the stage opennebula again"


@pytest.mark.usefixtures("filtered")
def test_machines_are_filtered(cloud: Record) -> None:
    """No VM has a NIC from the time when its network did not filter"""
    filtering_ids = {
        oned_network["ID"]
        for oned_network in cloud["networks"].values()
        if oned_network and oned_network["VN_MAD"] in FILTERING_DRIVERS
    }
    unfiltered_vms = dict.fromkeys(
        vm
        for vm, network_id, driver, _ in cloud["cards"]
        if network_id in filtering_ids and driver not in FILTERING_DRIVERS
    )
    assert not unfiltered_vms, (
        f"security groups do not apply to the VMs {', '.join(unfiltered_vms)}: a NIC keeps the"
        " driver with which it was created. Replace the VMs, or their NICs with onevm nic-detach"
        " and onevm nic-attach --ip"
    )
    if cloud["left_out"]:
        pytest.skip(f"as far as known they are, but {'; '.join(cloud['left_out'])}")


def test_running_vms_have_rules(cloud: Record, job: Job) -> None:
    """Each running VM has its firewall rules on its host"""
    hypervisors = job.fleet.groups.get("hypervisor", ())
    commands = {name: port_filter.QUERY for name in cloud["busy_hosts"] if name in hypervisors}
    with job.open(RemoteHosts, commands) as hosts:
        results = hosts.run_each(commands)
    problems = {}
    for name, result in results.items():
        if result.code:
            problems[name] = f"the rules of {name} cannot be read: {result.reason}"
        elif faults := port_filter.read_report(result.text)[0]:
            problems[name] = "\n".join(f"{name}: {fault}" for fault in faults)
    if problems:
        raise CheckError("\n".join(problems.values()), nodes=problems)


def test_networks_are_apart(cloud: Record, wanted: list[Record]) -> None:
    """No earlier change of a virtual network has left a wrong ID, device or bridge"""
    networks = {name: network for name, network in cloud["networks"].items() if network}
    problems = [
        f"{name} has {_connection(network)}, and {other_name} has {_connection(other)}"
        for (name, network), (other_name, other) in combinations(networks.items(), 2)
        if set(network["clusters"]) & set(other["clusters"])
        and _connection(network).collides_with(_connection(other))
    ]
    for network in wanted:
        if network["name"] in networks:
            problems += _leftover_problems(network, networks[network["name"]], cloud["cards"])
    assert not problems, (
        f"{'; '.join(problems)}: see docs/reference/virtual-networks.md, Changing a network"
    )


def _connection(network: Record) -> NetworkWiring:
    """Return the driver, bridge, physical device and VLAN ID of an oned network."""
    return NetworkWiring(*(network[key] or "" for key in ("VN_MAD", "BRIDGE", "PHYDEV", "VLAN_ID")))


def _leftover_problems(spec: Record, network: Record, nics: list[list[str]]) -> Iterator[str]:
    """Yield the problems that an earlier configuration has left in a network or its NICs.

    ``spec`` is the network as site.yml defines it, and ``network`` as oned has it. ``nics`` has [VM
    ID, network ID, driver, bridge] for the NICs of all VMs.
    """
    name = spec["name"]
    actual = _connection(network)
    if actual.vlan_id in map(str, spec.get("reserved_ids", ())):
        yield f"{name} has the automatic ID {actual.vlan_id}, which another network needs"
    if actual.port_name_too_long:
        yield f"{name} needs the device {actual.port}, whose name is too long for the kernel"
    is_bridged = actual.driver in BRIDGING
    was_tagged = is_bridged and actual.phydev and actual.vlan_id
    if was_tagged and "PHYDEV" not in spec.get("attributes", {}):
        yield f"{name} puts {actual.phydev} into its bridge, but site.yml has no such PHYDEV"
    drivers = (*BRIDGING, "dummy") if is_bridged else (actual.driver,)
    outdated_vms = dict.fromkeys(
        vm
        for vm, network_id, driver, bridge in nics
        if network_id == network["ID"] and (driver not in drivers or bridge != actual.bridge)
    )
    if outdated_vms:
        yield f"the VMs {', '.join(outdated_vms)} have an earlier driver or bridge of {name}"


def _is_on(value: object) -> bool:
    return value is True or str(value).upper().partition(" ")[0] in ("YES", LEASES_ONLY)
