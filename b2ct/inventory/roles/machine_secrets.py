"""The role ``machine_secrets``: secret files in the RAM disks of VMs."""

from __future__ import annotations

from typing import Any

from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Secret


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes, which have the files, and the hypervisors, which pass them on."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if site.machine_secrets else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's variables for passing secret files from the vault into VMs.

    A control node gets the grants, each a named set of files with the OpenNebula user who owns it.
    A hypervisor only gets a flag, because it merely passes the files on.
    """
    variables: dict[str, Any] = {}
    if site.machine_secrets and Role.HYPERVISOR in node.roles:
        variables["machine_secrets_hypervisor"] = True
    if site.machine_secrets and Role.CONTROL in node.roles:
        variables["machine_secrets_grants"] = {
            name: {
                "owner": grant.owner,
                "files": _file_secrets(grant.files),
                "base64_files": _file_secrets(grant.base64_files),
            }
            for name, grant in site.machine_secrets.items()
        }
    return variables


def _file_secrets(files: dict[str, str]) -> dict[str, Secret]:
    """Map each file name to the ``Secret`` of the vault variable that holds its content."""
    return {file: Secret(variable, lines=True) for file, variable in files.items()}
