"""Only `b2ct update` replaces the packages of the running cluster, with the real apt."""

from __future__ import annotations

import shlex

import pytest

from b2ct.maintain.site import role_script_command
from tests.containers.pair import SCENARIO, run, settle

NODE = "control2"
DAEMONS = "systemctl show --property=MainPID corosync pacemaker"
HELD = ["corosync", "pacemaker"]


def version(package):
    return run(NODE, f"dpkg-query --show {package}")


@pytest.fixture(scope="module", autouse=True)
def _security_updates():
    run(NODE, "apt-get install --yes unattended-upgrades apt-utils")
    script = (SCENARIO / "files/offer-update.sh").read_text()
    run(NODE, shlex.join(["sh", "-c", script, "sh", *HELD, "netbase"]))
    yield
    run(NODE, "rm -r /srv/security /etc/apt/apt.conf.d/99offer")


@pytest.mark.parametrize(
    "command",
    [
        "unattended-upgrade",
        "apt upgrade --yes",
        "apt full-upgrade --yes",
        "apt-get install --yes corosync/trixie-security 2>&1 | grep 'b2ct holds corosync'",
    ],
)
def test_other_updates_leave_the_cluster_running(command):
    before = run(NODE, DAEMONS)
    run(NODE, command)
    assert run(NODE, DAEMONS) == before
    assert version("netbase").endswith("+fix")
    assert run(NODE, "b2ct-held-packages security").split() == HELD


def test_b2ct_update_installs_them():
    assert sorted(run(NODE, role_script_command("base", "updates.sh", "list")).split()) == HELD
    run(NODE, role_script_command("base", "updates.sh", "install"))
    assert version("corosync").endswith("+fix")
    assert not run(NODE, "b2ct-held-packages security")
    assert "b2ct holds" in run(NODE, "! apt-get reinstall --yes corosync 2>&1")
    settle()
