"""A repeated restore deploys the pair again, while its earlier run keeps OpenNebula stopped."""

from __future__ import annotations

import pytest

from b2ct.maintain.backups.restore import HOLD_IF_DOWN
from b2ct.maintain.services import STOPPED_FLAG_FILE
from b2ct.maintain.site import role_script_command
from tests.containers.pair import NODES, deploy, install, nodes_with, on_both, play, run, settle

UNITS = ("opennebula", "opennebula-flow")
DISABLE = "crm_resource -r b2ct-unit-opennebula --meta --set-parameter target-role -v Stopped"


def services(verb: str) -> None:
    (active,) = nodes_with("mariadb")
    (standby,) = set(NODES) - {active}
    parts = [(active, "active"), (standby, "standby")]
    units = [f"{unit}.service" for unit in UNITS]
    for node, part in parts if verb == "stop" else reversed(parts):
        run(node, role_script_command("opennebula_frontend", "services.sh", verb, part, *units))


def finish_restore() -> None:
    assert not nodes_with("opennebula")
    services("stop")
    install(*UNITS)
    services("start")
    assert nodes_with("opennebula-flow") == nodes_with("mariadb") != []


@pytest.fixture
def _deployed() -> None:
    if "b2ct-unit-opennebula" not in run("control1", "crm_resource --list-raw"):
        install("mariadb", *UNITS)
        deploy()


def test_reinstalled_nodes() -> None:
    on_both("rm -f /usr/lib/systemd/system/opennebula*")
    install("mariadb")
    deploy()
    database = on_both("systemctl show --property=MainPID mariadb")
    services("stop")
    deploy()
    finish_restore()
    assert on_both("systemctl show --property=MainPID mariadb") == database


@pytest.mark.usefixtures("_deployed")
def test_surviving_nodes() -> None:
    assert on_both(HOLD_IF_DOWN) == ["", ""]
    services("stop")
    deploy()
    finish_restore()


@pytest.mark.usefixtures("_deployed")
def test_opennebula_was_down_before() -> None:
    """As after a restore that was given up."""
    run("control1", DISABLE)
    settle()
    assert all(on_both(HOLD_IF_DOWN))
    deploy()
    finish_restore()


@pytest.mark.usefixtures("_deployed")
def test_masked_units_have_failed_on_both_nodes() -> None:
    """As b2ct 0.5.0 leaves a repeated restore."""
    services("stop")
    run("control1", "crm_resource -r b2ct-unit-opennebula --meta --delete-parameter target-role")
    settle()
    assert "Failed Resource Actions" in run("control1", "crm_mon --one-shot")
    deploy()
    finish_restore()
    on_both(f"test ! -e {STOPPED_FLAG_FILE}")


def test_killed_during_the_installation_of_mariadb() -> None:
    install("dummy")
    run("control1", "systemctl mask --runtime dummy")
    play("mariadb.yml")
    assert run("control1", "systemctl show --property=LoadState --value dummy") == "loaded"
