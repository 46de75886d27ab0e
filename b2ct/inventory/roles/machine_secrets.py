"""The role ``machine_secrets``: files in the RAM disks of virtual machines."""

from __future__ import annotations

from typing import Any

from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Secret


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes, which have the files, and the hypervisors, which pass them on."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if site.machine_secrets else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the grants for a control node, and whether a node is a hypervisor."""
    variables: dict[str, Any] = {}
    if site.machine_secrets and Role.HYPERVISOR in node.roles:
        variables["machine_secrets_hypervisor"] = True
    if site.machine_secrets and Role.CONTROL in node.roles:
        variables["machine_secrets_grants"] = {
            name: {
                "owner": one.owner,
                "files": _of(one.files),
                "base64_files": _of(one.base64_files),
            }
            for name, one in site.machine_secrets.items()
        }
    return variables


def _of(files: dict[str, str]) -> dict[str, Secret]:
    return {file: Secret(variable, lines=True) for file, variable in files.items()}
