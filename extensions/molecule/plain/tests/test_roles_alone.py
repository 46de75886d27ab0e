"""Run each role by itself on a bare Debian, from a YAML inventory."""

from __future__ import annotations

import re

import pytest
import yaml

from tests.support.ansible.plain import ROLES, Workstation, example

#: By role: text in its error message when it runs without variables.
ERROR_WITHOUT_VARIABLES = {
    "ban_list": "ban_list_url",
    "marketplace": "marketplace_url",
    "base": "base_admins",
    "batch": "batch_pools",
    "ceph_client": "ceph_client_monitors",
    "cluster": "cluster_members",
    "companion": "companion_name",
    "dnf_repositories": "package dnf",
    "drbd": "drbd_nodes",
    "ec2": "package opennebula",
    "grid": "grid_accounts",
    "identity": "package opennebula",
    "idle": "package opennebula",
    "mariadb": "mariadb_password",
    "monitoring": "monitoring_address",
    "network": "set network_interfaces",
    "opennebula_frontend": "opennebula_frontend_password",
    "opennebula_node": "opennebula_node_repository",
    "opennebula_objects": "Run the role opennebula_frontend first",
    "opennebula_repository": "opennebula_repository_url",
    "pair_heartbeat": "pair_heartbeat_nodes",
    "pair_pacemaker": "pair_pacemaker_nodes",
    "san": "san_luns",
    "squid": "squid_client_networks",
    "usage": "package opennebula",
    "vm_network": "vm_network_address",
    "vpn": "vpn_key",
    "workers_vpn": "workers_vpn_address",
}
#: By role: text in its error message when it has its example's variables, but no other role has
#: run.
ERROR_WITH_EXAMPLE = {
    "ban_list": "package opennebula",
    "marketplace": "package opennebula",
    "ceph_client": "package opennebula-node-kvm",
    "ec2": "package opennebula",
    "grid": "role batch",
    "jail": "package opennebula",
    "machine_secrets": "package opennebula",
    "opennebula_frontend": "tls_certificates",
    "opennebula_objects": "one_auth",
    "pair_heartbeat": "fence_nodes",
    "pair_pacemaker": "package pacemaker",
    "rocci": "rocci_system",
    "san": "package pacemaker",
    "vm_network": "package nftables",
    "vpn": "package nftables",
    "workers_vpn": "package nftables",
}
#: By default cvmfs_client downloads from CERN. Its own scenario runs it alone, with a mirror.
STANDALONE_ROLES = sorted(set(ROLES) - set(ERROR_WITHOUT_VARIABLES) - {"cvmfs_client"})


def run_role(workstation: Workstation, role: str, variables: dict) -> tuple[int, str]:
    """Run one role on control1 with the given variables; return the exit code and the output.

    Every ``vault_*`` variable that they refer to gets a dummy value. The examples' other members
    are only in the inventory, and control1 stands in for the first one of the SAN.
    """
    secrets = dict.fromkeys(re.findall(r"vault_\w+", str(variables)), "A" * 40)
    inventory = {"control": {"hosts": {"control1": {"ansible_host": "10.89.0.41", **secrets}}}}
    inventory["others"] = {"hosts": {"control2": {}, "node2": {}}}
    if "san_members" in variables:
        variables = variables | {"san_members": ["control1", "node2"]}
    playbook = [
        {
            "hosts": "control",
            "become": True,
            "gather_subset": ["min"],
            "vars": variables,
            "roles": [f"b2ct.cloud.{role}"],
        }
    ]
    (workstation.home / "hosts.yml").write_text(yaml.safe_dump(inventory))
    (workstation.home / "role.yml").write_text(yaml.safe_dump(playbook))
    fact_cache = "ANSIBLE_CACHE_PLUGIN=jsonfile ANSIBLE_CACHE_PLUGIN_CONNECTION=facts"
    result = workstation.attempt(f"{fact_cache} ansible-playbook -i hosts.yml role.yml")
    return result.returncode, result.stdout


def refusal_message(workstation: Workstation, role: str, variables: dict) -> str:
    """Run a role that must fail without changing anything, and return its error message."""
    code, output = run_role(workstation, role, variables)
    assert code == 2, output
    assert "changed=0" in output, output
    return " ".join(output.rpartition("msg:")[2].split())


@pytest.mark.parametrize("role", ERROR_WITHOUT_VARIABLES)
def test_role_without_variables_reports_what_is_missing(
    workstation: Workstation, role: str
) -> None:
    assert ERROR_WITHOUT_VARIABLES[role] in refusal_message(workstation, role, {})


@pytest.mark.parametrize("role", ERROR_WITH_EXAMPLE)
def test_role_with_example_variables_reports_missing_prerequisite(
    workstation: Workstation, role: str
) -> None:
    assert ERROR_WITH_EXAMPLE[role] in refusal_message(workstation, role, example(role)["vars"])


def test_network_role_compares_the_hosts_files_without_b2ct(workstation: Workstation) -> None:
    """The role renders its files, and stops only because the example's NIC is missing."""
    code, output = run_role(workstation, "network", example("network")["vars"])
    assert code == 2, output
    assert "this host has no NIC eno1" in " ".join(output.split())


def test_squid_role_rejects_unparsable_memory_size(workstation: Workstation) -> None:
    message = refusal_message(workstation, "squid", {"squid_memory": "much"})
    assert "squid_memory must be a number" in message


def test_missing_one_auth_is_reported_despite_no_log(workstation: Workstation) -> None:
    """The task for users hides its output, but the missing credentials file must be named."""
    variables = {"opennebula_objects_users": [{"name": "ada"}]}
    assert "one_auth" in refusal_message(workstation, "opennebula_objects", variables)


def test_cvmfs_client_rejects_empty_repository_list(workstation: Workstation) -> None:
    message = refusal_message(workstation, "cvmfs_client", {"cvmfs_client_repositories": []})
    assert "Set cvmfs_client_repositories" in message


@pytest.mark.parametrize("role", STANDALONE_ROLES)
def test_role_without_required_variables_runs_alone(workstation: Workstation, role: str) -> None:
    code, output = run_role(workstation, role, {})
    assert code == 0, output
