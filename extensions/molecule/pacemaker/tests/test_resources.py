"""Which services the pair gets, and their timeouts."""

from __future__ import annotations

import json

import pytest

from tests.containers.pair import deploy, install, nodes_with, on_both, run

MONITOR = "cibadmin --query --xpath \"//op[@role='Promoted']\""
DATABASE = "systemctl show --property=MainPID mariadb"


def test_a_service_is_added_only_when_both_nodes_have_set_it_up():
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
def test_timeouts_are_lengthened_without_a_restart(variables, seconds):
    before = on_both(DATABASE)
    deploy("--extra-vars", json.dumps(variables))
    assert f'timeout="{seconds}s"' in run("control1", MONITOR)
    assert on_both(DATABASE) == before
