"""A repeated restore can deploy the HA pair while the earlier run keeps OpenNebula stopped."""

from __future__ import annotations

import pytest

from b2ct.maintain.backups.restore import HOLD_IF_DOWN
from b2ct.maintain.services import STOPPED_FLAG_FILE
from b2ct.maintain.site import role_script_command
from tests.containers.pair import NODES, deploy, install, nodes_with, on_both, play, run, settle

UNITS = ("opennebula", "opennebula-flow")
DISABLE_OPENNEBULA = (
    "crm_resource -r b2ct-unit-opennebula --meta --set-parameter target-role -v Stopped"
)


def control_services(verb: str) -> None:
    """Stop or start OpenNebula as a restore does: the active node stops first and starts last."""
    (active,) = nodes_with("mariadb")
    (standby,) = set(NODES) - {active}
    node_roles = [(active, "active"), (standby, "standby")]
    units = [f"{unit}.service" for unit in UNITS]
    for node, ha_role in node_roles if verb == "stop" else reversed(node_roles):
        run(node, role_script_command("opennebula_frontend", "services.sh", verb, ha_role, *units))


def finish_restore() -> None:
    """Do the rest of a restore, and assert that OpenNebula then runs on the database's node."""
    assert not nodes_with("opennebula")
    control_services("stop")
    install(*UNITS)
    control_services("start")
    assert nodes_with("opennebula-flow") == nodes_with("mariadb") != []


@pytest.fixture
def _pair_with_opennebula() -> None:
    """Deploy the pair with MariaDB and OpenNebula, unless an earlier test has done so."""
    if "b2ct-unit-opennebula" not in run("control1", "crm_resource --list-raw"):
        install("mariadb", *UNITS)
        deploy()


def test_repeated_restore_on_reinstalled_nodes_keeps_mariadb_running() -> None:
    """A first restore stops OpenNebula on nodes that do not have its units yet.

    The repeated restore deploys the pair again, which must not restart MariaDB.
    """
    on_both("rm -f /usr/lib/systemd/system/opennebula*")
    install("mariadb")
    deploy()
    mariadb_pids = on_both("systemctl show --property=MainPID mariadb")
    control_services("stop")
    deploy()
    finish_restore()
    assert on_both("systemctl show --property=MainPID mariadb") == mariadb_pids


@pytest.mark.usefixtures("_pair_with_opennebula")
def test_repeated_restore_on_surviving_nodes_starts_opennebula() -> None:
    """A first restore stops the running OpenNebula, and a second one deploys and finishes.

    ``HOLD_IF_DOWN`` is the restore's command that keeps a stopped oned stopped. It prints nothing
    while oned runs.
    """
    assert on_both(HOLD_IF_DOWN) == ["", ""]
    control_services("stop")
    deploy()
    finish_restore()


@pytest.mark.usefixtures("_pair_with_opennebula")
def test_restore_starts_opennebula_that_was_already_stopped() -> None:
    """An abandoned restore has left OpenNebula disabled in Pacemaker.

    The restore's command ``HOLD_IF_DOWN`` must notice that on both nodes, so that the deployment
    keeps oned stopped until the restore ends.
    """
    run("control1", DISABLE_OPENNEBULA)
    settle()
    assert all(on_both(HOLD_IF_DOWN))
    deploy()
    finish_restore()


@pytest.mark.usefixtures("_pair_with_opennebula")
def test_restore_recovers_from_masked_units_failed_on_both_nodes() -> None:
    """Pacemaker has tried to start OpenNebula while a restore had its units masked.

    A repeated restore with b2ct 0.5.0 leaves the pair in this state.
    """
    control_services("stop")
    run("control1", "crm_resource -r b2ct-unit-opennebula --meta --delete-parameter target-role")
    settle()
    assert "Failed Resource Actions" in run("control1", "crm_mon --one-shot")
    deploy()
    finish_restore()
    on_both(f"test ! -e {STOPPED_FLAG_FILE}")


def test_deploy_unmasks_unit_left_by_killed_mariadb_installation() -> None:
    """The role masks MariaDB's unit during its installation. The unit "dummy" stands for it."""
    install("dummy")
    run("control1", "systemctl mask --runtime dummy")
    play("mariadb.yml")
    assert run("control1", "systemctl show --property=LoadState --value dummy") == "loaded"
