"""The sites of `make selinux-test` have every role that Enterprise Linux supports."""

from __future__ import annotations

import re
from pathlib import Path

from b2ct.collection.stages import stage_roles
from b2ct.inventory import inventory
from b2ct.load import read_site
from tests.selinux.sites import FOLDER, SITES

ROLES = Path(__file__).parents[2] / "roles"
LEFT_OUT = {
    "batch": "b2ct check refuses a controller with Enterprise Linux",
    "grid": "it runs on the controller of batch",
    "workers_vpn": "it runs on the controller of batch",
    "qdevice": "not tried with the policy, as its how-to says",
    "pair_heartbeat": "b2ct check refuses Heartbeat on Enterprise Linux",
    **dict.fromkeys(
        ("companion", "ec2", "machine_secrets", "jail", "ban_list", "vpn"),
        "not tried with the policy, as docs/test-evidence.md says",
    ),
    "marketplace": "not tried with the policy, as its how-to says",
    "heartbeat": "the old name of pair_heartbeat",
    "control_ha": "the old name of pair_pacemaker",
}


def _with_included(role: str) -> set[str]:
    text = "".join(file.read_text() for file in (ROLES / role / "tasks").rglob("*.yml"))
    included = re.findall(r"_role:\n +name: b2ct\.cloud\.(\w+)", text)
    return {role}.union(*map(_with_included, included))


def _deployed(name: str) -> set[str]:
    found = inventory(read_site(FOLDER / name).site)
    members = found.members()
    roles = set()
    for role in (role for stage in SITES[name].stages for role in stage_roles(stage)):
        for host in set.intersection(*(set(members.get(g, ())) for g in role.pattern.split(":&"))):
            variables = {**found.site_variables, **found.host_variables[host]}
            if variables.get(f"{role.name}_enabled", True):
                roles |= _with_included(role.name)
    return roles


def test_each_role_is_in_a_site_or_left_out_for_a_reason() -> None:
    deployed = set().union(*map(_deployed, SITES))
    assert {folder.name for folder in ROLES.iterdir()} - deployed == set(LEFT_OUT)
