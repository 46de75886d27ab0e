"""Checks of cloud bursting: the remote workers' VPN, and the service that starts them."""

from __future__ import annotations

import json

import pytest
from testinfra.host import Host

from b2ct.opennebula.workers.bursting import REPORT_COMMAND
from b2ct.verify import companions, tunnels

GROUPS = ("overflow",)
UNITS = ("b2ct-overflow", "b2ct-tunnel-workers")
ROLES = ("workers_vpn", "batch")
#: These checks depend on the remote clouds.
LATER = ("test_last_round_has_no_problems", "test_large_transfer_and_closed_port")
NOT_NEEDED = ("test_large_transfer_and_closed_port",)


def test_tunnel_and_program_run(host: Host) -> None:
    """The workers' VPN has its rules, and the cloud bursting service runs"""
    for name in UNITS:
        assert host.service(name).is_enabled, f"{name} will not start at boot"
        assert host.service(name).is_running, f"{name} does not run"
    assert host.run("wg show b2ct-workers public-key").rc == 0, "the VPN interface is missing"
    assert host.run("nft list table inet b2ct_workers").rc == 0, "its rules are missing"
    for path in ("/etc/b2ct/overflow.json", "/etc/wireguard/b2ct-workers.key"):
        assert host.file(path).mode == 0o600, f"others can read {path}"


def test_last_round_has_no_problems(host: Host) -> None:
    """Each other cloud accepts the credentials, has the image, hours left, and no failed worker"""
    companions.last_round_is_good(host, "overflow")


def test_large_transfer_and_closed_port(host: Host) -> None:
    """A large transfer crosses the VPN of a worker in each cloud, and a closed port is closed"""
    clouds = json.loads(host.check_output(REPORT_COMMAND))["clouds"]
    newest_addresses = {
        name: cloud["addresses"][-1] for name, cloud in clouds.items() if cloud["addresses"]
    }
    if not newest_addresses:
        pytest.skip("no worker runs in another cloud; submit a job to its partition first")
    tunnels.assert_sound(host, newest_addresses)
