"""Tests of the VPN tunnels and their firewall rules, with the real WireGuard in namespaces."""

from __future__ import annotations

import subprocess

import pytest
import yaml

from tests.support.doubles.remote_clouds import (
    SITE,
    WIREGUARD_KEYS,
    control_node_variables,
    render_role_file,
    worker_files,
)
from tests.support.network.tunnel_site import PADOVA_SITE
from tests.support.network.tunnels import ECHO_SCRIPT, VpnHosts
from tests.support.network.vm_network import unit_commands
from tests.support.waiting import until

#: How many seconds to wait for a connection that is expected to time out.
SHORT_TIMEOUT_S = 1


@pytest.fixture
def sites(tmp_path):
    """Provide two sites, each a gateway with one VM. Padova may reach one port in Torino."""
    with VpnHosts() as namespaces:
        for name, site_text, index in (("torino", SITE, 0), ("padova", PADOVA_SITE, 1)):
            namespaces.join(name, f"10.2{index}.0.11")
            namespaces.gateway(
                name, control_node_variables(tmp_path, site_text), WIREGUARD_KEYS[name][0]
            )
            namespaces.join(f"vm-{name}", f"10.21{3 + index}.0.20", name, "br-vms")
            namespaces.serve(f"vm-{name}", 22, 2049)
            namespaces.serve(name, 22)
            namespaces.serve(name, 4483, script=ECHO_SCRIPT)
        until("the sites answer each other", lambda: not namespaces.watch("torino"))
        yield namespaces


@pytest.mark.slow
def test_site_to_site_vpn_passes_only_allowed_traffic(sites):
    """Padova's VMs (10.214.0.x) may reach only port 2049 of Torino's VM 10.213.0.20.

    ``read_reply`` returns the client's address as the server saw it, or "" if the connection is
    blocked.
    """
    assert sites.read_reply("vm-padova", "10.213.0.20", 2049) == "10.214.0.20"
    assert sites.read_reply("vm-padova", "10.213.0.20", 22) == ""
    assert sites.read_reply("vm-torino", "10.214.0.20", 2049) == ""
    assert sites.read_reply("vm-padova", "10.213.0.1", 22) == ""
    assert sites.read_reply("vm-padova", "10.213.0.1", 4483) == ""
    # Neither the gateway itself, nor a node that routes through it, may use the tunnel.
    assert sites.read_reply("padova", "10.213.0.20", 2049) == ""
    sites.join("node1", "10.21.0.21")
    sites.sh("node1", "ip address add 10.214.0.21 dev lo")
    sites.sh("node1", "ip route add 10.213.0.20 via 10.21.0.11 src 10.214.0.21")
    sites.sh("padova", "ip route add 10.214.0.21 via 10.21.0.21")
    assert sites.read_reply("node1", "10.213.0.20", 2049, SHORT_TIMEOUT_S) == ""

    # The other site drops all its rules, and routes to Torino's service network through the tunnel.
    sites.join("node2", "10.20.0.21")
    sites.serve("node2", 2049)
    sites.sh("node2", "ip route add 10.214.0.0/22 via 10.20.0.11")
    peer = f"peer {WIREGUARD_KEYS['torino'][1]} allowed-ips 0.0.0.0/0"
    sites.sh("padova", f"nft flush ruleset; wg set b2ct-sites {peer}")
    sites.sh("padova", "ip route add 10.20.0.21 dev b2ct-sites")
    assert sites.read_reply("padova", "10.213.0.20", 2049) == "10.214.0.1"
    assert sites.read_reply("padova", "10.20.0.21", 2049, SHORT_TIMEOUT_S) == ""
    assert sites.read_reply("padova", "10.213.0.1", 22) == ""
    assert sites.read_reply("node2", "10.214.0.20", 2049, SHORT_TIMEOUT_S) == ""


@pytest.mark.slow
def test_verify_finds_an_open_port_and_a_wrong_mtu(sites):
    """``verify_tunnel`` returns the check's error, or "" if it passes.

    The router drops packets over 1450 bytes. That is harmless until the tunnel's MTU is raised to
    1420.
    """
    assert (
        sites.verify_tunnel("torino", "10.214.0.1")
        == sites.verify_tunnel("padova", "10.213.0.1")
        == ""
    )
    forward_chain = "add table ip t; add chain ip t c { type filter hook forward priority 0; };"
    sites.sh("router", f"nft '{forward_chain} add rule ip t c meta length > 1450 drop'")
    assert sites.verify_tunnel("torino", "10.214.0.1") == ""
    for name in WIREGUARD_KEYS:
        sites.sh(name, "nft flush ruleset")
    assert "reaches this node's ssh port" in sites.verify_tunnel("torino", "10.214.0.1")
    for name in WIREGUARD_KEYS:
        sites.sh(name, "ip link set b2ct-sites mtu 1420")
    sites.sh("torino", "ping -c1 10.214.0.1")
    assert "a large transfer does not; lower vpn.mtu" in sites.verify_tunnel(
        "torino", "10.214.0.1", 4
    )


@pytest.mark.slow
def test_tunnel_fails_over_to_the_standby_gateway(sites, tmp_path):
    """Torino's gateway stops its tunnel, and a standby with the same WireGuard key takes over.

    ``read_reply`` returns the client's address as the server saw it, or "" if blocked. ``watch``
    returns "" once the tunnel is up.
    """
    role_vars = control_node_variables(tmp_path)
    unit = render_role_file("vpn", "etc/systemd/system/b2ct-tunnel-sites.service", role_vars)
    sites.sh("torino", unit_commands(unit, "ExecStopPost"))
    # While the tunnel is down, traffic for the other site must not leak to the internet.
    sites.sh("router", "ip address add 10.214.0.20 dev lo")
    sites.serve("router", 2049)
    assert sites.read_reply("vm-torino", "10.214.0.20", 2049) == ""

    sites.join("standby", "10.20.0.12")
    sites.gateway(
        "standby", role_vars | {"vm_network_address": "10.20.0.12"}, WIREGUARD_KEYS["torino"][0]
    )
    sites.join("moved", "10.213.0.20", "standby", "br-vms")
    sites.serve("moved", 2049)
    until("the new gateway has called", lambda: not sites.watch("standby"))
    assert sites.read_reply("vm-padova", "10.213.0.20", 2049) == "10.214.0.20"


@pytest.mark.parametrize(
    ("rule_options", "nft_match"),
    [
        (", protocol: udp", "meta l4proto udp "),
        (", protocol: tcp", "meta l4proto tcp "),
        (", protocol: udp, ports: [53]", "udp dport { 53 } "),
        ("", ""),
    ],
)
def test_vpn_rule_opens_only_its_protocol_and_ports(tmp_path, rule_options, nft_match):
    role_vars = control_node_variables(tmp_path, SITE.replace(", ports: [2049]", rule_options))
    rules = render_role_file("vpn", "etc/b2ct/tunnel-sites.nft", role_vars)
    assert f'ip daddr 10.213.0.20/32 {nft_match}accept comment "padova"' in rules
    subprocess.run(["unshare", "--net", "nft", "-f", "-"], input=rules, text=True, check=True)


def test_a_gateway_rule_without_ports_opens_only_its_protocol(tmp_path):
    open_ports = {
        "vm_network_open_ports": [{"address": "10.5.0.1", "protocol": "udp", "ports": []}]
    }
    rules = render_role_file(
        "vm_network", "etc/b2ct/vm-gateway.nft", control_node_variables(tmp_path) | open_ports
    )
    assert "ip daddr 10.5.0.1 udp dport { 1-65535 } accept" in rules


def test_unreachable_site_is_reported_with_its_endpoint(tmp_path):
    with VpnHosts() as namespaces:
        namespaces.join("torino", "10.20.0.11")
        namespaces.gateway("torino", control_node_variables(tmp_path), WIREGUARD_KEYS["torino"][0])
        message = namespaces.watch("torino")
    assert message == "the tunnel to padova is down: no answer from 10.21.0.11:51820"


@pytest.fixture
def workers(tmp_path):
    """Provide the controller and two remote workers behind NAT."""
    with VpnHosts() as namespaces:
        namespaces.values = control_node_variables(tmp_path)
        namespaces.peers = {}
        namespaces.join("control1", "10.20.0.11")
        namespaces.controller("control1", namespaces.values)
        nat = "add table ip t; add chain ip t c { type nat hook postrouting priority 100; };"
        namespaces.sh("router", f"nft '{nat} add rule ip t c ip saddr 10.50.0.0/24 masquerade'")
        for index in (2, 3):
            namespaces.join(name := f"worker{index}", f"10.50.0.{index}")
            namespaces.files = namespaces.join_as_worker(
                name, "control1", namespaces.values, namespaces.peers
            )
        yield namespaces


@pytest.mark.slow
def test_remote_worker_reaches_only_slurm_nfs_and_caches(workers):
    """In the VPN, the controller is 10.99.0.1 and the workers are 10.99.0.2 and 10.99.0.3.

    ``read_reply`` returns the client's address as the server saw it, or "" if blocked. The cache is
    reached through a relay on the controller. At the end, the worker forges its source address.
    """
    workers.serve("control1", 22, 2049, 2633, 6817, 60001)
    workers.sh("control1", "echo 1 >/proc/sys/net/ipv4/ip_forward")
    workers.join("cache1", "10.20.0.31")
    workers.serve("cache1", 22, 3128)
    workers.sh("cache1", "ip route add 10.99.0.0/22 via 10.20.0.11")
    item = {"item": workers.values["workers_vpn_caches"]}
    unit = "\n".join(
        render_role_file(
            "workers_vpn",
            f"etc/systemd/system/b2ct-tunnel-cache.{unit_type}",
            workers.values | item,
        )
        for unit_type in ("socket", "service")
    )
    relay_args = f"-l {unit_commands(unit, 'ListenStream')} {unit_commands(unit, 'ExecStart')}"
    workers.sh("control1", f"systemd-socket-activate {relay_args} >/dev/null 2>&1 &")
    until("the relay listens", lambda: ":4490" in workers.sh("control1", "ss -ltn"))
    for port in (2049, 6817, 60001):
        assert workers.read_reply("worker2", "10.99.0.1", port) == "10.99.0.2"
    assert workers.read_reply("worker2", "10.20.0.31", 3128) == "10.20.0.11"
    workers.serve("worker3", 6818)
    workers.serve("worker3", 4483, script=workers.files["/usr/local/sbin/b2ct-tunnel-echo"])
    assert workers.read_reply("control1", "10.99.0.3", 6818) == "10.99.0.1"
    assert workers.verify_tunnel("control1", "10.99.0.3") == ""
    assert workers.read_reply("worker2", "10.50.0.3", 6818) == "", "its neighbours in that cloud"

    # Root on the worker drops the rules and routes everything into the tunnel.
    (peer,) = workers.sh("worker2", "wg show b2ct peers").split()
    workers.sh("worker2", f"nft flush ruleset; wg set b2ct peer {peer} allowed-ips 0.0.0.0/0")
    workers.sh("worker2", "for to in 10.20.0.31 10.99.0.3; do ip route add $to dev b2ct; done")
    blocked_targets = (
        ("10.99.0.1", 22),
        ("10.99.0.1", 2633),
        ("10.20.0.31", 22),
        ("10.99.0.3", 6818),
    )
    assert [
        workers.read_reply("worker2", *target, SHORT_TIMEOUT_S) for target in blocked_targets
    ] == [""] * 4
    workers.sh("worker2", "ip address add 10.99.0.9 dev b2ct")
    workers.sh("worker2", "ip route replace 10.99.0.1 dev b2ct src 10.99.0.9")
    assert workers.read_reply("worker2", "10.99.0.1", 2049, SHORT_TIMEOUT_S) == ""


def test_remote_worker_gets_every_file_that_a_local_worker_gets(tmp_path):
    role_vars = control_node_variables(tmp_path)
    local_config = render_role_file(
        "batch", "worker.cloud-config", role_vars | {"item": role_vars["batch_pools"][0]}
    )
    assert {file["path"] for file in yaml.safe_load(local_config)["write_files"]} < {
        *worker_files(role_vars)
    }


def test_wireguard_key_of_removed_worker_stops_working(workers):
    """The worker ``next`` takes over the VPN address of the removed worker2.

    ``read_reply`` returns the client's address as the server saw it, or "" if blocked.
    """
    workers.serve("control1", 2049)
    assert workers.read_reply("worker2", "10.99.0.1", 2049) == "10.99.0.2"
    del workers.peers[next(iter(workers.peers))]
    workers.join("next", "10.50.0.4")
    workers.join_as_worker("next", "control1", workers.values, workers.peers)
    assert workers.read_reply("next", "10.99.0.1", 2049) == "10.99.0.2"
    assert workers.read_reply("worker3", "10.99.0.1", 2049) == "10.99.0.3"
    assert workers.read_reply("worker2", "10.99.0.1", 2049, SHORT_TIMEOUT_S) == ""


@pytest.mark.slow
def test_only_root_reads_the_metadata_service(workers):
    """A fake service in the router's namespace answers root, but not a job run as nobody."""
    workers.sh("router", "ip address add 169.254.169.254 dev lo")
    workers.serve("router", 80)
    assert workers.read_reply("worker2", "169.254.169.254", 80) == "10.50.0.2"
    job = "setpriv --reuid nobody bash -c 'cat </dev/tcp/169.254.169.254/80' 2>&1 || :"
    assert "Connection refused" in workers.sh("worker2", job)


@pytest.mark.slow
def test_worker_powers_off_without_keepalive_from_the_site(workers):
    """With a keepalive, the worker runs for its whole lifetime of 96 hours.

    It powers off within the first hour if there is no keepalive server, or if Slurm last answered
    the controller an hour ago.
    """

    def hours_until_poweroff():
        """Run the watchdog with a fake clock; return the hours until it powers off."""
        clock = "sleep() { ((SECONDS += 600)); }; poweroff() { echo $((SECONDS / 3600)); }\n"
        script = workers.files["/usr/local/sbin/b2ct-watchdog"]
        return int(workers.sh("worker3", "bash", clock + script))

    def start_keepalive(last_slurm_reply):
        """Start the controller's keepalive server in the background; return its PID."""
        code = (
            f"import os, time\nsign = Keepalive('10.99.0.1', 4482, {last_slurm_reply})\n"
            "if child := os.fork():\n    print(child)\n"
            "else:\n    os.closerange(0, 3)\n    sign.run()"
        )
        return workers.run_scaler_code("control1", code)

    assert hours_until_poweroff() == 0
    pid = start_keepalive("time.monotonic")
    assert hours_until_poweroff() == 96, "its lifetime"
    workers.sh("control1", f"kill {pid}; while ss -ltn | grep -q :4482; do sleep 0.1; done")
    start_keepalive("lambda: time.monotonic() - 3600")
    assert hours_until_poweroff() == 0, "Slurm does not answer the controller"
