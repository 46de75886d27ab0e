"""The sites of `make selinux-test` have every role that Enterprise Linux supports."""

from __future__ import annotations

import re
from pathlib import Path

from b2ct.declarations.stages import stage_roles
from b2ct.inventory import inventory
from b2ct.load import read_site
from tests.selinux.sites import FOLDER, SITES

ROLES_DIR = Path(__file__).parents[2] / "roles"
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
}


def _with_included_roles(role: str) -> set[str]:
    """Return a role plus all roles that it includes, recursively."""
    text = "".join(file.read_text() for file in (ROLES_DIR / role / "tasks").rglob("*.yml"))
    included = re.findall(r"_role:\n +name: b2ct\.cloud\.(\w+)", text)
    return {role}.union(*map(_with_included_roles, included))


def _deployed_roles(site_name: str) -> set[str]:
    """Return the roles that run on at least one host of the named SELinux test site."""
    generated = inventory(read_site(FOLDER / site_name).site)
    members = generated.members()
    roles = set()
    for role in (role for stage in SITES[site_name].stages for role in stage_roles(stage)):
        for host in set.intersection(
            *(set(members.get(group, ())) for group in role.pattern.split(":&"))
        ):
            variables = {**generated.site_variables, **generated.host_variables[host]}
            if variables.get(f"{role.name}_enabled", True):
                roles |= _with_included_roles(role.name)
    return roles


def test_each_role_is_in_a_selinux_site_or_listed_as_left_out() -> None:
    deployed = set().union(*map(_deployed_roles, SITES))
    assert {folder.name for folder in ROLES_DIR.iterdir()} - deployed == set(LEFT_OUT)
