"""Whether virtual networks, and the machines on them, are filtered as site.yml says."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Any

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.network_changes import (
    Connection,
)
from testinfra.host import Host

from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.node.network_drivers import BRIDGING
from b2ct.node.packing import script
from b2ct.opennebula.frontend import Frontend, is_active

GROUPS = ("control",)
UNITS = ("opennebula",)
ROLES = ("opennebula_objects",)
#: The machines must be started anew.
LATER = ("test_machines_are_filtered", "test_networks_are_apart")

PROBE = script("oned_networks")

Record = Mapping[str, Any]


@pytest.fixture(scope="module")
def wanted(variables: Record) -> list[Record]:
    """Return the virtual networks of the site that use Linux bridges."""
    every = variables.get("opennebula_objects_networks") or ()
    bridged = [
        network for network in every if network.get("vn_mad") in (*FILTERING_DRIVERS, *BRIDGING)
    ]
    if not bridged:
        pytest.skip("no virtual network of site.yml uses a Linux bridge")
    return bridged


@pytest.fixture(scope="module")
def filtered(wanted: list[Record]) -> list[Record]:
    """Return those that have a driver that filters."""
    found = [network for network in wanted if network.get("vn_mad") in FILTERING_DRIVERS]
    if not found:
        pytest.skip("no virtual network of site.yml has a driver that filters")
    return found


@pytest.fixture(scope="module")
def cloud(host: Host, variables: Record, wanted: list[Record]) -> Record:
    """Return oned's networks of these, by name, and the cards of all machines."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    front = Frontend.of("", variables)
    owners = json.dumps({one["name"]: one.get("owner") or "" for one in wanted})
    where = (front.endpoint, front.auth_file, front.ca_file)
    done = host.run("python3 -c %s %s %s %s %s", PROBE, *where, owners)
    assert done.rc == 0, f"oned does not answer: {done.stderr.strip()[-300:]}"
    return dict(json.loads(done.stdout))


def test_networks_filter(cloud: Record, filtered: list[Record]) -> None:
    """Virtual networks have a driver that filters, and their security groups and no others"""
    problems = []
    for network in filtered:
        name = network["name"]
        found = cloud["networks"][network["name"]]
        if found is None:
            problems.append(f"{name} does not exist")
            continue
        if found["VN_MAD"] != network["vn_mad"]:
            problems.append(f"{name} has the driver {found['VN_MAD']}, not {network['vn_mad']}")
        if set(found["groups"]) != set(network.get("security_groups", found["groups"])):
            problems.append(
                f"{name} has the security groups {', '.join(found['groups']) or 'none'}"
            )
        problems += [
            f"{name} lacks {key}"
            for key in ("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING")
            if _is_yes(network.get("attributes", {}).get(key))
            and not _is_yes(found["attributes"].get(key))
        ]
    assert not problems, f"{'; '.join(problems)}: run the stage opennebula again"


@pytest.mark.usefixtures("filtered")
def test_machines_are_filtered(cloud: Record) -> None:
    """No VM has a NIC from the time when its network did not filter"""
    filtering = {
        one["ID"]
        for one in cloud["networks"].values()
        if one and one["VN_MAD"] in FILTERING_DRIVERS
    }
    machines = dict.fromkeys(
        machine
        for machine, network, driver, _ in cloud["cards"]
        if network in filtering and driver not in FILTERING_DRIVERS
    )
    assert not machines, (
        f"security groups do not apply to the VMs {', '.join(machines)}: a NIC keeps the"
        " driver with which it was created. Replace the VMs, or their NICs with onevm nic-detach"
        " and onevm nic-attach --ip"
    )
    if cloud["left_out"]:
        pytest.skip(f"as far as known they are, but {'; '.join(cloud['left_out'])}")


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
            problems += _remains(network, networks[network["name"]], cloud["cards"])
    assert not problems, (
        f"{'; '.join(problems)}: see docs/reference/virtual-networks.md, Changing a network"
    )


def _connection(network: Record) -> Connection:
    return Connection(*(network[key] or "" for key in ("VN_MAD", "BRIDGE", "PHYDEV", "VLAN_ID")))


def _remains(wanted: Record, network: Record, cards: list[list[str]]) -> Iterator[str]:
    name = wanted["name"]
    present = _connection(network)
    if present.vlan_id in map(str, wanted.get("reserved_ids", ())):
        yield f"{name} has the automatic ID {present.vlan_id}, which another network needs"
    if present.has_long_port:
        yield f"{name} needs the device {present.port}, whose name is too long for the kernel"
    is_bridged = present.driver in BRIDGING
    was_tagged = is_bridged and present.phydev and present.vlan_id
    if was_tagged and "PHYDEV" not in wanted.get("attributes", {}):
        yield f"{name} puts {present.phydev} into its bridge, but site.yml has no such PHYDEV"
    drivers = (*BRIDGING, "dummy") if is_bridged else (present.driver,)
    outdated = dict.fromkeys(
        machine
        for machine, number, driver, bridge in cards
        if number == network["ID"] and (driver not in drivers or bridge != present.bridge)
    )
    if outdated:
        yield f"the VMs {', '.join(outdated)} have an earlier driver or bridge of {name}"


def _is_yes(value: object) -> bool:
    return value is True or str(value).upper() == "YES"
