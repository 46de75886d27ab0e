"""The role ``fence``: the fencing devices with which control nodes power off other nodes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from b2ct.model import BMC_AGENTS, ResolvedNode, Role, Site
from b2ct.model.service import Secret
from b2ct.shared.rules.fencing import needs_password

_PASSWORDS_VARIABLE = "vault_fence_passwords"


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the fencing devices of all nodes, for a control node."""
    if Role.CONTROL not in node.roles:
        return {}
    fenceable_nodes = [other for other in site.resolved.values() if other.fence_from_outside]
    return {
        "fence_nodes": {other.name: fence_devices(other) for other in fenceable_nodes},
        "fence_passwords": fence_passwords(fenceable_nodes),
    }


def fence_passwords(nodes: Iterable[ResolvedNode]) -> Secret:
    """Return the secret with the passwords of the fencing devices of these nodes."""
    nodes_needing_password = [
        node.name for node in nodes for device in node.fence if needs_password(device)
    ]
    return Secret(
        _PASSWORDS_VARIABLE, optional=True, keys=tuple(dict.fromkeys(nodes_needing_password))
    )


def fence_devices(node: ResolvedNode) -> list[dict[str, Any]]:
    """Return the devices that can fence a node from outside its cluster (all but SBD).

    A device that serves several nodes, such as a PDU, gets the option ``plug``, by default the
    node's name. A BMC gets it only if site.yml sets it.
    """
    entries = []
    for device in node.fence_from_outside:
        options = dict(device.options)
        if device.plug is not None or device.agent not in BMC_AGENTS:
            options["plug"] = device.plug or node.name
        entries.append({"agent": device.agent, "level": device.level, "options": options})
    return entries
