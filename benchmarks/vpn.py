"""Compare TCP through b2ct's tunnels with a bare one, and time a new peer among a thousand.

It needs root, and runs in namespaces: with the kernel's WireGuard, or else with wireguard-go.

Usage: python -m benchmarks.vpn [ROUNDS]
"""

import statistics
import sys
import tempfile
from pathlib import Path

from tests.support.doubles.remote_clouds import KEYS, SITE, variables
from tests.support.network.tunnel_site import PADOVA
from tests.support.network.tunnels import Machines

READ = """
import socket, sys, time
link, size, end = socket.create_connection((sys.argv[1], 2049)), 0, time.monotonic() + 0.5
while time.monotonic() < end:
    size += len(link.recv(1 << 20))
print(size * 16 / 1e6)
"""
TRACKING = """
add table inet least
add chain inet least input { type filter hook input priority filter; }
add rule inet least input ct state established accept
"""
ADD = """
import base64, os, statistics, time
peers = {base64.b64encode(os.urandom(32)).decode(): str(tunnel.subnet[n]) for n in range(2, 1002)}
tunnel.admit(peers)
times = []
for _ in range(9):
    begun = time.perf_counter()
    _, key, address = tunnel.new_peer(peers.values())
    tunnel.admit(peers := peers | {key: address})
    times.append(time.perf_counter() - begun)
print(f"one more of 1,000 peers: {statistics.median(times):.3f} s (target: under 1)")
"""


def between_sites(spaces, folder):
    for name, text, number in (("torino", SITE, 0), ("padova", PADOVA, 1)):
        spaces.join(name, f"10.2{number}.0.11")
        spaces.gateway(name, variables(folder, text), KEYS[name][0])
        spaces.join(f"vm-{name}", f"10.21{3 + number}.0.20", name, "br-vms")
    spaces.watch("torino")
    return "vm-padova", "vm-torino", "10.213.0.20", ("torino", "padova")


def of_a_worker(spaces, folder):
    spaces.join("control1", "10.20.0.11")
    spaces.join("worker", "10.50.0.2")
    spaces.controller("control1", values := variables(folder))
    spaces.worker("worker", "control1", values, {})
    return "worker", "control1", "10.99.0.1", ("control1", "worker")


def compare(build, rounds):
    """The bare tunnel is the same one without any rule, and so without connection tracking."""
    with tempfile.TemporaryDirectory() as folder, Machines() as spaces:
        client, server, address, ends = build(spaces, Path(folder))
        spaces.serve(server, 2049, script="exec cat /dev/zero")
        rules = {
            "b2ct's rules": {name: spaces.sh(name, "nft list ruleset") for name in ends},
            "connection tracking alone": dict.fromkeys(ends, TRACKING),
            "bare": dict.fromkeys(ends, ""),
        }
        rates = {kind: [] for kind in rules}
        for kind in [*rules, *reversed(rules)] * rounds:
            for name, text in rules[kind].items():
                spaces.sh(name, "nft -f -", f"flush ruleset\n{text}")
            rates[kind].append(float(spaces.sh(client, f"{sys.executable} - {address}", READ)))
        print(build.__name__.replace("_", " "), "(target: 0.9)")
        for kind, found in rates.items():
            own = statistics.median(found)
            bare = statistics.median(rates["bare"])
            span = f"{min(found):.0f} to {max(found):.0f}"
            print(f"  {kind}: {own:.0f} Mbit/s ({span}): {own / bare:.2f}")
        if build is of_a_worker:
            print(spaces.overflow(server, ADD))


if __name__ == "__main__":
    for one in (between_sites, of_a_worker):
        compare(one, int(sys.argv[1]) if sys.argv[1:] else 20)
