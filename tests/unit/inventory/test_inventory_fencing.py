"""Test the roles' fencing variables: how long a node may be unreachable, and who fences it."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Role
from tests.support.sites.ha import SITE


@pytest.mark.parametrize("deadtime", [15, 20, 60])
def test_corosync_timeout_plus_fence_delay_equals_deadtime(tmp_path: Path, deadtime: int) -> None:
    """Corosync drops a node after the token timeout plus the consensus timeout (1.2 × token)."""
    section = f"ha:\n  engine: pacemaker\n  deadtime: {deadtime}\n"
    (tmp_path / "site.yml").write_text(SITE.replace("ha:\n", section))
    variables = inventory(load_site(tmp_path)).host_variables["control2"]
    detection_s = variables["cluster_token"] * (1 + 1.2) / 1000
    assert detection_s + variables["pair_pacemaker_fence_delay"] == pytest.approx(
        deadtime, abs=0.01
    )


def test_only_control_nodes_get_fence_devices_and_passwords(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(SITE)
    site = load_site(tmp_path)
    fence_variables = {
        name: [key for key in variables if key.startswith("fence_")]
        for name, variables in inventory(site).host_variables.items()
    }
    assert fence_variables == {
        name: ["fence_nodes", "fence_passwords"] if Role.CONTROL in node.roles else []
        for name, node in site.resolved.items()
    }
