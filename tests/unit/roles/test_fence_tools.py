"""Debian 12's package of fence agents does not depend on the programs that they run."""

from pathlib import Path

import pytest

from tests.support.ansible.templates import evaluate, load

ROLE = Path(__file__).parents[3] / "roles/fence"


@pytest.mark.parametrize(
    ("system", "agents", "packages"),
    [
        ("Debian", ["fence_ipmilan", "fence_idrac", "fence_apc_snmp"], ["ipmitool", "snmp"]),
        ("Debian", ["fence_redfish"], []),
        ("Debian_13", ["fence_ipmilan"], []),
        ("RedHat", ["fence_ipmilan"], []),
    ],
)
def test_agents_get_their_programs(system, agents, packages):
    variables = load(ROLE / "vars/main.yml") | load(ROLE / f"vars/{system}.yml")
    variables["fence_nodes"] = {"node1": [[{"agent": agent}] for agent in agents]}
    task = load(ROLE / "tasks/agents.yml")[-1]
    assert evaluate(task["b2ct.cloud.package"]["name"], variables) == packages
