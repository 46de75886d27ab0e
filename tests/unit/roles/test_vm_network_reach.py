"""Tests that VMs can reach nothing in the site except what an allow list opens.

Each address here belongs to a network namespace of the test. ``outside`` simulates the router and
everything behind it. It runs no servers, so a refused connection proves that a packet arrived.
"""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from b2ct.derived.equipment import infrastructure_endpoints
from b2ct.derived.reach import blocked_subnets, spare_address
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.verify.reach import reaches
from tests.support.network.vm_network import (
    SITE,
    Namespaces,
    ping,
    render_template,
    start_gateway,
    unit_commands,
    variables_by_node,
)
from tests.support.network.vm_network_guard import load_guest_firewall
from tests.support.sites.san_cluster import VALID_SAN_SITE as WITH_SAN
from tests.support.sites.site_texts import BASE, alter_site_text, notes_of, problems_of
from tests.support.waiting import until

pytestmark = pytest.mark.integration

BMC = "203.0.113.21"
PORTAL = "203.0.113.40"
PUBLIC = "192.0.2.200"
INTERNET = "198.51.100.1"
MIRROR = "172.16.0.8"
FILE_SERVER = "172.16.5.5"
OFFICE = "192.168.7.7"
LINK_LOCAL = "169.254.7.7"
ALLOW = f"    allow: [{{to: {FILE_SERVER}, ports: [2049, 7000-7010]}}, {{to: 172.16.9.0/24}}]\n"
FULL_SITE = (
    SITE.replace("    nat: true\n", f"    nat: true\n{ALLOW}")
    .replace("servers: [192.0.2.53]", "servers: [172.16.0.53]")
    .replace(
        "networks:\n", "networks:\n  campus: {purpose: public, ipv4: {subnet: 192.0.2.0/24}}\n"
    )
    .replace(
        "  release: almalinux-9\n",
        f"  release: almalinux-9\n  mirrors: {{almalinux-9: {{url: 'https://{MIRROR}:8080/a'}}}}\n",
    )
    .replace(
        "    serial: SN0002\n",
        f"    serial: SN0002\n    fence: [{{agent: fence_ipmilan, options: {{ip: {BMC}}}}}]\n",
    )
)
OUTSIDE_ADDRESSES = (BMC, PORTAL, PUBLIC, INTERNET, MIRROR, FILE_SERVER, OFFICE, LINK_LOCAL)
PROBE_SCRIPT = """
import socket, sys
for target in sys.argv[1:]:
    address, port = target.split(":")
    try:
        socket.create_connection((address, int(port)), 0.3).close()
    except ConnectionRefusedError:
        print(target)
    except OSError:
        pass
"""


@pytest.fixture
def host_vars(tmp_path: Path) -> dict[str, dict[str, Any]]:
    """Provide each node's inventory variables for ``FULL_SITE``."""
    return variables_by_node(tmp_path, FULL_SITE)


@pytest.fixture
def site(tmp_path: Path, host_vars: dict[str, dict[str, Any]]) -> Iterator[Namespaces]:
    """Provide a gateway and a hypervisor on a switch, and a VM behind NAT on the latter."""
    namespaces = Namespaces()
    try:
        for name in ("lan", "outside", "control1", "node1", "vm"):
            namespaces.add(name)
        namespaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        namespaces.plug("outside", "eth0", "lan", "switch", "10.20.0.1/24", "10.20.0.31/24")
        outside_addresses = (*OUTSIDE_ADDRESSES, "172.16.0.53", "172.16.9.1")
        namespaces.run(
            "outside",
            "\n".join(f"ip address add {address}/32 dev lo" for address in outside_addresses),
        )
        for name in ("control1", "node1"):
            namespaces.plug(
                name, "eno1", "lan", "switch", f"{host_vars[name]['vm_network_address']}/24"
            )
            namespaces.run(name, "ip route add default via 10.20.0.1")
            namespaces.run(name, render_template("usr/libexec/b2ct/vm-network", host_vars[name]))
        namespaces.run("control1", "ip address add 10.20.0.5/24 dev eno1")
        start_gateway(namespaces, tmp_path, host_vars["control1"])
        namespaces.plug("vm", "eth0", "node1", "br-vms", "10.213.0.11/22")
        namespaces.run("vm", "ip route add default via 10.213.0.1")
        assert ping(namespaces, "vm", "10.213.0.1")
        yield namespaces
    finally:
        namespaces.close()


def reachable(site: Namespaces, source: str, *targets: str) -> list[str]:
    """Return the ``address:port`` targets that a TCP connection from ``source`` reaches."""
    return site.run(source, f"{sys.executable} -c '{PROBE_SCRIPT}' {' '.join(targets)}").split()


def add_packet_counter(site: Namespaces, name: str, nft_match: str) -> None:
    """Start counting matching packets that pass a namespace's input firewall."""
    chain = "add chain inet seen c { type filter hook input priority 100; }"
    site.run(name, f"nft 'add table inet seen; {chain}; add rule inet seen c {nft_match} counter'")


def packets_arrived(site: Namespaces, name: str) -> bool:
    return "packets 0 " not in site.run(name, "nft list table inet seen")


def test_vm_behind_nat_reaches_only_internet_and_allowed_services(site: Namespaces) -> None:
    """As a control, the gateway node control1 reaches every target that is blocked for the VM."""
    blocked = [
        f"{address}:443" for address in (BMC, PUBLIC, MIRROR, FILE_SERVER, OFFICE, LINK_LOCAL)
    ]
    blocked += [
        f"{address}:22" for address in ("10.213.0.1", "10.20.0.11", "10.20.0.5", "10.20.0.21")
    ]
    allowed = [f"{INTERNET}:22", f"{MIRROR}:8080", "172.16.0.53:53", "10.20.0.31:3128"]
    allowed += ["10.20.0.11:443", "10.20.0.5:443", "10.213.0.1:443"]
    allowed += [f"{FILE_SERVER}:2049", f"{FILE_SERVER}:7005", "172.16.9.1:22"]
    assert reachable(site, "control1", *blocked) == blocked
    assert reachable(site, "vm", *blocked, *allowed) == allowed
    assert reachable(site, "control1", "10.213.0.11:22"), "the way of ssh -J"


def test_gateway_drops_ipv6_from_vms(site: Namespaces) -> None:
    site.run("control1", "ip address add fe80::1/64 dev b2ct-gateway nodad")
    site.run("vm", "ip address add fe80::2/64 dev eth0 nodad")
    assert not ping(site, "vm", "fe80::1%eth0")


def test_stopping_gateway_never_forwards_without_firewall_rules(
    site: Namespaces, host_vars: dict[str, dict[str, Any]]
) -> None:
    """This holds at each step of the stop, and after the firewall has flushed all rules.

    ``beside`` is a host on a bridge that site.yml does not know, and shows whether control1 still
    routes.
    """
    site.add("beside")
    site.run("control1", "ip link add other type bridge; ip link set other up")
    site.run("control1", "ip address add 10.99.0.1/24 dev other")
    site.plug("beside", "eth0", "control1", "other", "10.99.0.2/24")
    site.run("beside", "ip route add default via 10.99.0.1")
    site.run("outside", "ip route add 10.99.0.0/24 via 10.20.0.11")
    assert ping(site, "beside", "10.20.0.1"), "a device that site.yml does not know"
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", host_vars["control1"])
    steps = f"{unit_commands(unit, 'ExecStop')}\n{unit_commands(unit, 'ExecStopPost')}"
    for step in (*steps.split("\n"), "nft flush ruleset"):
        site.run("control1", step)
        forwards = site.run("control1", "cat /proc/sys/net/ipv4/ip_forward") == "1"
        assert not forwards or "b2ct_vms" in site.run("control1", "nft list tables"), step
    assert not ping(site, "beside", "10.20.0.1")
    # The kernel enables accept_redirects when forwarding is disabled.
    assert site.run("control1", "cat /proc/sys/net/ipv4/conf/all/accept_redirects") == "0"


def test_failed_gateway_start_disables_ip_forwarding(host_vars: dict[str, dict[str, Any]]) -> None:
    """After a failed or killed start, systemd runs ExecStopPost, but not ExecStop."""
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", host_vars["control1"])
    assert "ip_forward=0" in unit_commands(unit, "ExecStopPost")
    assert unit_commands(unit, "ExecStart").startswith("/usr/sbin/nft --file")


def send_datagram(site: Namespaces, source: str, sender: str, address: str) -> None:
    """Send a UDP packet to port 4124 from namespace ``source``, with address ``sender``."""
    script = (
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM);"
        f' s.bind(("{sender}", 0)); s.sendto(b"x", ("{address}", 4124))'
    )
    site.run(source, f"{sys.executable} -c '{script}'")


@pytest.mark.slow
@pytest.mark.parametrize("bridge", ["br-vms", "onebr.30"])
def test_node_drops_vm_traffic_from_bridge_on_which_it_has_no_address(
    bridge: str, site: Namespaces, host_vars: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    """Without the firewall, a VM reaches the node, and the router through the node.

    With it, the VM reaches only the other VM, 10.30.1.3, until the admin gives the node an address
    on the bridge.
    """
    site.run("node1", f"ip link show {bridge} || ip link add {bridge} type bridge")
    site.run("node1", f"ip link set {bridge} up; ip address add fe80::1/64 dev {bridge} nodad")
    site.run("node1", f"ip route add 10.30.0.0/16 dev {bridge}; sysctl net.ipv4.ip_forward=1")
    site.run("outside", "ip route add 10.30.0.0/16 via 10.20.0.21")
    for name, last_octet in (("guest", 2), ("other", 3)):
        site.add(name)
        site.plug(name, "eth0", "node1", bridge, f"10.30.1.{last_octet}/16")
    site.run("guest", "ip route add default via 10.20.0.21 dev eth0 onlink")
    site.run("guest", "ip address add fe80::2/64 dev eth0 nodad")
    # The node has no address on the bridge, so its ARP requests use its service network address.
    site.run("guest", "ip route add 10.20.0.21 dev eth0")
    targets = ["10.20.0.21", "fe80::1%eth0", "10.20.0.1", "10.30.1.3"]
    assert [target for target in targets if ping(site, "guest", target)] == targets
    assert "br-private" in host_vars["node1"]["base_firewall_guest_bridges"]
    load_guest_firewall(site, "node1", host_vars["node1"], tmp_path)
    assert [target for target in targets if ping(site, "guest", target)] == ["10.30.1.3"]
    site.run("node1", f"ip address add 10.30.0.21/16 dev {bridge}")
    assert ping(site, "guest", "10.30.0.21"), "an address that the admin has added"


def test_node_with_address_on_vm_bridge_drops_spoofed_and_routed_packets(
    site: Namespaces, tmp_path: Path
) -> None:
    """The VM may reach the node, but may not route through it or pose as control1.

    The spoofed datagram has control1's address, 10.20.0.11. As a control, it arrives once the
    firewall table is deleted.
    """
    text = FULL_SITE.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
    site.run("node1", "ip link add br-private up type bridge; sysctl net.ipv4.ip_forward=1")
    site.run("node1", "ip address add 10.30.0.21/16 dev br-private")
    site.run("node1", "sysctl net.ipv4.conf.all.rp_filter=2")
    site.run("outside", "ip route add 10.30.0.0/16 via 10.20.0.21")
    site.add("guest")
    site.plug("guest", "eth0", "node1", "br-private", "10.30.1.2/16", "10.20.0.11/32")
    site.run("guest", "ip route add default via 10.30.0.21")
    assert ping(site, "guest", "10.20.0.1")
    load_guest_firewall(site, "node1", variables_by_node(tmp_path, text)["node1"], tmp_path)
    assert not ping(site, "guest", "10.20.0.1")
    assert ping(site, "guest", "10.30.0.21")
    add_packet_counter(site, "node1", "udp dport 4124")
    send_datagram(site, "guest", "10.20.0.11", "10.30.0.21")
    assert not packets_arrived(site, "node1")
    site.run("node1", "nft delete table inet b2ct_guests")
    send_datagram(site, "guest", "10.20.0.11", "10.30.0.21")
    assert packets_arrived(site, "node1")


def test_guest_filter_does_not_block_nat_traffic(
    site: Namespaces, host_vars: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    for name in ("control1", "node1"):
        load_guest_firewall(site, name, host_vars[name], tmp_path)
    assert reachable(site, "vm", f"{INTERNET}:22", "10.20.0.5:443") == [
        f"{INTERNET}:22",
        "10.20.0.5:443",
    ]
    assert reachable(site, "control1", "10.213.0.11:22")


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("{to: '2001:db8::1'}", "to: this network has no IPv6"),
        ("{to: 10.5.0.1, protocol: udp}", "protocol: without ports, all protocols would be open"),
        ("{to: 10.5.0.1, ports: []}", "ports: "),
        ("{to: 10.5.0.1, ports: [70000]}", "'70000' is not a port; write one like 443"),
        ("{to: 10.5.0.1, ports: [90-80]}", "'90-80' is not a port"),
        ("{to: 10.5.0.1, ports: ['1 } accept']}", "is not a port"),
        ("{to: files.example.org}", "is not an IP address"),
    ],
)
def test_invalid_allow_entry_is_refused(entry: str, message: str, tmp_path: Path) -> None:
    text, line = alter_site_text(ALLOW, f"    allow: [{entry}] #!\n", FULL_SITE)
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: networks.machines.allow")
    assert message in problem


def test_allow_entry_covering_a_bmc_gets_a_note(tmp_path: Path) -> None:
    assert not [note for note in notes_of(tmp_path, FULL_SITE) if ".allow" in note]
    wide_allow_site = FULL_SITE.replace("172.16.9.0/24", "203.0.113.0/24")
    (note,) = [note for note in notes_of(tmp_path, wide_allow_site) if ".allow" in note]
    assert "all ports of fence device of node1" in note


def load_site_text(folder: Path, text: str) -> Site:
    (folder / "site.yml").write_text(text)
    return load_site(folder / "site.yml")


def test_portals_and_storage_servers_with_public_addresses_are_closed(tmp_path: Path) -> None:
    portals = f"['{PORTAL}:3261', 10.40.0.1]"
    iscsi = f"iscsi\n  iscsi: {{portals: {portals}, targets: [iqn.2001-04.org.example:a]}}"
    rsync = "{RSYNC_HOST: 203.0.113.50, RSYNC_USER: a}"
    datastore = f"    copies: {{type: backup, ds_mad: rsync, attributes: {rsync}}}\n"
    text = WITH_SAN.replace("attached", iscsi).replace(
        "  datastores:\n", f"  datastores:\n{datastore}"
    )
    site = load_site_text(tmp_path, text)
    assert {(PORTAL, 3261), ("203.0.113.50", 22)} <= {
        (device.host, device.port) for device in infrastructure_endpoints(site)
    }
    assert {f"{PORTAL}/32", "203.0.113.50/32"} <= set(map(str, blocked_subnets(site)))


@pytest.mark.parametrize(
    ("first", "last", "spare"),
    [("0.10", "3.254", "10.213.0.2"), ("0.2", "3.253", "10.213.3.254"), ("0.2", "3.254", "None")],
)
def test_spare_address_for_probes_is_outside_the_vm_range(
    first: str, last: str, spare: str, tmp_path: Path
) -> None:
    """``first`` and ``last`` end the addresses of the range. If it is full, there is no spare."""
    text = SITE.replace("10.213.0.10, last: 10.213.3.254", f"10.213.{first}, last: 10.213.{last}")
    assert str(spare_address(load_site_text(tmp_path, text))) == spare


#: Runs the verify area ``reach`` locally as control1, and produces the text, JSON and HTML reports.
VERIFY_SCRIPT = """
import json, sys
from pathlib import Path
from b2ct import verify
from b2ct.load import load_site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Fleet, Target
folder = Path(sys.argv[1])
site, here = load_site(folder / "site.yml"), Connection("localhost", local=True, become=False)
target = Target("control1", ("vm_network",), json.loads((folder / "values").read_text()), here)
fleet = Fleet((target,), {}, lambda _: here)
report = verify.verify(site, fleet, verify.find_areas(folder, ["reach"]))
(folder / "page.html").write_text(verify.html(report, site))
print(json.dumps([verify.text(report), json.loads(verify.json_text(report))]))
"""


def run_verify(
    site: Namespaces, folder: Path, values: dict[str, Any]
) -> tuple[str, dict[str, Any]]:
    """Run the ``reach`` checks on control1; return the text report and the JSON report."""
    role_vars = {key: value for key, value in values.items() if key.startswith("vm_network")}
    (folder / "values").write_text(json.dumps(role_vars))
    links_before = site.run("control1", "ip -brief link")
    text, data = json.loads(
        site.run("control1", f"{sys.executable} -c {shlex.quote(VERIFY_SCRIPT)} {folder}")
    )
    until("its machine is gone", lambda: site.run("control1", "ip -brief link") == links_before)
    return text, data


@pytest.mark.slow
def test_verify_probes_vm_isolation_and_fails_on_leak_or_dead_gateway(
    site: Namespaces, host_vars: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    """Verify probes the site from the VM network, and reports each target under ``tried``.

    It runs three times: with the correct firewall, with one that leaves the BMC open, and without
    the gateway's interface.
    """
    values = host_vars["control1"]
    text, data = run_verify(site, tmp_path, values)
    assert data["accepted"], text
    (nat,) = (network for network in data["reach"] if network["kind"] == "nat")
    is_reached = {(probe["address"], probe["port"]): probe["reached"] for probe in nat["tried"]}
    assert is_reached == {
        **{
            (address, 22): False
            for address in ("10.213.0.1", "10.20.0.11", "10.20.0.21", "10.20.0.22", "10.20.0.31")
        },
        (BMC, 443): False,
        **dict.fromkeys([("10.20.0.11", 80), ("10.20.0.11", 443), ("10.20.0.31", 3128)], True),
    }
    assert "  open    squid, tcp 3128: cache1\n" in text

    start_gateway(site, tmp_path, values | {"vm_network_closed_subnets": ["10.20.0.0/24"]})
    text, data = run_verify(site, tmp_path, values)
    assert not data["accepted"]
    assert f"  OPEN    fence device of node1 ({BMC}, port 443)\n" in text
    assert 'class="v-word-failed">reached<' in (tmp_path / "page.html").read_text()

    site.run("control1", "ip link delete b2ct-gateway")
    text, data = run_verify(site, tmp_path, values)
    assert not data["accepted"], "silence proves nothing without a gateway"
    assert "nothing was tried: the gateway does not answer" in text, text


def test_reach_report_lists_node_services_open_to_vms_on_shared_network(tmp_path: Path) -> None:
    """``reaches`` describes, for each VM network, which services of the nodes are open to it.

    First the VMs share the service network. Then node1 also gets an address on the private network.
    """
    ranges = "      vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]\n"
    text = BASE.replace("      gateway: 10.20.0.1\n", f"      gateway: 10.20.0.1\n{ranges}")
    text = text.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    service, _ = reaches(load_site_text(tmp_path, text), ())
    assert service.kind == "isolated"
    assert {"ssh", "consoles", "certificates"}.isdisjoint(entry.service for entry in service.open)
    assert [entry.ports_text for entry in service.open if entry.service == "gateway"] == ["icmp"]
    text += "opennebula: {isolate_vms: false}\n"
    service, private = reaches(load_site_text(tmp_path, text), ())
    assert service.summary.startswith("NOT SEPARATED: its VMs are on the service network")
    assert service.evidence.startswith("Not tried")
    hosts_by_service = {opening.service: opening.hosts for opening in service.open}
    assert (hosts_by_service["ssh"], hosts_by_service["consoles"]) == (
        ("control1", "node1"),
        ("node1",),
    )
    assert (private.kind, private.open) == ("bridged", ())
    text = text.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
    _, private = reaches(load_site_text(tmp_path, text), ())
    assert [(opening.service, opening.hosts) for opening in private.open] == [("ssh", ("node1",))]
