"""The filter ``b2ct.cloud.network_files``: renders the network files of a running host."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ansible.errors import AnsibleFilterError

try:
    from b2ct.inventory.roles.network import parse_interfaces
    from b2ct.render.debian import network as debian
    from b2ct.render.el import network_files as el
except ImportError as error:
    IMPORT_ERROR: ImportError | None = error
else:
    IMPORT_ERROR = None

DOCUMENTATION = r"""
name: network_files
short_description: Writes the network files of a host
version_added: "0.2.0"
description:
  - Makes the option C(files) of the module C(b2ct.cloud.network_stage) from the variables of the
    role C(network). The files are those that b2ct's install media write.
requirements:
  - the Python package b2ct, in the same Python as Ansible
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
    if IMPORT_ERROR is not None:
        raise AnsibleFilterError(
            f"the role network needs the Python package b2ct ({IMPORT_ERROR});"
            " use the Ansible that comes with b2ct, see docs/guides/install-b2ct.md"
        )
    try:
        interfaces = parse_interfaces(host, variables, servers, search)
    except ValueError as error:
        raise AnsibleFilterError(f"network_interfaces of {host}: {error}") from None
    if backend == "NetworkManager":
        files = [*el.keyfiles(interfaces), el.UNUSED_NICS_DOWN]
    elif any(interface.infiniband == "connected" for interface in interfaces):
        raise AnsibleFilterError(
            f"network_interfaces of {host}: systemd-networkd cannot set the mode connected"
        )
    else:
        files = [*debian.network_files(interfaces)]
        files += [debian.resolv_conf(servers, search)] if servers else []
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
