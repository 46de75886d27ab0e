"""Tests that the fence role installs the tools that Debian 12's fence agents do not depend on."""

from pathlib import Path

import pytest

from tests.support.ansible.templates import evaluate, load

ROLE = Path(__file__).parents[3] / "roles/fence"


@pytest.mark.parametrize(
    ("vars_file", "agents", "packages"),
    [
        ("Debian", ["fence_ipmilan", "fence_idrac", "fence_apc_snmp"], ["ipmitool", "snmp"]),
        ("Debian", ["fence_redfish"], []),
        ("Debian_13", ["fence_ipmilan"], []),
        ("RedHat", ["fence_ipmilan"], []),
    ],
)
def test_tools_needed_by_fence_agents_are_installed_only_on_debian_12(vars_file, agents, packages):
    """Debian 12 (vars/Debian.yml) packages the agents without depending on the tools they run."""
    variables = load(ROLE / "vars/main.yml") | load(ROLE / f"vars/{vars_file}.yml")
    variables["fence_nodes"] = {"node1": [[{"agent": agent}] for agent in agents]}
    task = load(ROLE / "tasks/agents.yml")[-1]
    assert evaluate(task["b2ct.cloud.package"]["name"], variables) == packages


@pytest.mark.parametrize("vars_file", ["Debian_13", "RedHat"])
def test_agents_that_come_in_another_agents_package(vars_file):
    variables = load(ROLE / "vars/main.yml") | load(ROLE / f"vars/{vars_file}.yml")
    agents = ("apc_snmp", "ilo4_ssh", "ipmilanplus", "tripplite_snmp", "zvmip", "xvm")
    variables["__fence_missing"] = [f"fence_{name}" for name in agents]
    assert evaluate("{{ __fence_packages }}", variables) == [
        *(f"fence-agents-{name}" for name in ("apc-snmp", "ilo-ssh", "ipmilan", "zvm")),
        "fence-virt",
    ]
