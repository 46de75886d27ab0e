"""Checks of the roles ``fence``, ``drbd`` and ``pair_heartbeat``: the HA pair can fail over."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.clusters import pair
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.model.paths import CONFIGURATION
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("ha",)
UNITS = ("heartbeat", "drbd", "pacemaker", "corosync")
ROLES = ("fence", "drbd", "pair_heartbeat", "cluster", "pair_pacemaker")
#: Copying a volume can take hours.
LATER = ("test_pair[both copies of every volume are connected and up to date]",)


@pytest.fixture(scope="module")
def status(job: Job) -> pair.PairStatus:
    """Return the status of both HA nodes, as `b2ct ha status` queries it."""
    with job.open(PairNodes, job.site.ha_nodes) as nodes:
        return pair.query_pair_status(nodes, fencing=True)


@pytest.mark.parametrize("name", pair.CHECKS)
def test_pair(status: pair.PairStatus, name: str) -> None:
    """The HA pair is healthy"""
    if problems := list(pair.CHECKS[name](status.nodes)):
        raise CheckError("\n".join(problems), nodes=[node.name for node in status.nodes])


def test_copies_connect_again(host: Host) -> None:
    """DRBD keeps waiting for its address when a network cable is pulled."""
    assert host.sysctl("net.ipv4.ip_nonlocal_bind") == 1, "run: systemctl restart systemd-sysctl"


def test_secrets_are_root_s(host: Host, variables: Mapping[str, Any]) -> None:
    """Only root can read the files with the HA pair's secrets."""
    files = [f"{CONFIGURATION}/ha/drbd.secret"]
    files += [f"/etc/drbd.d/{resource['name']}.res" for resource in variables["drbd_resources"]]
    files += [f"{CONFIGURATION}/fence/{name}.json" for name in variables["fence_nodes"]]
    if variables["pair_heartbeat_nodes"]:
        files.append("/etc/ha.d/authkeys")
    for name in files:
        secret_file = host.file(name)
        assert (secret_file.user, secret_file.mode) == ("root", 0o600), f"chmod 0600 {name}"


def test_copies_are_compared(host: Host) -> None:
    """The timer that compares both copies of each volume runs."""
    assert host.service("b2ct-drbd-verify.timer").is_running
    assert host.service("b2ct-drbd-verify.timer").is_enabled
