"""What the port filter lets bridged VMs reach, from site.yml to the real kernel."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from pathlib import Path

import jinja2
import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site, read_site
from tests.support.network.port_filter import (
    HOST,
    IPV4,
    LAN,
    MAC,
    VM1,
    VM2,
    Hypervisor,
    arp,
    ip_packet,
    nic,
    udp,
    vm_xml,
)
from tests.support.network.vm_network import ROLE
from tests.support.sites.site_texts import BASE
from tests.support.waiting import until

pytestmark = pytest.mark.integration

NODE_ROLE = ROLE.parent / "opennebula_node"
#: The VMs share the nodes' subnet. The cache's BMC has a public address.
SITE = BASE.replace(
    "      gateway: 10.20.0.1\n",
    "      gateway: 10.20.0.1\n      vm_ranges: [10.20.0.100-10.20.0.199]\n"
    "    allow: [{to: 10.50.0.7, ports: [2049]}]\n",
).replace("{device: eno1}", "{device: eno1, bridge: br-service}") + (
    "  cache1:\n    roles: [cache]\n    hardware: box\n    serial: SN0004\n"
    "    nics: [eno1, ens1f0, ens1f1]\n"
    "    addresses: {service: 10.20.0.31}\n    board: {url: 'https://203.0.113.9', user: a}\n"
    "nfs: {soft: {source: '10.20.0.9:/soft', mount: /srv/soft}}\n"
)
CACHE_MACS = (
    '    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12",'
    ' ens1f1: "52:54:00:20:02:13"}\n'
)
VM_ADDRESS = "10.20.0.101"
OPEN = {
    "the internet": ("198.51.100.1", 443),
    "a VM": ("10.20.0.150", 22),
    "a VM of another network": ("10.30.1.5", 22),
    "OneGate": ("10.20.0.11", 443),
    "Squid": ("10.20.0.31", 3128),
    "an allowed server": ("10.50.0.7", 2049),
}
CLOSED = {
    "ssh": ("10.20.0.11", 22),
    "monitoring": ("10.20.0.11", 4124),
    "migration": ("10.20.0.21", 49152),
    "a console": ("10.20.0.21", 5900),
    "NFS": ("10.20.0.9", 2049),
    "a BMC": ("203.0.113.9", 443),
    "an unlisted device": ("10.20.0.250", 443),
    "the router": ("10.20.0.1", 443),
    "an unlisted network": ("172.16.0.9", 3260),
    "another port of an allowed server": ("10.50.0.7", 22),
}


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hypervisor]:
    hypervisor = Hypervisor(tmp_path_factory.mktemp("hypervisor"))
    try:
        hypervisor.connect()
        yield hypervisor
    finally:
        hypervisor.namespaces.close()


def configure(host: Hypervisor, variables: dict) -> None:
    """Write the filter's settings as the role does."""
    defaults = yaml.safe_load((NODE_ROLE / "defaults/main.yml").read_text())
    environment = jinja2.Environment(undefined=jinja2.StrictUndefined)
    environment.filters["to_nice_json"] = json.dumps
    template = (NODE_ROLE / "templates/etc/b2ct/port-filter.json.j2").read_text()
    own_variables = {"inventory_hostname": "node1", "hostvars": {"node1": variables}}
    private = {"__opennebula_node_addresses": variables["opennebula_node_addresses"]}
    text = environment.from_string(template).render(
        defaults | variables | private, ansible_managed="", **own_variables
    )
    host.configure(**json.loads(text))


def variables_of(folder: Path, text: str) -> dict:
    (folder / "site.yml").write_text(text)
    return inventory(load_site(folder / "site.yml")).host_variables["node1"]


def accepting(text: str, risk: str) -> str:
    return text.replace("\nsite:\n", f"\nsite:\n  accepted_risks: [{risk}]\n")


def reached(host: Hypervisor, targets: dict[str, tuple[str, int]], mac: str = MAC[LAN]) -> set[str]:
    """Return the targets for which a VM's first TCP segment leaves the host."""
    names = set()
    for name, (address, port) in targets.items():
        segment = bytes.fromhex(f"9c40 {port:04x} 00000001 00000000 5002") + bytes(6)
        frame = bytes.fromhex(mac.replace(":", "")) + ip_packet(VM_ADDRESS, address, 6, segment)[6:]
        if host.passes(frame):
            names.add(name)
    return names


@pytest.mark.parametrize("driver", ["fw", "bridge"])
def test_vm_on_the_nodes_subnet_reaches_only_what_it_needs(host, driver, tmp_path) -> None:
    variables = variables_of(tmp_path, SITE)
    configure(host, variables)
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS, VN_MAD=driver))
    assert reached(host, OPEN | CLOSED) == set(OPEN)
    dns_server = str(load_site(tmp_path / "site.yml").site.dns.servers[0])
    assert host.passes(udp(VM_ADDRESS, dns_server, (9, 53)))
    assert host.passes(udp(VM_ADDRESS, "10.20.0.255"))
    assert not host.passes(udp(VM_ADDRESS, "10.20.0.255", (9, 623)))
    # A frame for a VM's MAC address passes, but never with the address of equipment.
    assert reached(host, CLOSED, "02:00:00:00:09:09") >= {"an unlisted network"}
    assert reached(host, CLOSED, "02:00:00:00:09:09").isdisjoint({"ssh", "NFS", "a BMC"})


def test_each_port_that_is_meant_for_nodes_is_closed(tmp_path) -> None:
    variables = variables_of(tmp_path, SITE + "monitoring: {}\n")
    services = {entry["name"] for entry in variables["opennebula_node_open_ports"]}
    assert services - {"wpad", "time server"} == {
        *("OpenNebula", "squid", "name server", "gateway", "allow")
    }


def test_isolation_can_be_switched_off(host, tmp_path) -> None:
    configure(host, variables_of(tmp_path, SITE + "opennebula: {isolate_vms: false}\n"))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, CLOSED) == set(CLOSED) - {"monitoring", "migration"}


def test_hypervisor_with_dhcp_gets_no_migration_or_monitoring_from_vms(host, tmp_path) -> None:
    """Its address is unknown, so the nodes' firewalls admit the whole subnet."""
    text = SITE + "opennebula: {isolate_vms: false}\n"
    targets = {"node": ("10.20.0.222", 49215), "VM": ("10.20.0.150", 49215)}
    configure(host, variables_of(tmp_path, text))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, targets) == set(targets)
    configure(host, variables_of(tmp_path, text.replace("service: 10.20.0.21", "service: dhcp")))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, targets) == {"VM"}
    assert reached(host, targets, "02:00:00:00:09:09") == set(targets)
    for address in ("10.20.0.222", "10.20.0.255", "255.255.255.255"):
        assert not host.passes(udp(VM_ADDRESS, address, (9, 4124)))


def test_node_with_dhcp_serves_vms_although_it_has_a_fixed_address_elsewhere(
    host, tmp_path
) -> None:
    text = SITE.replace("service: 10.20.0.11", "service: dhcp, private: 10.30.0.11")
    targets = {"OneGate": ("10.20.0.222", 443), "ssh": ("10.20.0.222", 22)}
    configure(host, variables_of(tmp_path, text))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, targets) == set()
    (hazard,) = read_site(tmp_path / "site.yml").hazards
    assert "add dhcp_service_ports to site.accepted_risks" in hazard.hint
    configure(host, variables_of(tmp_path, accepting(text, "dhcp_service_ports")))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, targets) == {"OneGate"}


def test_nodes_that_all_have_dhcp_serve_vms(host, tmp_path) -> None:
    """The role then looks up the nodes' addresses."""
    text = SITE.replace("    nics: [eno1, ens1f0, ens1f1]\n", CACHE_MACS)
    for address in ("10.20.0.11", "10.20.0.21", "10.20.0.31"):
        text = text.replace(f"service: {address}", "service: dhcp")
    variables = variables_of(tmp_path, accepting(text, "dhcp_service_ports"))
    assert not variables["opennebula_node_addresses"]
    configure(host, variables | {"opennebula_node_addresses": ["10.20.0.11", "10.20.0.21"]})
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert reached(host, OPEN) == set(OPEN)
    assert reached(host, CLOSED).isdisjoint({"ssh", "monitoring", "migration", "NFS", "a BMC"})


@pytest.mark.parametrize(
    ("variables", "all_tags"),
    [({}, False), ({"base_firewall_guest_ports": []}, True)],
)
def test_only_an_explicit_setting_allows_all_vlan_tags(host, variables, all_tags) -> None:
    trunks = {"br0": ["7"]}
    configure(
        host, variables | {"opennebula_node_addresses": [], "base_firewall_guest_trunks": trunks}
    )
    settings = json.loads((host.folder / "port-filter.json").read_text())
    assert (settings["all_tags"], settings["trunks"]) == (all_tags, trunks)


def test_role_defaults_close_the_nodes_but_let_them_connect_to_vms(host) -> None:
    configure(host, {"opennebula_node_addresses": [IPV4[HOST], IPV4[LAN]]})
    for vm in (VM1, VM2):
        host.tell("pre", vm_xml(vm))
    for node in (HOST, LAN):
        assert not host.connects(VM1, node, 22)
        assert host.connects(VM1, node, 3128)
        assert host.connects(node, VM1, 22)
    assert host.connects(VM1, VM2, 22)


def test_role_defaults_close_link_local_addresses_of_the_host(host) -> None:
    configure(host, {"opennebula_node_addresses": [IPV4[HOST]]})
    host.tell("pre", vm_xml(VM1, FILTER_IP_SPOOFING="LEASES"))
    to_host = bytes.fromhex(MAC[HOST].replace(":", ""))
    for source, target in ((IPV4[VM1], "169.254.1.2"), ("fe80::ff:fe00:101", "fe80::1:2")):
        frame = udp(source, target)[6:]
        assert not host.passes(to_host + frame, target=HOST)
        assert host.passes(bytes.fromhex("020000000909") + frame)


def dhcp_answer(client_mac: str, target: str, port: int) -> bytes:
    message = bytes([2, 1, 6]) + bytes(25) + bytes.fromhex(client_mac.replace(":", "")) + bytes(10)
    header = struct.pack("!HHHH", 67, port, 8 + len(message), 0)
    return ip_packet(VM_ADDRESS, target, 17, header + message)


@pytest.mark.parametrize(("target", "port"), [("255.255.255.255", 68), ("10.20.0.1", 67)])
def test_vm_is_a_dhcp_server_only_for_vms(host, tmp_path, target: str, port: int) -> None:
    configure(host, variables_of(tmp_path, SITE))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert host.passes(dhcp_answer(MAC[VM2], target, port))
    assert not host.passes(dhcp_answer(MAC[LAN], target, port))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS, FILTER_IP_SPOOFING="NO"))
    assert host.passes(dhcp_answer(MAC[LAN], target, port))


def test_nic_without_a_lease_cannot_pass_for_the_gateway_or_equipment(host, tmp_path) -> None:
    configure(host, variables_of(tmp_path, SITE))
    host.tell("pre", vm_xml(VM1, IP=None, FILTER_IP_SPOOFING="LEASES 10.20.0.100-10.20.0.199"))
    addresses = ("10.20.0.1", "10.20.0.9", "10.20.0.222")
    assert [address for address in addresses if host.passes(arp(address))] == ["10.20.0.222"]


def test_broadcasts_do_not_reach_the_ports_that_admit_nodes(host, tmp_path) -> None:
    configure(host, variables_of(tmp_path, SITE))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS, FILTER_IP_SPOOFING="NO"))
    assert host.passes(udp(VM_ADDRESS, "239.0.0.9", (9, 8472)))
    assert not host.passes(udp("10.20.0.21", "239.0.0.9", (9, 8472)))
    # With DHCP, the VXLAN port admits the whole subnet.
    configure(host, variables_of(tmp_path, SITE.replace("service: 10.20.0.21", "service: dhcp")))
    host.tell("pre", vm_xml(VM1, IP=VM_ADDRESS))
    assert not host.passes(udp(VM_ADDRESS, "239.0.0.9", (9, 8472)))


def test_port_with_a_name_of_the_admins_choice_is_isolated(host) -> None:
    configure(host, {"opennebula_node_addresses": [IPV4[LAN]]})
    host.run("ip link set one-2-0 down; ip link set one-2-0 name uplink7 up")
    try:
        until("the port forwards", lambda: host.run("bridge link").count("forwarding") == 3)
        host.tell("pre", vm_xml(VM2, TARGET="uplink7"))
        assert host.connects(VM2, LAN, 3128)
        assert not host.connects(VM2, LAN, 22)
    finally:
        host.run("ip link set uplink7 down; ip link set uplink7 name one-2-0 up")
        until("the port forwards", lambda: host.run("bridge link").count("forwarding") == 3)


@pytest.mark.parametrize(
    ("risk", "xml"),
    [
        ("open_vswitch", vm_xml(VM1, VN_MAD="ovswitch", BRIDGE_TYPE="openvswitch")),
        ("open_vswitch", vm_xml(VM1, VN_MAD="own", BRIDGE_TYPE="openvswitch_dpdk")),
        ("pci_nics", vm_xml(VM1, others=[("PCI", nic(VM1, TYPE="NIC", NIC_ID=1))])),
    ],
    ids=["ovswitch", "dpdk", "pci"],
)
def test_nic_that_bypasses_the_filter_needs_an_accepted_risk(host, tmp_path, risk, xml) -> None:
    (other,) = {"open_vswitch", "pci_nics"} - {risk}
    configure(host, variables_of(tmp_path, accepting(SITE, other)))
    result = host.step("pre", xml)
    assert result.returncode
    assert f"add {risk} to site.accepted_risks" in result.stderr.decode()
    configure(host, variables_of(tmp_path, accepting(SITE, risk)))
    host.tell("pre", xml)
