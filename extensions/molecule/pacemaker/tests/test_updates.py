"""Only `b2ct update` replaces the packages of the running cluster, with the real apt."""

from __future__ import annotations

import shlex

import pytest

from b2ct.maintain.site import role_script_command
from tests.containers.pair import SCENARIO, run, settle

NODE = "control2"
SHOW_CLUSTER_PIDS = "systemctl show --property=MainPID corosync pacemaker"
HELD_PACKAGES = ["corosync", "pacemaker"]


def installed_version(package):
    return run(NODE, f"dpkg-query --show {package}")


@pytest.fixture(scope="module", autouse=True)
def _offer_security_updates():
    """Offer "+fix" security updates of the held packages and of netbase in a local repository."""
    run(NODE, "apt-get install --yes unattended-upgrades apt-utils")
    script = (SCENARIO / "files/offer-update.sh").read_text()
    run(NODE, shlex.join(["sh", "-c", script, "sh", *HELD_PACKAGES, "netbase"]))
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
def test_apt_updates_skip_cluster_packages_and_restart_no_daemon(command):
    """Security updates ("+fix") are offered for corosync, pacemaker and netbase.

    Only netbase may be updated. b2ct holds the other two, and lists their updates as pending.
    """
    before = run(NODE, SHOW_CLUSTER_PIDS)
    run(NODE, command)
    assert run(NODE, SHOW_CLUSTER_PIDS) == before
    assert installed_version("netbase").endswith("+fix")
    assert run(NODE, "b2ct-held-packages security").split() == HELD_PACKAGES


def test_b2ct_update_installs_held_cluster_packages():
    """Run the node's script of `b2ct update`. Afterwards the packages must be held again."""
    assert (
        sorted(run(NODE, role_script_command("base", "updates.sh", "list")).split())
        == HELD_PACKAGES
    )
    run(NODE, role_script_command("base", "updates.sh", "install"))
    assert installed_version("corosync").endswith("+fix")
    assert not run(NODE, "b2ct-held-packages security")
    assert "b2ct holds" in run(NODE, "! apt-get reinstall --yes corosync 2>&1")
    settle()
