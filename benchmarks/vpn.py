"""Compare TCP throughput of b2ct's VPNs with a bare tunnel, and time adding the 1,001st peer.

It needs root, and runs in namespaces: with the kernel's WireGuard, or else with wireguard-go.

Usage: python -m benchmarks.vpn [ROUNDS]
"""

import statistics
import sys
import tempfile
from pathlib import Path

from tests.support.doubles.remote_clouds import SITE, WIREGUARD_KEYS, control_node_variables
from tests.support.network.tunnel_site import PADOVA_SITE
from tests.support.network.tunnels import VpnHosts

PROGRAMS = Path(__file__).with_name("programs")
THROUGHPUT_SCRIPT = (PROGRAMS / "throughput.py").read_text()
ADD_PEER_SCRIPT = (PROGRAMS / "add_peer.py").read_text() + "time_one_more_peer(tunnel)"
CONNTRACK_RULES = """
add table inet least
add chain inet least input { type filter hook input priority filter; }
add rule inet least input ct state established accept
"""


def between_sites(namespaces, folder):
    """Build a site-to-site VPN; return client, server, server address and tunnel endpoints."""
    for name, text, index in (("torino", SITE, 0), ("padova", PADOVA_SITE, 1)):
        namespaces.join(name, f"10.2{index}.0.11")
        namespaces.gateway(name, control_node_variables(folder, text), WIREGUARD_KEYS[name][0])
        namespaces.join(f"vm-{name}", f"10.21{3 + index}.0.20", name, "br-vms")
    namespaces.watch("torino")
    return "vm-padova", "vm-torino", "10.213.0.20", ("torino", "padova")


def of_a_worker(namespaces, folder):
    """Build a remote worker's VPN; return client, server, server address and tunnel endpoints."""
    namespaces.join("control1", "10.20.0.11")
    namespaces.join("worker", "10.50.0.2")
    namespaces.controller("control1", values := control_node_variables(folder))
    namespaces.join_as_worker("worker", "control1", values, {})
    return "worker", "control1", "10.99.0.1", ("control1", "worker")


def compare(build, rounds):
    """Print the throughput of the VPN that ``build`` sets up, under three firewall rule sets.

    The baseline "bare" is the same tunnel without any rule, and so without connection tracking. For
    a remote worker's VPN, the time to add a peer is printed too.
    """
    with tempfile.TemporaryDirectory() as folder, VpnHosts() as namespaces:
        client, server, address, endpoints = build(namespaces, Path(folder))
        namespaces.serve(server, 2049, script="exec cat /dev/zero")
        rules = {
            "b2ct's rules": {name: namespaces.sh(name, "nft list ruleset") for name in endpoints},
            "connection tracking alone": dict.fromkeys(endpoints, CONNTRACK_RULES),
            "bare": dict.fromkeys(endpoints, ""),
        }
        rates = {kind: [] for kind in rules}
        for kind in [*rules, *reversed(rules)] * rounds:
            for name, text in rules[kind].items():
                namespaces.sh(name, "nft -f -", f"flush ruleset\n{text}")
            rates[kind].append(
                float(namespaces.sh(client, f"{sys.executable} - {address}", THROUGHPUT_SCRIPT))
            )
        print(build.__name__.replace("_", " "), "(target: 0.9)")
        for kind, samples in rates.items():
            median_rate = statistics.median(samples)
            bare_rate = statistics.median(rates["bare"])
            span = f"{min(samples):.0f} to {max(samples):.0f}"
            print(f"  {kind}: {median_rate:.0f} Mbit/s ({span}): {median_rate / bare_rate:.2f}")
        if build is of_a_worker:
            print(namespaces.run_scaler_code(server, ADD_PEER_SCRIPT))


if __name__ == "__main__":
    for topology in (between_sites, of_a_worker):
        compare(topology, int(sys.argv[1]) if sys.argv[1:] else 20)
