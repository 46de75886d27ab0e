"""Fencing as the roles are told of it: how long a node may be silent, and who fences."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model import Role
from tests.support.sites.ha import SITE


@pytest.mark.parametrize("deadtime", [15, 20, 60])
def test_a_silent_node_of_a_pair_is_taken_over_after_the_dead_time(
    tmp_path: Path, deadtime: int
) -> None:
    """Corosync gives a node up after the token and 1.2 times as much for the consensus."""
    section = f"ha:\n  engine: pacemaker\n  deadtime: {deadtime}\n"
    (tmp_path / "site.yml").write_text(SITE.replace("ha:\n", section))
    variables = inventory(load_site(tmp_path)).host_variables["control2"]
    given_up = variables["cluster_token"] * (1 + 1.2) / 1000
    assert given_up + variables["pair_pacemaker_fence_delay"] == pytest.approx(deadtime, abs=0.01)


def test_only_control_nodes_learn_how_others_are_switched_off(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(SITE)
    site = load_site(tmp_path)
    told = {
        name: [key for key in variables if key.startswith("fence_")]
        for name, variables in inventory(site).host_variables.items()
    }
    assert told == {
        name: ["fence_nodes", "fence_passwords"] if Role.CONTROL in node.roles else []
        for name, node in site.resolved.items()
    }
