"""The filter ``b2ct.cloud.pacemaker_fencing``: fence devices as Pacemaker's configuration."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

DOCUMENTATION = r"""
name: pacemaker_fencing
short_description: Converts fence devices into Pacemaker's configuration
version_added: "0.2.0"
description:
  - Returns C(resources), C(secrets), C(locations) and C(levels) for the module
    C(b2ct.cloud.pacemaker_configuration) from the fence devices of a cluster's members.
  - A member never monitors its own fence device.
  - When the connection between two members is lost, only one of them may be fenced. With a delay,
    the second one waits before it fences the first one. Without a delay, Pacemaker decides by the
    priority of their resources. The second member's fence device gets a priority for this purpose,
    because otherwise members without resources would fence each other at the same time.
options:
  _input:
    description:
      - Fence devices by member, each with C(name), C(agent), C(level), C(plug) and C(options).
    type: dict
    required: true
  members:
    description: Names of all members, beginning with the preferred one.
    type: list
    elements: str
    required: true
  delay:
    description: Seconds that the second of two members waits before it fences the first one.
    type: int
    required: true
  passwords:
    description: Passwords by member, for fence devices with the option C(username) or C(login).
    type: dict
    required: true
  sbd_options:
    description: Additional options of fence devices with the agent C(fence_sbd).
    type: dict
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
fencing: "{{ devices | b2ct.cloud.pacemaker_fencing(['node1', 'node2'], 10, passwords, {}) }}"
"""

RETURN = r"""
_value:
  description: The options C(resources), C(secrets), C(locations) and C(levels) of the module.
  type: dict
"""

#: Long timeouts, because BMCs answer slowly.
_OPERATIONS = {
    "start": {"timeout": "120s"},
    "monitor": {"interval": "300s", "timeout": "120s"},
}


def pacemaker_fencing(
    fencing: Mapping[str, Sequence[Mapping[str, Any]]],
    members: Sequence[str],
    delay: int,
    passwords: Mapping[str, str],
    sbd_options: Mapping[str, Any],
) -> dict[str, Any]:
    """Return the STONITH resources, secrets, locations and levels for the fence devices.

    ``fencing`` maps each member to the devices that fence it. These never run on that member.

    Two nodes that lose contact must not fence each other at once. So in a two-node cluster, fencing
    of the first member waits for ``delay`` seconds. Without a delay, the second member's devices
    get a priority, by which Pacemaker decides.
    """
    is_pair = len(members) == 2
    resources = []
    secrets = {}
    locations = []
    levels = []
    for member, devices in fencing.items():
        is_first = member == members[0]
        for device in devices:
            name = device["name"]
            parameters = {**device["options"], "pcmk_host_list": member}
            if device["agent"] == "fence_sbd":
                parameters |= sbd_options
            if device["plug"] != member:
                parameters["pcmk_host_map"] = f"{member}:{device['plug']}"
                parameters["pcmk_host_check"] = "static-list"
            if is_pair and is_first and delay > 0:
                parameters["pcmk_delay_base"] = f"{delay}s"
            resources.append(
                {
                    "name": name,
                    "agent": f"stonith:{device['agent']}",
                    "parameters": parameters,
                    "meta": {"priority": 1} if is_pair and not is_first and delay == 0 else {},
                    "operations": _OPERATIONS,
                }
            )
            if {"username", "login"} & set(device["options"]) and member in passwords:
                secrets[name] = {"password": passwords[member]}
            locations.append({"resource": name, "node": member, "score": "-INFINITY"})
        for level in sorted({device["level"] for device in devices}):
            names = [device["name"] for device in devices if device["level"] == level]
            levels.append({"node": member, "level": level, "devices": names})
    return {"resources": resources, "secrets": secrets, "locations": locations, "levels": levels}


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"pacemaker_fencing": pacemaker_fencing}
