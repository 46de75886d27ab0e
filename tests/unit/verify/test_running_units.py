"""Tests of which units must be running, based on the output of ``systemctl show``."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

from b2ct.load import VaultOptions, load_site
from b2ct.remote.clocks import WORKSTATION, outlier_clocks
from b2ct.remote.fleet import fleet
from b2ct.verify.running_units import query_command, stopped_units

INVENTORIES = Path(__file__).resolve().parents[3] / "inventories"


@cache
def reference_site():
    """Return the reference site, and its verify targets by node name."""
    folder = INVENTORIES / "reference"
    vault = VaultOptions(password_files=tuple(map(str, folder.glob("vault-password*"))))
    targets = fleet(folder / "site.yml", (), vault).targets
    return load_site(folder), {target.name: target for target in targets}


def stopped_messages(node, changes, *, has_vip=False):
    """Return a node's stopped-unit messages; all units are active except in ``changes``."""
    site, targets = reference_site()
    queried_units = [
        argument for argument in query_command(site, targets[node]).split() if "." in argument
    ]
    units = {name: "ActiveState=active" for name in queried_units if name[0].isalpha()} | changes
    blocks = [
        "\n".join([f"Id={name}", "LoadState=loaded", *properties.split()])
        for name, properties in units.items()
    ]
    systemctl_output = "HasVip=yes\n" * has_vip + "\n\n".join(blocks)
    return list(map(str, stopped_units(site, targets[node], systemctl_output)))


INACTIVE = "ActiveState=inactive"


def test_ha_units_are_required_only_on_active_node_with_database_first():
    changes = dict.fromkeys(["opennebula.service", "mariadb.service"], INACTIVE)
    assert stopped_messages("control2", changes) == []
    assert stopped_messages("control2", changes, has_vip=True) == [
        "mariadb.service is stopped",
        "opennebula.service is stopped",
    ]


@pytest.mark.parametrize(
    ("node", "unit"),
    [
        *(("control2", unit) for unit in ("heartbeat.service", "b2ct-guard.socket")),
        *(("control2", f"{unit}.service") for unit in ("nginx", "squid", "rocci", "chrony")),
        *(("node1", f"{unit}.service") for unit in ("corosync", "pacemaker", "multipathd")),
    ],
)
def test_stopped_unit_required_by_site_file_is_reported(node, unit):
    assert stopped_messages(node, {unit: INACTIVE}) == [f"{unit} is stopped"]


ONESHOT = f"{INACTIVE} Type=oneshot WantedBy=multi-user.target"


@pytest.mark.parametrize(
    ("properties", "state"),
    [
        (f"{INACTIVE} WantedBy=multi-user.target", "is stopped"),
        ("ActiveState=failed WantedBy=nginx.service", "has failed"),
        ("ActiveState=activating SubState=auto-restart WantedBy=nginx.service", "keeps restarting"),
        (f"{ONESHOT} RemainAfterExit=yes InactiveEnterTimestampMonotonic=7", "is stopped"),
        (f"{ONESHOT} RemainAfterExit=yes InactiveEnterTimestampMonotonic=0", None),
        (f"{ONESHOT} RemainAfterExit=no InactiveEnterTimestampMonotonic=7", None),
        (f"{INACTIVE} WantedBy=opennebula.service", None),
        (f"{INACTIVE} WantedBy=nginx.service TriggeredBy=b2ct-new.socket", None),
        (f"{INACTIVE} WantedBy=", None),
    ],
)
def test_helper_service_must_run_only_while_a_running_unit_wants_it(properties, state):
    """``properties`` are from ``systemctl show``, and ``state`` is the expected complaint.

    nginx runs and opennebula does not. Nothing is reported for a socket-activated unit, or for a
    oneshot unit that has never stopped or does not remain active.
    """
    changes = {"opennebula.service": INACTIVE, "b2ct-new.service": properties}
    assert stopped_messages("control2", changes) == ([f"b2ct-new.service {state}"] if state else [])


@pytest.mark.parametrize(
    ("offsets", "wrong_clocks"),
    [
        ({"node1": 3, "node2": -20}, set()),
        ({"node1": -600}, {"node1"}),
        ({"node1": 600, "node2": 601}, {WORKSTATION}),
        ({"node1": 600, "node2": 601, "node3": 9000}, {WORKSTATION, "node3"}),
        ({}, set()),
    ],
)
def test_clocks_that_disagree_with_the_majority_are_reported(offsets, wrong_clocks):
    """The offsets are in seconds, relative to the workstation's clock."""
    assert outlier_clocks(offsets).keys() == wrong_clocks
