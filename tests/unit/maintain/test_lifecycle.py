"""Is a node off? Only its fence device can say so; any answer says that it is not."""

from __future__ import annotations

import pytest

from b2ct.remote import liveness
from b2ct.remote.hosts import CommandResult, RemoteHosts
from b2ct.remote.liveness import Liveness

pytestmark = pytest.mark.integration

JUMP = "\nstdio forwarding failed\nConnection closed by UNKNOWN port 65535"


@pytest.mark.parametrize(
    ("said", "alive"),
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
        ("channel 0: open failed: connect failed: Connection refused" + JUMP, True),
        ("channel 0: open failed: connect failed: No route to host" + JUMP, False),
        ("ssh: connect to host jump port 22: Connection refused" + JUMP, False),
        ("ssh: connect to host node2 port 22: Connection timed out", False),
        ("ssh: connect to host node2 port 22: No route to host", False),
        ("ssh: Could not resolve hostname node2: Name or service not known", False),
    ],
)
def test_a_refusal_is_a_sign_of_life_and_silence_is_none(bench, said, alive):
    bench.program(bench.folder.parent / "bin/ssh", f"#!/bin/sh\necho '{said}' >&2; exit 255")
    with bench.running() as running:
        assert bool(liveness.evidence_not_off(running.hosts, ["node2"])) == alive
        hint = liveness.query_failure_message(
            "node2", running.hosts.run("node2", "true"), "--is-off node2"
        )
    assert ("--is-off" in hint) != alive


def test_a_command_that_fails_suggests_no_option():
    assert liveness.query_failure_message("a", CommandResult(1, "no\nlibvirt"), "--is-off a") == (
        "a cannot be asked: libvirt"
    )


@pytest.mark.parametrize(
    ("code", "said", "known"),
    [
        (0, "on", Liveness.ALIVE),
        (2, "off", Liveness.FENCED),
        (1, "b2ct-fence: failed", Liveness.UNKNOWN),
    ],
)
def test_the_fence_device_of_a_silent_node_is_asked(bench, monkeypatch, code, said, known):
    bench.data["nodes"]["node2"]["fence"] = [{"agent": "fence_ipmilan", "options": {"ip": "b"}}]
    bench.save()
    bench.put("node2", "down")
    real = RemoteHosts.run

    def run(hosts, node, command, **options):
        if command == f"{liveness.FENCE_PROGRAM} node2 status":
            return CommandResult(code, said)
        return real(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", run)
    with bench.running() as running:
        assert liveness.check_liveness(running.hosts, ["node2"])["node2"][0] is known
        assert bool(liveness.evidence_not_off(running.hosts, ["node2"])) == (
            known is Liveness.ALIVE
        )
        assert not liveness.evidence_not_off(running.hosts, ["node2"], power=False)
