"""The retired names that b2ct refuses, each with its successor.

Ansible ignores a variable or group that nothing uses. An admin's setting under one of these names
would be lost without a word, which could switch fencing on.
"""

from __future__ import annotations

_HOST_FAILURE = "opennebula_frontend_host_failure"

ROLES = {"heartbeat": "pair_heartbeat", "control_ha": "pair_pacemaker"}
GROUPS = {"ha_heartbeat": "pair_heartbeat", "ha_pacemaker": "pair_pacemaker"}
VARIABLES = {
    "heartbeat_address": "pair_heartbeat_address",
    "heartbeat_deadtime": "pair_heartbeat_deadtime",
    "heartbeat_keepalive": "pair_heartbeat_keepalive",
    "heartbeat_links": "pair_heartbeat_links",
    "heartbeat_nodes": "pair_heartbeat_nodes",
    "heartbeat_secure_logging": "pair_heartbeat_secure_logging",
    "heartbeat_units": "pair_heartbeat_units",
    "heartbeat_volumes": "pair_heartbeat_volumes",
    "control_ha_address": "pair_pacemaker_address",
    "control_ha_fence_delay": "pair_pacemaker_fence_delay",
    "control_ha_nodes": "pair_pacemaker_nodes",
    "control_ha_timeout": "pair_pacemaker_timeout",
    "control_ha_units": "pair_pacemaker_units",
    "control_ha_volumes": "pair_pacemaker_volumes",
    _HOST_FAILURE: "opennebula_frontend_fenced_hosts",
}


def refusal(name: str) -> tuple[str, str]:
    """Return the message and the remedy for a retired role, group or variable."""
    if name in ROLES:
        return f"the role {name} is now called {ROLES[name]}", "rename it"
    if name in GROUPS:
        return f"the group {name} is now called {GROUPS[name]}", "rename it"
    if name == _HOST_FAILURE:
        remedy = "write [] instead of false; instead of true, list the hosts, unless site.yml does"
        return f"the switch {name} is now the list {VARIABLES[name]}", remedy
    return f"the variable {name} is now called {VARIABLES[name]}", "rename it"
