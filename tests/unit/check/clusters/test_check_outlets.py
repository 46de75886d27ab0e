"""`b2ct check` ensures that fencing one node never powers off another."""

from __future__ import annotations

import pytest
import yaml

from b2ct.errors import Fault
from b2ct.load import read_site
from tests.support.sites.san_cluster import VALID_SAN_SITE


def fence_faults(tmp_path, first, second, nodes=("node1", "node2")):
    """Give two nodes one fence device each, and return the faults that `b2ct check` finds.

    ``first`` and ``second`` are an agent's name without ``fence_``, followed by its YAML options.
    """
    site = yaml.safe_load(VALID_SAN_SITE)
    for node, device in zip(nodes, (first, second), strict=True):
        agent, _, options = device.partition(" ")
        fence = {"agent": f"fence_{agent}", "options": yaml.safe_load(f"{{{options}}}")}
        fence["options"]["username"] = "b2ct"
        site["nodes"][node]["fence"] = [fence]
    return faults_of(tmp_path, site)


def faults_of(tmp_path, site):
    """Write the site data to site.yml, load it, and return its faults."""
    file = tmp_path / "site.yml"
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    # A fault does not stop loading, so such a site can still be drained and backed up.
    return [note for note in read_site(file).notes if isinstance(note, Fault)]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("wti ip: pdu, plug: '1'", "wti ip: pdu, plug: '1'"),
        ("wti ip: pdu, plug: 1", "wti ipaddr: PDU.example.org., port: '01'"),
        ("apc ip: pdu, plug: '1,2'", "apc_snmp ip: pdu, ipport: 161, plug: '3,2'"),
        ("apc ip: pdu, plug: 1+2, plug_separator: +", "apc ip: pdu, plug: 2"),
        ("apc ip: pdu, switch: 1, plug: 1", "apc ip: pdu, plug: 1"),
        ("wti ip: '2001:db8::1', plug: 1", "wti ip: '2001:db8:0::1', plug: 1"),
        ("virsh ip: host", "virsh ip: host, plug: node1"),
        ("xvm port: guest", "xvm port: guest"),
        ("openstack uuid: a1", "openstack uuid: a1"),
        ("bladecenter ip: chassis, plug: 3", "bladecenter ip: chassis, plug: 3"),
        ("ilo4_ssh ip: bmc", "ilo4_ssh ip: bmc"),
        ("ipmilan ip: bmc, plug: 1", "ipmilan ip: bmc, plug: 2"),
        ("ipmilan ip: bmc, ipport: 623", "redfish ip: bmc.example.org"),
    ],
)
def test_two_nodes_on_same_outlet_or_bmc_are_a_fault(tmp_path, first, second):
    """Each case is two nodes' fence devices ("AGENT OPTIONS") that switch the same thing."""
    (fault,) = fence_faults(tmp_path, first, second)
    assert fault.message.startswith("nodes.node2.fence[0].options: ")
    assert fault.message.endswith("would switch off node1 as well as node2")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("wti ip: pdu, plug: '1,2'", "wti ip: pdu, plug: '3,12'"),
        ("wti ip: pdu-a, plug: 1", "wti ip: pdu-b, plug: 1"),
        ("apc ip: pdu, switch: 1, plug: 1", "apc ip: pdu, switch: 2, plug: 1"),
        ("virsh ip: host", "virsh ip: host"),
        ("virsh ip: host, plug: 'vm-{node}'", "virsh ip: host, plug: 'vm-{node}'"),
        ("ipmilan ip: host, ipport: 6230", "ipmilan ip: host, ipport: 6231"),
        ("ipmilan ip: chassis, target: '0x82'", "ipmilan ip: chassis, target: '0x84'"),
        ("drac5 ip: chassis, plug: server-1", "drac5 ip: chassis, plug: server-2"),
        ("lpar ip: hmc, managed: a, plug: 1", "lpar ip: hmc, managed: b, plug: 1"),
    ],
)
def test_different_outlets_are_accepted(tmp_path, first, second):
    """Each case is two nodes' fence devices ("AGENT OPTIONS") that switch different things."""
    assert fence_faults(tmp_path, first, second) == []


def test_outlet_shared_with_node_outside_the_cluster_is_a_fault(tmp_path):
    device = "wti ip: pdu, plug: 4"
    (fault,) = fence_faults(tmp_path, device, device, ("control1", "node2"))
    assert "outlet 4 of pdu.example.org would switch off control1 as well as node2" in fault.message
    assert fault.hint == "give each node its own outlet in the option plug"


@pytest.mark.parametrize("plug", ["3, 1", "2:1"])
def test_shared_outlet_is_found_in_plug_syntax_of_non_pacemaker_node(tmp_path, plug):
    """control1's plug, as a list or as SWITCH:PLUG, includes node2's outlet 1 of switch 2.

    These forms are allowed for control1, because it is not in the Pacemaker cluster.
    """
    first = f"apc ip: pdu, plug: '{plug}'"
    (fault,) = fence_faults(
        tmp_path, first, "apc ip: pdu, switch: 2, plug: 1", ("control1", "node2")
    )
    assert fault.message.endswith("would switch off control1 as well as node2")


@pytest.mark.parametrize("plug", ["1, 2", "1 2", "1;2", "2:1", "Outlet 1"])
def test_plug_value_that_pacemaker_would_split_is_a_fault(tmp_path, plug):
    (fault,) = fence_faults(tmp_path, f"apc ip: pdu, plug: '{plug}'", "apc ip: pdu, plug: 8")
    assert f"Pacemaker would split the plug {plug!r}" in fault.message


@pytest.mark.parametrize(
    ("second_pdu", "with_previous", "fault_count"),
    [("a", True, 1), ("b", True, 0), ("a", False, 0)],
)
def test_same_outlet_twice_in_one_fencing_level_is_a_fault(
    tmp_path, second_pdu, with_previous, fault_count
):
    """``with_previous`` puts both devices in one level. Another PDU or level is accepted."""
    site = yaml.safe_load(VALID_SAN_SITE)
    first = {"agent": "fence_apc", "options": {"ip": "a", "plug": 1, "username": "b2ct"}}
    second = first | {
        "options": first["options"] | {"ip": second_pdu},
        "with_previous": with_previous,
    }
    site["nodes"]["node1"]["fence"] = [first, second]
    site_faults = faults_of(tmp_path, site)
    assert ["is named twice" in fault.message for fault in site_faults] == [True] * fault_count
