"""VIPs and VM taps survive restarts, edits and rollbacks, with networkd and NetworkManager."""

from __future__ import annotations

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.containers.network import deploy, on, scenario_site, wait_for

#: The last octet of each node's address.
LAST_OCTETS = {"control1": 11, "node2": 12, "node1": 21}
TRANSACTION = "/usr/libexec/b2ct/network-transaction"


def vip(host):
    return f"10.89.0.1{LAST_OCTETS[host]}/24"


def lvs_address(host):
    return f"10.89.0.2{LAST_OCTETS[host]}/32"


def addresses(host, device="eth0"):
    (link,) = json.loads(on(host, f"ip -json address show dev {device}"))
    ipv4 = [entry for entry in link["addr_info"] if entry["family"] == "inet"]
    return {f"{entry['local']}/{entry['prefixlen']}" for entry in ipv4}


def bridge_of(host, tap):
    return json.loads(on(host, f"ip -json link show dev {tap}"))[0].get("master")


def assert_vips_and_taps_kept(device="eth0", *, has_vip=True):
    """Assert that each node still has the addresses and the VM tap that other software added.

    ``device`` must have the node's own address, the LVS address and, with ``has_vip``, the VIP. The
    own address must remain the source address, and the tap must be on br-private.
    """
    # The network daemons keep applying changes after their commands have returned.
    time.sleep(3)
    actual = {}
    expected = {}
    for host, octet in LAST_OCTETS.items():
        routes = json.loads(on(host, "ip -json route get 10.89.0.1"))
        actual[host] = addresses(host, device), routes[0]["prefsrc"], bridge_of(host, "one-1-0")
        added = {lvs_address(host), vip(host)} if has_vip else {lvs_address(host)}
        expected[host] = {f"10.89.0.{octet}/24", *added}, f"10.89.0.{octet}", "br-private"
    assert actual == expected


def let_heartbeat_own_the_vip():
    """List each node's VIP in haresources, so that the role leaves it to Heartbeat."""
    for host in LAST_OCTETS:
        on(host, "mkdir -p /etc/ha.d; cat >/etc/ha.d/haresources", f"n IPaddr2::{vip(host)}\n")


def deploy_and_roll_back(site, folder, meanwhile=lambda host: None):
    """Deploy the site with unreachable addresses, and wait for the rollback.

    ``meanwhile`` is called for each host while the bad change is applied.
    """
    site["networks"]["service"]["ipv4"] = {"subnet": "10.99.0.0/24", "gateway": "10.99.0.1"}
    for host, octet in LAST_OCTETS.items():
        site["nodes"][host]["addresses"]["service"] = f"10.99.0.{octet}"
    current = {host: f"10.89.0.{octet}" for host, octet in LAST_OCTETS.items()}
    variables = {"network_current_addresses": current, "network_confirm_seconds": 30}
    with ThreadPoolExecutor() as pool:
        play = pool.submit(deploy, site, folder, "-e", json.dumps(variables), exit_code=2)
        for host in LAST_OCTETS:
            wait_for(host, f"{TRANSACTION} state | grep -q applied")
            meanwhile(host)
        assert "The change was undone" in play.result()


@pytest.fixture(autouse=True)
def _add_vips_and_taps():
    """Add a VIP, an LVS address and a VM tap on each node, as other software would."""
    for host in LAST_OCTETS:
        on(host, f"ip address add {vip(host)} dev eth0")
        on(host, f"ip address add {lvs_address(host)} dev eth0")
        on(host, "ip link add one-1-0 up master br-private type veth peer name guest")
    yield
    for host in LAST_OCTETS:
        on(host, "ip link delete one-1-0; rm -f /etc/ha.d/haresources")
        for address in (vip(host), lvs_address(host)):
            on(host, f"ip address delete {address} dev eth0 || :")


@pytest.fixture
def site(tmp_path):
    """Yield the scenario's settings for the test to modify; redeploy the originals afterwards."""
    yield scenario_site()
    deploy(scenario_site(), tmp_path)


def test_network_daemon_restart_keeps_vips_and_taps():
    for host in LAST_OCTETS:
        on(host, f"systemctl restart {'NetworkManager' if host == 'node1' else 'systemd-networkd'}")
    assert_vips_and_taps_kept()


def test_short_carrier_loss_keeps_vips_and_taps():
    """Take down the host's end of each container's veth pair, like a pulled cable."""
    links = json.loads(subprocess.check_output(["ip", "-json", "link"]))
    indexes = {int(on(host, "cat /sys/class/net/eth0/iflink")) for host in LAST_OCTETS}
    peer_links = [link["ifname"] for link in links if link["ifindex"] in indexes]
    assert len(peer_links) == len(LAST_OCTETS)
    for peer_link in peer_links:
        subprocess.run(["ip", "link", "set", peer_link, "down"], check=True)
    # Stay down longer than NetworkManager's default carrier timeout of 6 s.
    time.sleep(8)
    for peer_link in peer_links:
        subprocess.run(["ip", "link", "set", peer_link, "up"], check=True)
    assert_vips_and_taps_kept()


def test_edit_keeps_vips_and_taps_but_removes_stale_b2ct_settings(site, tmp_path):
    """Add a route and change an address and the MTU, then deploy the original site again."""
    let_heartbeat_own_the_vip()
    site["networks"]["service"]["ipv4"]["routes"] = [{"to": "10.55.0.0/24", "via": "10.89.0.2"}]
    site["networks"]["service"]["mtu"] = 1480
    for host, octet in LAST_OCTETS.items():
        site["nodes"][host]["addresses"]["private"]["ipv4"] = f"10.30.0.1{octet}"
    deploy(site, tmp_path)
    assert_vips_and_taps_kept()
    assert all(on(host, "ip route show 10.55.0.0/24") for host in LAST_OCTETS)
    # After a restart, networkd no longer knows which addresses and routes it has set.
    for host in ("control1", "node2"):
        on(host, "systemctl restart systemd-networkd")
    deploy(scenario_site(), tmp_path)
    assert_vips_and_taps_kept()
    for host, octet in LAST_OCTETS.items():
        assert not on(host, "ip route show 10.55.0.0/24")
        assert addresses(host, "br-private") == {f"10.30.0.{octet}/24"}


def test_vips_move_with_their_subnet_to_a_bridge(site, tmp_path):
    site["hardware"]["machine"]["attach"]["service"]["bridge"] = "br-service"
    deploy(site, tmp_path)
    assert_vips_and_taps_kept("br-service")
    assert not any(map(addresses, LAST_OCTETS))


def test_rollback_keeps_vips_and_taps(tmp_path):
    let_heartbeat_own_the_vip()
    deploy_and_roll_back(scenario_site(), tmp_path)
    assert_vips_and_taps_kept()


def test_rollback_does_not_restore_vip_that_moved_away(tmp_path):
    """The VIP leaves while the bad change is applied. Another node may have it by then."""

    def move_away(host):
        on(host, f"ip address delete {vip(host)} dev eth0 || :")

    deploy_and_roll_back(scenario_site(), tmp_path, move_away)
    assert_vips_and_taps_kept(has_vip=False)


def test_rollback_does_not_restore_lost_vip_owned_by_heartbeat(tmp_path):
    """The bad change moves eth0 to a bridge and drops the VIP. Only Heartbeat may restore it."""
    let_heartbeat_own_the_vip()
    site = scenario_site()
    site["hardware"]["machine"]["attach"]["service"]["bridge"] = "br-service"
    deploy_and_roll_back(site, tmp_path)
    assert_vips_and_taps_kept(has_vip=False)


def test_an_adopted_bridge_keeps_its_taps_also_in_a_rollback(site, tmp_path):
    """The bridge br-old exists, with a VM's tap, before site.yml names it.

    The tap must stay on it through a rolled-back deployment and through a successful one.
    """
    on("node1", "nmcli connection add type bridge ifname br-old con-name old bridge.stp no"
                " ipv4.method disabled ipv6.method disabled; nmcli connection up old")  # fmt: skip
    for host in LAST_OCTETS:
        on(host, "ip link show br-old || ip link add br-old up type bridge")
        on(host, "ip link set one-1-0 master br-old")
    unreachable = scenario_site()
    for changed in (site, unreachable):
        changed["hardware"]["machine"]["attach"]["private"]["bridge"] = "br-old"
    try:
        deploy_and_roll_back(unreachable, tmp_path)
        assert [bridge_of(host, "one-1-0") for host in LAST_OCTETS] == ["br-old"] * 3
        deploy(site, tmp_path)
        assert [bridge_of(host, "one-1-0") for host in LAST_OCTETS] == ["br-old"] * 3
    finally:
        on("node1", "nmcli connection delete old")
        for host in LAST_OCTETS:
            on(host, "ip link set one-1-0 nomaster")
