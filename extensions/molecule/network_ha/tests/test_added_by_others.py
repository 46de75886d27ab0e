"""VIPs and VMs' taps survive what happens to the network, with networkd and NetworkManager."""

from __future__ import annotations

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.containers.network import deploy, on, scenario_site, wait_for

#: The last number of each node's address.
NUMBERS = {"control1": 11, "node2": 12, "node1": 21}
TRANSACTION = "/usr/libexec/b2ct/network-transaction"


def vip(host):
    return f"10.89.0.1{NUMBERS[host]}/24"


def lvs_address(host):
    return f"10.89.0.2{NUMBERS[host]}/32"


def addresses(host, device="eth0"):
    (link,) = json.loads(on(host, f"ip -json address show dev {device}"))
    ipv4 = [entry for entry in link["addr_info"] if entry["family"] == "inet"]
    return {f"{entry['local']}/{entry['prefixlen']}" for entry in ipv4}


def bridge_of(host, tap):
    return json.loads(on(host, f"ip -json link show dev {tap}"))[0].get("master")


def assert_kept(device="eth0", *, has_vip=True):
    # The daemons go on working after their commands have returned.
    time.sleep(3)
    actual = {}
    expected = {}
    for host, number in NUMBERS.items():
        routes = json.loads(on(host, "ip -json route get 10.89.0.1"))
        actual[host] = addresses(host, device), routes[0]["prefsrc"], bridge_of(host, "one-1-0")
        added = {lvs_address(host), vip(host)} if has_vip else {lvs_address(host)}
        expected[host] = {f"10.89.0.{number}/24", *added}, f"10.89.0.{number}", "br-private"
    assert actual == expected


def let_heartbeat_own_the_vip():
    for host in NUMBERS:
        on(host, "mkdir -p /etc/ha.d; cat >/etc/ha.d/haresources", f"n IPaddr2::{vip(host)}\n")


def roll_back(site, folder, meanwhile=lambda host: None):
    """Deploy a site with addresses that nobody reaches."""
    site["networks"]["service"]["ipv4"] = {"subnet": "10.99.0.0/24", "gateway": "10.99.0.1"}
    for host, number in NUMBERS.items():
        site["nodes"][host]["addresses"]["service"] = f"10.99.0.{number}"
    current = {host: f"10.89.0.{number}" for host, number in NUMBERS.items()}
    variables = {"network_current_addresses": current, "network_confirm_seconds": 30}
    with ThreadPoolExecutor() as pool:
        play = pool.submit(deploy, site, folder, "-e", json.dumps(variables), exit_code=2)
        for host in NUMBERS:
            wait_for(host, f"{TRANSACTION} state | grep -q applied")
            meanwhile(host)
        assert "The change was undone" in play.result()


@pytest.fixture(autouse=True)
def _added():
    for host in NUMBERS:
        on(host, f"ip address add {vip(host)} dev eth0")
        on(host, f"ip address add {lvs_address(host)} dev eth0")
        on(host, "ip link add one-1-0 up master br-private type veth peer name guest")
    yield
    for host in NUMBERS:
        on(host, "ip link delete one-1-0; rm -f /etc/ha.d/haresources")
        for address in (vip(host), lvs_address(host)):
            on(host, f"ip address delete {address} dev eth0 || :")


@pytest.fixture
def site(tmp_path):
    yield scenario_site()
    deploy(scenario_site(), tmp_path)


def test_a_restart_of_the_daemon_keeps_them():
    for host in NUMBERS:
        on(host, f"systemctl restart {'NetworkManager' if host == 'node1' else 'systemd-networkd'}")
    assert_kept()


def test_a_short_loss_of_carrier_keeps_them():
    links = json.loads(subprocess.check_output(["ip", "-json", "link"]))
    indexes = {int(on(host, "cat /sys/class/net/eth0/iflink")) for host in NUMBERS}
    cables = [link["ifname"] for link in links if link["ifindex"] in indexes]
    assert len(cables) == len(NUMBERS)
    for cable in cables:
        subprocess.run(["ip", "link", "set", cable, "down"], check=True)
    # NetworkManager's default is to wait 6 s.
    time.sleep(8)
    for cable in cables:
        subprocess.run(["ip", "link", "set", cable, "up"], check=True)
    assert_kept()


def test_an_edit_keeps_them_and_removes_what_b2ct_had_set(site, tmp_path):
    let_heartbeat_own_the_vip()
    site["networks"]["service"]["ipv4"]["routes"] = [{"to": "10.55.0.0/24", "via": "10.89.0.2"}]
    site["networks"]["service"]["mtu"] = 1480
    for host, number in NUMBERS.items():
        site["nodes"][host]["addresses"]["private"]["ipv4"] = f"10.30.0.1{number}"
    deploy(site, tmp_path)
    assert_kept()
    assert all(on(host, "ip route show 10.55.0.0/24") for host in NUMBERS)
    # After a restart, networkd no longer knows what it has set.
    for host in ("control1", "node2"):
        on(host, "systemctl restart systemd-networkd")
    deploy(scenario_site(), tmp_path)
    assert_kept()
    for host, number in NUMBERS.items():
        assert not on(host, "ip route show 10.55.0.0/24")
        assert addresses(host, "br-private") == {f"10.30.0.{number}/24"}


def test_addresses_follow_their_subnet_to_a_bridge(site, tmp_path):
    site["hardware"]["machine"]["attach"]["service"]["bridge"] = "br-service"
    deploy(site, tmp_path)
    assert_kept("br-service")
    assert not any(map(addresses, NUMBERS))


def test_a_rollback_keeps_them(tmp_path):
    let_heartbeat_own_the_vip()
    roll_back(scenario_site(), tmp_path)
    assert_kept()


def test_a_rollback_does_not_bring_back_an_address_that_has_moved(tmp_path):
    def move_away(host):
        on(host, f"ip address delete {vip(host)} dev eth0 || :")

    roll_back(scenario_site(), tmp_path, move_away)
    assert_kept(has_vip=False)


def test_a_rollback_leaves_a_lost_vip_to_its_cluster(tmp_path):
    let_heartbeat_own_the_vip()
    site = scenario_site()
    site["hardware"]["machine"]["attach"]["service"]["bridge"] = "br-service"
    roll_back(site, tmp_path)
    assert_kept(has_vip=False)


def test_an_adopted_bridge_keeps_its_taps_also_in_a_rollback(site, tmp_path):
    on("node1", "nmcli connection add type bridge ifname br-old con-name old bridge.stp no"
                " ipv4.method disabled ipv6.method disabled; nmcli connection up old")  # fmt: skip
    for host in NUMBERS:
        on(host, "ip link show br-old || ip link add br-old up type bridge")
        on(host, "ip link set one-1-0 master br-old")
    unreachable = scenario_site()
    for changed in (site, unreachable):
        changed["hardware"]["machine"]["attach"]["private"]["bridge"] = "br-old"
    try:
        roll_back(unreachable, tmp_path)
        assert [bridge_of(host, "one-1-0") for host in NUMBERS] == ["br-old"] * 3
        deploy(site, tmp_path)
        assert [bridge_of(host, "one-1-0") for host in NUMBERS] == ["br-old"] * 3
    finally:
        on("node1", "nmcli connection delete old")
        for host in NUMBERS:
            on(host, "ip link set one-1-0 nomaster")
