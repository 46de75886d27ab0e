"""Runs on the controller of the workers' VPN; see benchmarks/vpn.py."""

import base64
import os
import statistics
import time


def time_one_more_peer(tunnel):
    """Admit 1,000 peers, and print the median time to add another."""
    peers = {}
    for index in range(2, 1002):
        peers[base64.b64encode(os.urandom(32)).decode()] = str(tunnel.subnet[index])
    tunnel.admit(peers)
    times = []
    for _ in range(9):
        started_at = time.perf_counter()
        _private_key, public_key, address = tunnel.new_peer(peers.values())
        peers = peers | {public_key: address}
        tunnel.admit(peers)
        times.append(time.perf_counter() - started_at)
    print(f"one more of 1,000 peers: {statistics.median(times):.3f} s (target: under 1)")
