"""The hypervisors' port filter, with the real kernel: which frames pass a VM's port, and when."""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.derived.lvs_resolved import FIRST_MARK
from b2ct.inventory.virtual_networks import anti_spoofing_attributes
from b2ct.model.opennebula.cloud import CloudNetwork, CloudRange
from b2ct.shared.node.programs.port_filter.rules import MARK_BITS
from tests.support.network.port_filter import (
    HOST,
    IPV4,
    IPV6,
    LAN,
    MAC,
    VM1,
    VM2,
    Hypervisor,
    arp,
    discovery,
    ethernet,
    ip_packet,
    nic,
    udp,
    vm_xml,
)
from tests.support.network.vm_network import ROLE
from tests.support.network.vm_network_guard import load_guest_firewall
from tests.support.waiting import until

pytestmark = pytest.mark.integration

SSH_ONLY = (
    {"PROTOCOL": "TCP", "RULE_TYPE": "inbound", "RANGE": "22"},
    {"PROTOCOL": "ALL", "RULE_TYPE": "outbound"},
)
LINK_LOCAL = "fe80::ff:fe00:101"
#: Without the last octet of the MAC address in its option.
ROUTER_SOLICITATION = bytes.fromhex("85000000 00000000 0101 0200000001")
OWN_FRAMES = {
    "IPv4": udp(IPV4[VM1], IPV4[LAN]),
    "IPv6": udp(IPV6[VM1], IPV6[LAN]),
    "ARP": arp(IPV4[VM1]),
    "ARP probe": arp("0.0.0.0", IPV4[VM1]),
    "DHCP": udp("0.0.0.0", "255.255.255.255", (68, 67)),
    "RARP": ethernet(0x8035, bytes(28)),
    "solicitation": discovery(135, LINK_LOCAL, IPV6[LAN]),
    "duplicate detection": discovery(135, "::", IPV6[VM1], None),
    "advertisement": discovery(136, IPV6[VM1], IPV6[VM1]),
    "router solicitation": ip_packet(LINK_LOCAL, "ff02::2", 58, ROUTER_SOLICITATION + b"\1"),
    "first router solicitation": ip_packet("::", "ff02::2", 58, ROUTER_SOLICITATION[:8]),
}
FOREIGN_MAC_FRAMES = {
    "MAC of IPv4": udp(IPV4[VM1], IPV4[LAN], mac=MAC[VM2]),
    "MAC of ARP": arp(IPV4[VM1], mac=MAC[VM2]),
    "MAC of another protocol": ethernet(0x88B5, bytes(46), MAC[VM2]),
    "MAC in ARP": arp(IPV4[VM1], inner_mac=MAC[VM2]),
    "MAC in solicitation": discovery(135, IPV6[VM1], IPV6[LAN], MAC[VM2]),
    "MAC for routers": ip_packet(LINK_LOCAL, "ff02::2", 58, ROUTER_SOLICITATION + b"\2"),
    "MAC in advertisement": discovery(136, IPV6[VM1], IPV6[VM1], MAC[VM2]),
}
FOREIGN_IP_FRAMES = {
    "IPv4": udp(IPV4[VM2], IPV4[LAN]),
    "IPv6": udp(IPV6[VM2], IPV6[LAN]),
    "ARP": arp(IPV4[VM2]),
    "ARP probe": arp("0.0.0.0", IPV4[VM2]),
    "source of solicitation": discovery(135, IPV6[VM2], IPV6[LAN]),
    "link-local source": discovery(135, "fe80::ff:fe00:102", IPV6[LAN]),
    "target of advertisement": discovery(136, IPV6[VM1], IPV6[VM2]),
    "link-local target": discovery(136, IPV6[VM1], "fe80::ff:fe00:102"),
    "router advertisement": discovery(134, LINK_LOCAL, "::", None),
    "redirect": discovery(137, IPV6[VM1], IPV6[VM1], None),
}
NODE_FRAMES = {
    "ARP": arp(IPV4[HOST]),
    "IPv4": udp("192.0.2.3", IPV4[HOST], (9, 4124)),
    "advertisement": discovery(136, IPV6[VM1], IPV6[HOST]),
    "solicitation": discovery(135, IPV6[HOST], IPV6[LAN]),
}
#: Its ports are not those of any frame above, to which it would be a reply.
FROM_LAN = udp(IPV4[LAN], IPV4[VM1], (7, 7), MAC[LAN])


@pytest.fixture(scope="module")
def connected(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hypervisor]:
    hypervisor = Hypervisor(tmp_path_factory.mktemp("hypervisor"))
    try:
        hypervisor.connect()
        yield hypervisor
    finally:
        hypervisor.namespaces.close()


@pytest.fixture
def host(connected: Hypervisor) -> Hypervisor:
    """Provide a hypervisor whose filter has started before its VMs, and has no records."""
    state = connected.folder / "state"
    shutil.rmtree(state, ignore_errors=True)
    state.mkdir()
    (state / "inherited").touch()
    for name in ("guests.nft", "nftables.conf", "reloads"):
        (connected.folder / name).unlink(missing_ok=True)
    connected.configure()
    connected.run(f"nft flush ruleset; {connected.program} load")
    return connected


def passing(host: Hypervisor, frames: dict[str, bytes]) -> set[str]:
    return {name for name, frame in frames.items() if host.passes(frame)}


def is_closed(host: Hypervisor) -> bool:
    """Return whether nothing passes VM 1's port, in either direction."""
    return not (
        host.passes(OWN_FRAMES["ARP"])
        or host.passes(OWN_FRAMES["IPv4"], VM1, HOST)
        or host.passes(FROM_LAN, LAN, VM1)
        or host.passes(arp(IPV4[HOST], mac=MAC[HOST]), HOST, VM1)
    )


def pause(host: Hypervisor, service: subprocess.Popen[bytes]) -> None:
    """Stop the service at a moment when it does not hold the lock."""
    with (host.folder / "state/lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        service.send_signal(signal.SIGSTOP)
        status = Path(f"/proc/{service.pid}/status")
        until("the service has stopped", lambda: "(stopped)" in status.read_text())


@pytest.mark.main_path
def test_port_is_open_only_between_pre_and_clean(host: Hypervisor) -> None:
    assert is_closed(host)
    assert host.connects(LAN, HOST)
    assert "one-1-0, one-2-0 have no rules" in " ".join(host.check()["problems"])
    host.tell("pre", vm_xml(VM1, SSH_ONLY))
    for address in (IPV4[VM1], IPV6[VM1]):
        assert host.connects(LAN, VM1, 22, address)
        assert not host.connects(LAN, VM1, 80, address)
    assert host.connects(VM1, LAN)
    assert host.connects(HOST, VM1, 80)
    host.tell("clean", vm_xml(VM1))
    assert is_closed(host)


def test_vm_can_use_only_its_own_addresses(host: Hypervisor) -> None:
    host.tell("pre", vm_xml(VM1))
    assert passing(host, OWN_FRAMES) == set(OWN_FRAMES)
    assert passing(host, FOREIGN_MAC_FRAMES) == set()
    assert passing(host, FOREIGN_IP_FRAMES) == set()
    assert not host.passes(discovery(135, "::", IPV6[VM2], None))


def test_bridge_learns_no_foreign_mac_address(host: Hypervisor) -> None:
    """Frames for the bridges' own multicast addresses take another path through the kernel."""
    host.tell("pre", vm_xml(VM1))
    marker = "02:00:00:00:09:99"
    for target in ("ff:ff:ff:ff:ff:ff", "01:80:c2:00:00:0e", "01:80:c2:00:00:00"):
        assert not host.passes(ethernet(0x88CC, bytes(46), marker, target))
    assert marker not in host.run("bridge fdb show")


@pytest.mark.parametrize(
    "attributes",
    [{"FILTER_MAC_SPOOFING": "NO", "FILTER_IP_SPOOFING": "NO"}, {"VN_MAD": "bridge"}],
    ids=["filters off", "driver bridge"],
)
def test_unfiltered_vm_may_use_any_address_but_a_nodes(host: Hypervisor, attributes: dict) -> None:
    host.tell("pre", vm_xml(VM1, **attributes))
    for frames in (OWN_FRAMES, FOREIGN_MAC_FRAMES, FOREIGN_IP_FRAMES):
        assert passing(host, frames) == set(frames)
    assert passing(host, NODE_FRAMES) == set()


def test_unfiltered_vm_does_not_reach_its_host_at_the_address_of_lldp(host: Hypervisor) -> None:
    host.tell("pre", vm_xml(VM1, VN_MAD="bridge"))
    host.run("ip link set dev one-1-0 type bridge_slave group_fwd_mask 0")
    with host.socket_in(HOST, socket.AF_INET, socket.SOCK_DGRAM) as service:
        service.bind((IPV4[HOST], 9))
        host.passes(udp(IPV4[VM1], IPV4[HOST]))
        assert service.recv(9) == b"marker"
        host.passes(bytes.fromhex("0180c200000e") + udp("192.0.2.3", IPV4[HOST])[6:])
        with pytest.raises(TimeoutError):
            service.recv(9)


def test_guest_that_chooses_ipv6_addresses_cannot_take_a_lease(host: Hypervisor) -> None:
    host.tell("pre", vm_xml(VM1, FILTER_IP_SPOOFING="LEASES"))
    random_address = "2001:db8::8a3c:51d2:9e07:44b1"
    assert host.passes(udp(random_address, IPV6[LAN]))
    assert host.passes(discovery(136, random_address, random_address))
    assert passing(host, OWN_FRAMES) == set(OWN_FRAMES)
    assert passing(host, FOREIGN_IP_FRAMES) == set()


def test_aliases_and_floating_addresses_pass_until_they_are_detached(host: Hypervisor) -> None:
    alias = {"NIC_ID": 1, "PARENT_ID": 0, "BRIDGE": "br0", "IP": "192.0.2.110"}
    floating = {"VROUTER_IP": "192.0.2.111", "VROUTER_IP6": "2001:db8::111"}
    host.tell("post", vm_xml(VM1, others=[("NIC_ALIAS", alias)], **floating))
    assert host.passes(arp("192.0.2.110"))
    assert host.passes(discovery(136, IPV6[VM1], "2001:db8::111"))
    host.tell("clean", vm_xml(VM1, others=[("NIC_ALIAS", alias | {"ATTACH": "YES"})], **floating))
    assert not host.passes(arp("192.0.2.110"))
    host.tell("clean", vm_xml(VM1, others=[("PCI", {"ATTACH": "YES"})], **floating))
    assert host.passes(arp("192.0.2.111"))
    host.tell("clean", vm_xml(VM1, ATTACH="YES"))
    assert is_closed(host)


@pytest.mark.parametrize(
    ("rule", "is_open"),
    [
        ({"PROTOCOL": "TCP", "RANGE": "70:90,80,85:100"}, True),
        ({"PROTOCOL": "UDP"}, False),
        ({"PROTOCOL": "ICMP", "ICMP_TYPE": 8}, False),
        ({"PROTOCOL": "ALL", "IP": "192.0.2.100", "SIZE": 3}, True),
        ({"PROTOCOL": "ALL", "IP": "192.0.2.100", "SIZE": 2}, False),
        ({"PROTOCOL": "TCP", "IP": "192.0.2.0", "SIZE": 2**32}, True),
        ({"PROTOCOL": "TCP", "SIZE": 200, "MAC": MAC[VM1]}, False),
        ({"PROTOCOL": "TCP", "SECURITY_GROUP_ID": 7}, False),
        ({"PROTOCOL": "TCP", "RANGE": "80 } accept #"}, False),
        ({"PROTOCOL": "TCP", "RANGE": "80:99999"}, False),
    ],
)
def test_rule_between_two_vms_of_a_host(host: Hypervisor, rule: dict, is_open: bool) -> None:
    host.tell("pre", vm_xml(VM2))
    host.tell("update_sg", vm_xml(VM1, [rule | {"RULE_TYPE": "inbound"}]))
    assert host.connects(VM2, VM1) == is_open
    assert not host.connects(VM1, VM2)


@pytest.mark.parametrize(
    "attributes",
    [{"TARGET": "one-2-0"}, {"TARGET": 'a" b'}, {"MAC": "x"}, {"IP6_LINK": "fe80::1%a b"}],
    ids=str,
)
def test_malformed_nic_is_refused_and_changes_nothing(host: Hypervisor, attributes: dict) -> None:
    host.tell("pre", vm_xml(VM2))
    result = host.step("pre", vm_xml(VM1, **attributes))
    assert result.returncode == 1
    assert result.stderr.startswith(b"b2ct-port-filter: ")
    assert host.connects(VM2, LAN)
    assert host.check()["unrecorded"] == ["1"]


def test_concurrent_changes_never_open_a_port_or_break_a_connection(host: Hypervisor) -> None:
    host.tell("pre", vm_xml(VM1, SSH_ONLY))
    changes = [host.argv("load") for _ in range(6)]
    with host.connection(LAN, VM1, 22) as ends:
        assert ends
        processes = [subprocess.Popen(argv) for argv in changes]
        while any(process.poll() is None for process in processes):
            assert not host.passes(FROM_LAN, LAN, VM1)
        ends[0].send(b"marker")
        ends[1].settimeout(None)
        assert ends[1].recv(9) == b"marker"
    assert [process.returncode for process in processes] == [0] * 6


def test_arriving_vm_keeps_connections_that_its_new_host_has_not_seen(host: Hypervisor) -> None:
    segment = bytes.fromhex("01bb 9c40 00000001 00000001 50") + b"%c" + bytes(6)
    acknowledgement = ip_packet(IPV4[LAN], IPV4[VM1], 6, segment % 0x10, MAC[LAN])
    host.tell("pre", vm_xml(VM1, SSH_ONLY))
    assert not host.passes(acknowledgement, LAN, VM1)
    host.tell("pre migrate", vm_xml(VM1, SSH_ONLY))
    assert host.passes(acknowledgement, LAN, VM1)
    assert not host.connects(LAN, VM1, 80)
    # In a migration to another datastore, the source is the same host.
    host.tell("clean migrate", vm_xml(VM1, SSH_ONLY))
    assert host.connects(LAN, VM1, 22)


@pytest.mark.parametrize(
    "flush",
    [
        "nft flush ruleset",
        "nft flush table bridge b2ct_ports",
        "nft flush table inet b2ct_ports",
        *(
            f"nft flush chain bridge b2ct_ports {chain}"
            for chain in ("sources", "inbound", "reach", "sources_one-1-0", "inbound_one-1-0")
        ),
    ],
)
def test_flush_opens_nothing_and_the_rules_come_back(host: Hypervisor, flush: str) -> None:
    """The service is paused during the flush, to show the state before it reacts."""
    host.configure(isolate=True)
    host.tell("pre", vm_xml(VM1, SSH_ONLY))
    with host.service() as service:
        pause(host, service)
        host.run(flush)
        assert not host.passes(FROM_LAN, LAN, VM1)
        assert not host.passes(FOREIGN_IP_FRAMES["ARP"])
        assert not host.connects(VM1, HOST)
        assert "are lost" in host.check()["problems"][0]
        service.send_signal(signal.SIGCONT)
        until("the loss is reported", lambda: host.check()["notes"])
        assert host.connects(LAN, VM1, 22)
        assert not host.connects(LAN, VM1, 80)


def test_filter_needs_neither_iptables_nor_its_service(host: Hypervisor) -> None:
    host.tell("pre", vm_xml(VM1, SSH_ONLY))
    host.run("iptables -F; ip6tables -F")
    assert host.connects(LAN, VM1, 22)
    assert not host.connects(LAN, VM1, 80, IPV6[VM1])
    assert "a flush would open" in " ".join(host.check()["problems"])


def test_rules_against_vlan_tags_come_back_with_the_ports(host: Hypervisor) -> None:
    variables = {"base_firewall_guest_ports": ["one-*"]}
    load_guest_firewall(host.namespaces, HOST, variables, host.folder)
    host.run("nft flush ruleset")
    host.tell("pre", vm_xml(VM1))
    assert "bridge b2ct_guests" in host.run("nft list tables")


def test_vms_that_are_older_than_the_filter_keep_their_traffic(host: Hypervisor) -> None:
    shutil.rmtree(host.folder / "state")
    host.run("nft flush ruleset")
    with host.service():
        assert host.connects(LAN, VM1, 80)
        assert host.check()["unrecorded"] == ["1", "2"]
        host.tell("update_sg", vm_xml(VM2))
        pool = f"<VM_POOL>{vm_xml(VM1, SSH_ONLY)}{vm_xml(VM2, [])}</VM_POOL>"
        subprocess.run(host.argv("adopt"), input=pool.encode(), check=True)
        assert host.check() == {"problems": [], "notes": [], "unrecorded": []}
        assert host.connects(VM2, VM1, 22)
        assert not host.connects(VM2, VM1, 80)


def test_alias_of_another_bridge_grants_no_address(host: Hypervisor) -> None:
    alias = {"NIC_ID": 1, "PARENT_ID": 0, "BRIDGE": "br9", "IP": IPV4[VM2], "IP6": IPV6[VM2]}
    host.tell("pre", vm_xml(VM1, others=[("NIC_ALIAS", alias)]))
    assert passing(host, FOREIGN_IP_FRAMES) == set()


def test_nic_without_a_lease_cannot_use_its_networks_ranges(host: Hypervisor) -> None:
    static = "2001:db8::1:0:0:10"
    ranges = [
        CloudRange(type="IP4", ip=IPV4[VM1], size=9),
        CloudRange(type="IP6_STATIC", ip6="2001:db8::1:0:0:f", size=300, prefix_length=64),
        CloudRange(type="IP6", size=9),
    ]
    attributes = anti_spoofing_attributes(CloudNetwork(), ranges)
    host.tell("pre", vm_xml(VM1, IP=None, **attributes))
    assert passing(host, FOREIGN_IP_FRAMES) == set()
    assert not host.passes(udp(static, IPV6[LAN]))
    assert not host.passes(discovery(136, IPV6[VM1], static))
    for free in ("2001:db8::1:0:0:e", "2001:db8::1:0:1:10"):
        assert host.passes(discovery(136, free, free))
    assert host.passes(arp("192.0.2.110"))
    host.tell("pre", vm_xml(VM1, IP6=static, **attributes))
    assert host.passes(discovery(136, static, static))
    assert host.passes(arp(IPV4[VM1]))


@pytest.mark.parametrize(
    ("settings", "open_tags"),
    [
        ({}, set()),
        ({"trunks": {"br9": ["30"]}}, set()),
        ({"trunks": {"br*": ["0-30", "30"]}}, {"8100001e"}),
        ({"all_tags": True}, {"8100001e", "81000028", "88a8001e"}),
    ],
)
def test_only_allowed_vlan_tags_pass(host: Hypervisor, settings: dict, open_tags: set) -> None:
    host.configure(**settings)
    host.tell("pre", vm_xml(VM1))
    tags = ("81000000", "8100e000", "88a80000", "8100001e", "81000028", "88a8001e")
    for source, target in ((VM1, LAN), (LAN, VM1)):
        frame = ethernet(0x88B5, bytes(46), MAC[source])
        passed = set()
        for tag in tags:
            # The receiver's kernel removes the tag.
            if host.passes(frame[:12] + bytes.fromhex(tag) + frame[12:], source, target, frame):
                passed.add(tag)
        assert passed == open_tags


def many_rules(count: int) -> list[dict]:
    rule = {"PROTOCOL": "TCP", "RULE_TYPE": "inbound"}
    return [rule | {"RANGE": f"{port},{port + 30000}"} for port in range(1, count + 1)]


def test_step_leaves_the_rules_of_other_vms_alone(host: Hypervisor) -> None:
    """A rule's handle changes when it is loaded again, and a set in a rule is slow to load."""
    host.tell("pre", vm_xml(VM1, many_rules(3)))
    listing = "nft --handle list chain bridge b2ct_ports inbound_one-1-0"
    before = host.run(listing)
    assert "dport {" not in before
    for action in ("pre", "clean", "pre"):
        host.tell(action, vm_xml(VM2))
        assert host.run(listing) == before
        assert "are lost" not in str(host.check())
    assert host.connects(VM2, VM1, 30002)


def test_vm_with_too_many_rules_is_refused(host: Hypervisor) -> None:
    nics = [("NIC", nic(VM1, NIC_ID=index, TARGET=f"one-1-{index}")) for index in range(1, 8)]
    result = host.step("pre", vm_xml(VM1, many_rules(300), nics))
    assert b"need 4200 filter rules" in result.stderr
    assert result.returncode == 1
    assert is_closed(host)


def test_context_variable_cannot_keep_a_record(host: Hypervisor) -> None:
    for action in ("pre", "clean"):
        host.tell(action, vm_xml(VM1, others=[("CONTEXT", {"ATTACH": "YES"})]))
    assert is_closed(host)


def test_record_without_a_port_expires(host: Hypervisor) -> None:
    state = host.folder / "state"
    host.tell("pre", vm_xml(VM1))
    host.tell("pre", vm_xml(VM2, NIC_ID=7, TARGET="one-2-7"))
    os.utime(state / "1.xml", (0, 0))
    with host.service():
        until("the port is missed", (state / "2.absent").exists, 20)
        assert (state / "2.xml").exists()
        os.utime(state / "2.absent", (0, 0))
        host.run("nft add table inet event")
        until("its rules are gone", lambda: "one-2-7" not in host.run("nft list ruleset"))
    assert [file.name for file in state.glob("[12].*")] == ["1.xml"]


@pytest.mark.parametrize("finder", ["step", "load", "service"])
def test_firewalls_come_back_before_the_ports_open(host: Hypervisor, finder: str) -> None:
    own_file = ROLE.parent / "base/templates/etc/nftables.conf.j2"
    own_lines = own_file.read_text().splitlines()[3:6]
    (host.folder / "nftables.conf").write_text("\n".join([*own_lines, "add table inet b2ct\n"]))
    host.tell("pre", vm_xml(VM1))
    with host.service() as service:
        pause(host, service)
        host.run("nft flush ruleset")
        if finder == "step":
            host.tell("pre", vm_xml(VM2))
        elif finder == "load":
            host.run(f"{host.program} load")
        else:
            service.send_signal(signal.SIGCONT)
        until("the loss is reported", lambda: host.check()["notes"], 20)
        assert host.connects(LAN, VM1)
    assert "inet b2ct\n" in host.run("nft list tables")
    reloads = (host.folder / "reloads").read_text().split()
    assert reloads == ["nftables.service", "firewalld.service", "b2ct-vm-gateway.service"]


def test_foreign_firewall_that_flushes_is_not_reloaded(host: Hypervisor) -> None:
    (host.folder / "nftables.conf").write_text("flush ruleset\n")
    reloads = host.folder / "reloads"
    reloads.touch()
    with host.service():
        host.run("nft flush ruleset")
        until("the firewalls are back", lambda: "gateway" in reloads.read_text())
    assert "nftables" not in reloads.read_text()


def test_marks_leave_those_of_lvs_alone() -> None:
    assert not any(mark & MARK_BITS for mark in range(FIRST_MARK, FIRST_MARK + 1000))
