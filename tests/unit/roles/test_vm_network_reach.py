"""From a network of virtual machines, everything of the site is closed, and opened by a list.

Each address here belongs to a network namespace of the test. ``outside`` plays the router with all
that is behind it; it has no servers, so a refused connection shows that a packet got there.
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

BOARD = "203.0.113.21"
PORTAL = "203.0.113.40"
PUBLIC = "192.0.2.200"
INTERNET = "198.51.100.1"
MIRROR = "172.16.0.8"
FILES = "172.16.5.5"
OFFICE = "192.168.7.7"
LINK_LOCAL = "169.254.7.7"
ALLOW = f"    allow: [{{to: {FILES}, ports: [2049, 7000-7010]}}, {{to: 172.16.9.0/24}}]\n"
FULL = (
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
        f"    serial: SN0002\n    fence: [{{agent: fence_ipmilan, options: {{ip: {BOARD}}}}}]\n",
    )
)
ELSEWHERE = (BOARD, PORTAL, PUBLIC, INTERNET, MIRROR, FILES, OFFICE, LINK_LOCAL)
KNOCK = """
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
def hosts(tmp_path: Path) -> dict[str, dict[str, Any]]:
    return variables_by_node(tmp_path, FULL)


@pytest.fixture
def site(tmp_path: Path, hosts: dict[str, dict[str, Any]]) -> Iterator[Namespaces]:
    """A gateway and a hypervisor on a switch, and a machine behind NAT on the hypervisor."""
    spaces = Namespaces()
    try:
        for name in ("lan", "outside", "control1", "node1", "vm"):
            spaces.add(name)
        spaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        spaces.plug("outside", "eth0", "lan", "switch", "10.20.0.1/24", "10.20.0.31/24")
        others = (*ELSEWHERE, "172.16.0.53", "172.16.9.1")
        spaces.run("outside", "\n".join(f"ip address add {one}/32 dev lo" for one in others))
        for name in ("control1", "node1"):
            spaces.plug(name, "eno1", "lan", "switch", f"{hosts[name]['vm_network_address']}/24")
            spaces.run(name, "ip route add default via 10.20.0.1")
            spaces.run(name, render_template("usr/libexec/b2ct/vm-network", hosts[name]))
        spaces.run("control1", "ip address add 10.20.0.5/24 dev eno1")
        start_gateway(spaces, tmp_path, hosts["control1"])
        spaces.plug("vm", "eth0", "node1", "br-vms", "10.213.0.11/22")
        spaces.run("vm", "ip route add default via 10.213.0.1")
        assert ping(spaces, "vm", "10.213.0.1")
        yield spaces
    finally:
        spaces.close()


def reached(site: Namespaces, source: str, *targets: str) -> list[str]:
    return site.run(source, f"{sys.executable} -c '{KNOCK}' {' '.join(targets)}").split()


def count(site: Namespaces, name: str, what: str) -> None:
    """Count the packets that get through the tables of a namespace to its programs."""
    chain = "add chain inet seen c { type filter hook input priority 100; }"
    site.run(name, f"nft 'add table inet seen; {chain}; add rule inet seen c {what} counter'")


def counted(site: Namespaces, name: str) -> bool:
    return "packets 0 " not in site.run(name, "nft list table inet seen")


def test_behind_nat_only_the_list_is_open(site: Namespaces) -> None:
    closed = [f"{one}:443" for one in (BOARD, PUBLIC, MIRROR, FILES, OFFICE, LINK_LOCAL)]
    closed += [f"{one}:22" for one in ("10.213.0.1", "10.20.0.11", "10.20.0.5", "10.20.0.21")]
    opened = [f"{INTERNET}:22", f"{MIRROR}:8080", "172.16.0.53:53", "10.20.0.31:3128"]
    opened += ["10.20.0.11:443", "10.20.0.5:443", "10.213.0.1:443"]
    opened += [f"{FILES}:2049", f"{FILES}:7005", "172.16.9.1:22"]
    assert reached(site, "control1", *closed) == closed
    assert reached(site, "vm", *closed, *opened) == opened
    assert reached(site, "control1", "10.213.0.11:22"), "the way of ssh -J"


def test_the_gateway_takes_no_ipv6(site: Namespaces) -> None:
    site.run("control1", "ip address add fe80::1/64 dev b2ct-gateway nodad")
    site.run("vm", "ip address add fe80::2/64 dev eth0 nodad")
    assert not ping(site, "vm", "fe80::1%eth0")


def test_a_former_gateway_does_not_forward(
    site: Namespaces, hosts: dict[str, dict[str, Any]]
) -> None:
    """Not at any step of stopping, nor after the firewall has removed all rules."""
    site.add("beside")
    site.run("control1", "ip link add other type bridge; ip link set other up")
    site.run("control1", "ip address add 10.99.0.1/24 dev other")
    site.plug("beside", "eth0", "control1", "other", "10.99.0.2/24")
    site.run("beside", "ip route add default via 10.99.0.1")
    site.run("outside", "ip route add 10.99.0.0/24 via 10.20.0.11")
    assert ping(site, "beside", "10.20.0.1"), "a device that site.yml does not know"
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", hosts["control1"])
    steps = f"{unit_commands(unit, 'ExecStop')}\n{unit_commands(unit, 'ExecStopPost')}"
    for step in (*steps.split("\n"), "nft flush ruleset"):
        site.run("control1", step)
        forwards = site.run("control1", "cat /proc/sys/net/ipv4/ip_forward") == "1"
        assert not forwards or "b2ct_vms" in site.run("control1", "nft list tables"), step
    assert not ping(site, "beside", "10.20.0.1")
    # The kernel switches this on when forwarding ends.
    assert site.run("control1", "cat /proc/sys/net/ipv4/conf/all/accept_redirects") == "0"


def test_a_failed_start_ends_forwarding(hosts: dict[str, dict[str, Any]]) -> None:
    """After a failed or killed start, systemd runs ExecStopPost, but not ExecStop."""
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", hosts["control1"])
    assert "ip_forward=0" in unit_commands(unit, "ExecStopPost")
    assert unit_commands(unit, "ExecStart").startswith("/usr/sbin/nft --file")


def datagram(site: Namespaces, source: str, sender: str, address: str) -> None:
    script = (
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM);"
        f' s.bind(("{sender}", 0)); s.sendto(b"x", ("{address}", 4124))'
    )
    site.run(source, f"{sys.executable} -c '{script}'")


@pytest.mark.slow
@pytest.mark.parametrize("bridge", ["br-vms", "onebr.30"])
def test_a_node_takes_nothing_from_a_bridge_without_its_address(
    bridge: str, site: Namespaces, hosts: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    site.run("node1", f"ip link show {bridge} || ip link add {bridge} type bridge")
    site.run("node1", f"ip link set {bridge} up; ip address add fe80::1/64 dev {bridge} nodad")
    site.run("node1", f"ip route add 10.30.0.0/16 dev {bridge}; sysctl net.ipv4.ip_forward=1")
    site.run("outside", "ip route add 10.30.0.0/16 via 10.20.0.21")
    for name, number in (("guest", 2), ("other", 3)):
        site.add(name)
        site.plug(name, "eth0", "node1", bridge, f"10.30.1.{number}/16")
    site.run("guest", "ip route add default via 10.20.0.21 dev eth0 onlink")
    site.run("guest", "ip address add fe80::2/64 dev eth0 nodad")
    # Without an address on the bridge, the node asks with that of the service network.
    site.run("guest", "ip route add 10.20.0.21 dev eth0")
    ways = ["10.20.0.21", "fe80::1%eth0", "10.20.0.1", "10.30.1.3"]
    assert [one for one in ways if ping(site, "guest", one)] == ways
    assert "br-private" in hosts["node1"]["base_firewall_guest_bridges"]
    load_guest_firewall(site, "node1", hosts["node1"], tmp_path)
    assert [one for one in ways if ping(site, "guest", one)] == ["10.30.1.3"]
    site.run("node1", f"ip address add 10.30.0.21/16 dev {bridge}")
    assert ping(site, "guest", "10.30.0.21"), "an address that the admin has added"


def test_a_node_with_an_address_among_machines_knows_forgers(
    site: Namespaces, tmp_path: Path
) -> None:
    text = FULL.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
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
    count(site, "node1", "udp dport 4124")
    datagram(site, "guest", "10.20.0.11", "10.30.0.21")
    assert not counted(site, "node1")
    site.run("node1", "nft delete table inet b2ct_guests")
    datagram(site, "guest", "10.20.0.11", "10.30.0.21")
    assert counted(site, "node1")


def test_the_guard_leaves_nat_alone(
    site: Namespaces, hosts: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    for name in ("control1", "node1"):
        load_guest_firewall(site, name, hosts[name], tmp_path)
    assert reached(site, "vm", f"{INTERNET}:22", "10.20.0.5:443") == [
        f"{INTERNET}:22",
        "10.20.0.5:443",
    ]
    assert reached(site, "control1", "10.213.0.11:22")


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("{to: '2001:db8::1'}", "to: a network with NAT has no IPv6; write an IPv4 address"),
        ("{to: 10.5.0.1, protocol: udp}", "protocol: without ports, all protocols would be open"),
        ("{to: 10.5.0.1, ports: []}", "ports: "),
        ("{to: 10.5.0.1, ports: [70000]}", "'70000' is not a port; write one like 443"),
        ("{to: 10.5.0.1, ports: [90-80]}", "'90-80' is not a port"),
        ("{to: 10.5.0.1, ports: ['1 } accept']}", "is not a port"),
        ("{to: files.example.org}", "is not an IP address"),
    ],
)
def test_a_bad_exception_is_refused(entry: str, message: str, tmp_path: Path) -> None:
    text, line = alter_site_text(ALLOW, f"    allow: [{entry}] #!\n", FULL)
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith(f"{line}: networks.machines.allow")
    assert message in problem


def test_exceptions_need_nat_and_a_wide_one_gets_a_note(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, SITE.replace("    vlan: 30\n", f"    vlan: 30\n{ALLOW}"))
    assert "networks.private.allow: b2ct is not the router" in problem
    assert not [note for note in notes_of(tmp_path, FULL) if ".allow" in note]
    wide = FULL.replace("172.16.9.0/24", "203.0.113.0/24")
    (note,) = [note for note in notes_of(tmp_path, wide) if ".allow" in note]
    assert "all ports of fence device of node1" in note


def loaded(folder: Path, text: str) -> Site:
    (folder / "site.yml").write_text(text)
    return load_site(folder / "site.yml")


def test_portals_and_storage_servers_with_public_addresses_are_closed(tmp_path: Path) -> None:
    portals = f"['{PORTAL}:3261', 10.40.0.1]"
    iscsi = f"iscsi\n  iscsi: {{portals: {portals}, targets: [iqn.2001-04.org.example:a]}}"
    rsync = "{RSYNC_HOST: 203.0.113.50, RSYNC_USER: a}"
    store = f"    copies: {{type: backup, ds_mad: rsync, attributes: {rsync}}}\n"
    text = WITH_SAN.replace("attached", iscsi).replace("  datastores:\n", f"  datastores:\n{store}")
    site = loaded(tmp_path, text)
    assert {(PORTAL, 3261), ("203.0.113.50", 22)} <= {
        (one.host, one.port) for one in infrastructure_endpoints(site)
    }
    assert {f"{PORTAL}/32", "203.0.113.50/32"} <= set(map(str, blocked_subnets(site)))


@pytest.mark.parametrize(
    ("first", "last", "spare"),
    [("0.10", "3.254", "10.213.0.2"), ("0.2", "3.253", "10.213.3.254"), ("0.2", "3.254", "None")],
)
def test_the_trial_takes_no_address_of_a_machine(
    first: str, last: str, spare: str, tmp_path: Path
) -> None:
    text = SITE.replace("10.213.0.10, last: 10.213.3.254", f"10.213.{first}, last: 10.213.{last}")
    assert str(spare_address(loaded(tmp_path, text))) == spare


#: Runs the area ``reach`` on this machine as control1, and writes the three reports.
VERIFY = """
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


def verified(site: Namespaces, folder: Path, values: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    own = {key: value for key, value in values.items() if key.startswith("vm_network")}
    (folder / "values").write_text(json.dumps(own))
    before = site.run("control1", "ip -brief link")
    text, data = json.loads(
        site.run("control1", f"{sys.executable} -c {shlex.quote(VERIFY)} {folder}")
    )
    until("its machine is gone", lambda: site.run("control1", "ip -brief link") == before)
    return text, data


@pytest.mark.slow
def test_verify_tries_it(
    site: Namespaces, hosts: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    values = hosts["control1"]
    text, data = verified(site, tmp_path, values)
    assert data["accepted"], text
    (nat,) = (one for one in data["reach"] if one["kind"] == "nat")
    tried = {(one["address"], one["port"]): one["reached"] for one in nat["tried"]}
    assert tried == {
        **{
            (address, 22): False
            for address in ("10.213.0.1", "10.20.0.11", "10.20.0.21", "10.20.0.22", "10.20.0.31")
        },
        (BOARD, 443): False,
        **dict.fromkeys([("10.20.0.11", 80), ("10.20.0.11", 443), ("10.20.0.31", 3128)], True),
    }
    assert "  open    squid, tcp 3128: cache1\n" in text

    start_gateway(site, tmp_path, values | {"vm_network_closed_subnets": ["10.20.0.0/24"]})
    text, data = verified(site, tmp_path, values)
    assert not data["accepted"]
    assert f"  OPEN    fence device of node1 ({BOARD}, port 443)\n" in text
    assert 'class="v-word-failed">reached<' in (tmp_path / "page.html").read_text()

    site.run("control1", "ip link delete b2ct-gateway")
    text, data = verified(site, tmp_path, values)
    assert not data["accepted"], "silence proves nothing without a gateway"
    assert "nothing was tried: the gateway does not answer" in text, text


def test_the_report_says_where_machines_are_beside_the_nodes(tmp_path: Path) -> None:
    ranges = "      vm_ranges: [{first: 10.20.0.100, last: 10.20.0.199}]\n"
    text = BASE.replace("      gateway: 10.20.0.1\n", f"      gateway: 10.20.0.1\n{ranges}")
    text = text.replace("{device: eno1}", "{device: eno1, bridge: br-service}")
    service, private = reaches(loaded(tmp_path, text), ())
    assert service.summary.startswith("NOT SEPARATED: its VMs are on the service network")
    assert service.evidence.startswith("Not tried")
    opened = {one.service: one.hosts for one in service.open}
    assert (opened["ssh"], opened["consoles"]) == (("control1", "node1"), ("node1",))
    assert (private.kind, private.open) == ("bridged", ())
    text = text.replace("{service: 10.20.0.21}", "{service: 10.20.0.21, private: 10.30.0.21}")
    _, private = reaches(loaded(tmp_path, text), ())
    assert [(one.service, one.hosts) for one in private.open] == [("ssh", ("node1",))]
