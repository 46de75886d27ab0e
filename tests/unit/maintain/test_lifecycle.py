"""Test liveness checks: only a fence device proves a node off, and any answer proves it alive."""

from __future__ import annotations

import pytest

from b2ct.remote import liveness
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.remote.liveness import Liveness

pytestmark = pytest.mark.integration

JUMP_HOST_ERROR = "\nstdio forwarding failed\nConnection closed by UNKNOWN port 65535"


@pytest.mark.parametrize(
    ("ssh_error", "alive"),
    [
        ("ssh: connect to host node2 port 22: Connection refused", True),
        ("ssh: connect to host 127.0.0.1 port 40022: Connection refused", False),
        ("Connection closed by 127.0.0.1 port 40022", False),
        ("read: Connection reset by peer\nConnection reset by ::1 port 40022", False),
        ("node2: Permission denied (publickey).", True),
        ("Host key verification failed.", True),
        ("Connection reset by 10.20.0.22 port 22", True),
        ("Connection closed by 10.20.0.22 port 22", True),
        ("Connection to 10.20.0.22 port 22 timed out", True),
        ("channel 0: open failed: connect failed: Connection refused" + JUMP_HOST_ERROR, True),
        ("channel 0: open failed: connect failed: No route to host" + JUMP_HOST_ERROR, False),
        ("ssh: connect to host jump port 22: Connection refused" + JUMP_HOST_ERROR, False),
        ("ssh: connect to host node2 port 22: Connection timed out", False),
        ("ssh: connect to host node2 port 22: No route to host", False),
        ("ssh: Could not resolve hostname node2: Name or service not known", False),
    ],
)
def test_ssh_error_proves_node_alive_only_if_node_itself_replied(bench, ssh_error, alive):
    """A reply from a jump host or a forwarded local port says nothing about the node."""
    bench.program(bench.folder.parent / "bin/ssh", f"#!/bin/sh\necho '{ssh_error}' >&2; exit 255")
    with bench.running() as running_site:
        assert bool(liveness.evidence_not_off(running_site.hosts, ["node2"])) == alive
        hint = liveness.query_failure_message(
            "node2", running_site.hosts.run("node2", "true"), "--is-off node2"
        )
    assert ("--is-off" in hint) != alive


def test_failed_command_on_live_node_does_not_suggest_is_off():
    assert liveness.query_failure_message("a", CommandResult(1, "no\nlibvirt"), "--is-off a") == (
        "a cannot be asked: libvirt"
    )


@pytest.mark.parametrize(
    ("exit_code", "fence_output", "expected"),
    [
        (0, "on", Liveness.ALIVE),
        (2, "off", Liveness.FENCED),
        (1, "b2ct-fence: failed", Liveness.UNKNOWN),
    ],
)
def test_fence_device_decides_liveness_of_unreachable_node(
    bench, monkeypatch, exit_code, fence_output, expected
):
    """``power=False`` is for a node that is about to be fenced, and may still have power."""
    bench.data["nodes"]["node2"]["fence"] = [{"agent": "fence_ipmilan", "options": {"ip": "b"}}]
    bench.save()
    bench.put("node2", "down")
    real_run = RemoteHosts.run

    def run_with_fake_fence(hosts, node, command, **options):
        if command == f"{liveness.FENCE_PROGRAM} node2 status":
            return CommandResult(exit_code, fence_output)
        return real_run(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", run_with_fake_fence)
    with bench.running() as running_site:
        assert liveness.check_liveness(running_site.hosts, ["node2"])["node2"][0] is expected
        assert bool(liveness.evidence_not_off(running_site.hosts, ["node2"])) == (
            expected is Liveness.ALIVE
        )
        assert not liveness.evidence_not_off(running_site.hosts, ["node2"], power=False)
