"""The filter ``b2ct.cloud.network_files``: renders the network files of a running host."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ansible.errors import AnsibleFilterError
from ansible_collections.b2ct.cloud.plugins.module_utils.network.keyfiles import (
    UNUSED_NICS_DOWN,
    keyfiles,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.network.networkd import (
    networkd_files,
    resolv_conf,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.network.variables import parse_interfaces

DOCUMENTATION = r"""
name: network_files
short_description: Writes the network files of a host
version_added: "0.2.0"
description:
  - Makes the option C(files) of the module C(b2ct.cloud.network_stage) from the variables of the
    role C(network). The files are those that b2ct's install media write.
options:
  _input:
    description: The devices, as in C(network_interfaces).
    type: list
    elements: dict
    required: true
  backend:
    description: Reads the files, V(networkd) or V(NetworkManager).
    type: str
    required: true
  host:
    description: Name of the host. It identifies connections that have no C(uuid).
    type: str
    required: true
  servers:
    description: Addresses of name servers.
    type: list
    elements: str
    required: true
  search:
    description: Search domains.
    type: list
    elements: str
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
files: "{{ network_interfaces | b2ct.cloud.network_files('networkd', 'node1', ['10.20.0.1'], []) }}"
"""

RETURN = r"""
_value:
  description: The files, each with C(path), C(mode) and C(content).
  type: list
  elements: dict
"""

_HEADER = "# Managed by b2ct: the next deployment overwrites changes.\n"


def network_files(
    variables: Sequence[Mapping[str, Any]],
    backend: str,
    host: str,
    servers: Sequence[str],
    search: Sequence[str],
) -> list[dict[str, str]]:
    """Return path, mode and content of a host's NetworkManager or systemd-networkd files.

    ``variables`` is the host's ``network_interfaces``. ``servers`` and ``search`` are its DNS
    servers and search domains.
    """
    try:
        interfaces = parse_interfaces(host, variables, servers, search)
    except ValueError as error:
        raise AnsibleFilterError(f"network_interfaces of {host}: {error}") from None
    if backend == "NetworkManager":
        files = [*keyfiles(interfaces), UNUSED_NICS_DOWN]
    elif any(interface.infiniband == "connected" for interface in interfaces):
        raise AnsibleFilterError(
            f"network_interfaces of {host}: systemd-networkd cannot set the mode connected"
        )
    else:
        files = [*networkd_files(interfaces)]
        files += [resolv_conf(servers, search)] if servers else []
    macs = {interface.name: interface.mac or "" for interface in interfaces}
    return [
        {"path": file.path, "mode": file.mode, "content": _HEADER + file.text(macs)}
        for file in files
    ]


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"network_files": network_files}
