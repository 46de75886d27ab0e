"""Test which services Pacemaker manages on the HA pair, and their timeouts."""

from __future__ import annotations

import json

import pytest

from tests.containers.pair import deploy, install, nodes_with, on_both, run

QUERY_MONITOR_OP = "cibadmin --query --xpath \"//op[@role='Promoted']\""
SHOW_MARIADB_PID = "systemctl show --property=MainPID mariadb"


def test_a_service_is_added_only_when_both_nodes_have_set_it_up():
    """While control2 has the marker file unconfigured-mariadb, Pacemaker must not run MariaDB."""
    run("control2", "install -D /dev/null /var/lib/b2ct/unconfigured-mariadb")
    install("mariadb")
    deploy()
    assert not nodes_with("mariadb")
    run("control2", "rm /var/lib/b2ct/unconfigured-mariadb")
    deploy()
    assert len(nodes_with("mariadb")) == 1


@pytest.mark.parametrize(
    ("variables", "seconds"),
    [({"drbd_deadtime": 50}, 180), ({"pair_pacemaker_timeout_factor": 2}, 120)],
)
def test_monitor_timeout_is_raised_without_restarting_mariadb(variables, seconds):
    """DRBD's monitor has a timeout of 60 s, times a factor.

    The factor is at least the deadtime divided by 20 s, rounded up: 3 for a deadtime of 50 s.
    """
    before = on_both(SHOW_MARIADB_PID)
    deploy("--extra-vars", json.dumps(variables))
    assert f'timeout="{seconds}s"' in run("control1", QUERY_MONITOR_OP)
    assert on_both(SHOW_MARIADB_PID) == before
