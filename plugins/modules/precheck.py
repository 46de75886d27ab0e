#!/usr/bin/python
"""The module ``b2ct.cloud.precheck``: checks a node without changing it."""

from __future__ import annotations

DOCUMENTATION = r"""
module: precheck
short_description: Checks a node for problems that would make a deployment fail
description:
  - Collects all problems of a node without changing it, with and without check mode.
  - Does not fail. A node that does not answer, has no Python or does not let Ansible become root is
    reported as a problem, too. M(b2ct.cloud.precheck_report) fails with all problems.
version_added: "0.1.0"
options:
  family:
    description: Family of distributions that the node must have; not checked if empty.
    type: str
    default: ""
    choices: ["", el, debian]
  major:
    description: Major release that the node must have; not checked if 0.
    type: int
    default: 0
  ansible_before:
    description:
      - The first release of ansible-core, such as V(2.17), that cannot manage the node's packages.
      - Not checked if empty.
    type: str
    default: ""
  names:
    description: Names that must resolve on the node.
    type: list
    elements: str
    default: []
  repositories:
    description: Index files of package repositories; each URL must answer with HTTP 200.
    type: list
    elements: str
    default: []
  logins:
    description: C(user:password) by URL, for those of O(repositories) that need one.
    type: dict
    default: {}
  access:
    description:
      - How O(repositories) are reached, with the keys C(proxy), C(direct) and C(trust) of
        M(b2ct.cloud.package_access).
    type: dict
    default: {}
  mounts:
    description: Directories on which a volume must be mounted.
    type: list
    elements: str
    default: []
  devices:
    description: Block devices that must exist.
    type: list
    elements: str
    default: []
  nics:
    description: MAC addresses by NIC name. A NIC with such an address must have that name.
    type: dict
    default: {}
  ports:
    description: Ports that must be free, or in use by one of the listed programs.
    type: list
    elements: dict
    default: []
    suboptions:
      port:
        description: Number of the port.
        type: int
        required: true
      protocol:
        description: Protocol of the port.
        type: str
        choices: [tcp, udp]
        default: tcp
      programs:
        description: Programs that may already use the port, as C(ps -o comm) prints them.
        type: list
        elements: str
        default: []
  vpn_subnets:
    description:
      - IPv4 subnets that the node will route into a VPN. No SSH client may be connected from them.
    type: list
    elements: str
    default: []
  optional:
    description: Whether the other nodes can be deployed without this one, if it does not answer.
    type: bool
    default: false
  virtualization:
    description: Whether the node's CPU must support virtualization.
    type: bool
    default: false
  memory_mb:
    description: Memory that the node must have, in MiB.
    type: int
    default: 0
  free_mb:
    description: Free space in MiB that a directory's file system must have, by directory.
    type: dict
    default: {}
  timeout:
    description: Timeout in seconds for a name lookup or a repository.
    type: int
    default: 15
  secrets:
    description:
      - Variables with passwords that the node's roles need. They are checked on the controller and
        never sent to the node.
    type: list
    elements: dict
    default: []
    suboptions:
      name:
        description: Name of the variable, such as C(vault_oneadmin_password).
        type: str
        required: true
      variables:
        description: Variables of roles that get their value from it; these are checked instead.
        type: list
        elements: str
        default: []
      keys:
        description: Keys that a mapping of passwords must have.
        type: list
        elements: str
        default: []
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Check the node
  b2ct.cloud.precheck:
    family: debian
    major: 12
    names: [ntp.example.org]
    mounts: [/var/lib/one]
    ports:
      - {port: 3128, programs: [squid]}
  register: found
"""

RETURN = r"""
problems:
  description:
    - Problems of the node, each with C(what), a description, and C(remedy), the action to take.
  returned: always
  type: list
  elements: dict
secrets:
  description: Problems of the secrets in the same form, without their values.
  returned: always
  type: list
  elements: dict
clock:
  description:
    - The least and the greatest seconds that the node's clock may be ahead of the controller's.
  returned: when the node answers
  type: list
  elements: float
"""

import concurrent.futures
import os
import re
import shutil
import socket
import sys
import urllib.error
from collections.abc import Callable, Iterable, Iterator
from http.client import HTTPException
from ipaddress import ip_address, ip_network
from pathlib import Path

from ansible.module_utils import distro
from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.network.change import HostInspector
from ansible_collections.b2ct.cloud.plugins.module_utils.package_access import Settings
from ansible_collections.b2ct.cloud.plugins.module_utils.repository_login import open_url

#: State of a listening socket in /proc/net; for UDP it is that of an unconnected one.
_LISTEN_STATES = {"tcp": "0A", "udp": "07"}
_ESTABLISHED = "01"
_SSH_PORT = 22


def check_in_parallel(
    items: Iterable[str], check: Callable[[str], str], timeout: float
) -> dict[str, str]:
    """Run ``check`` on all items in parallel, and return the reason for each that fails.

    ``check`` returns the reason for a failure, or "" on success. A check that outlasts the timeout
    fails.
    """
    # Not used as a context manager, which would wait for a resolver that hangs.
    pool = concurrent.futures.ThreadPoolExecutor(max_workers=16)
    futures = {item: pool.submit(check, item) for item in items}
    concurrent.futures.wait(futures.values(), timeout=timeout)
    failures = {}
    for item, future in futures.items():
        timeout_reason = f"no answer within {timeout:.0f} s"
        reason = future.result() if future.done() else timeout_reason
        if reason:
            failures[item] = reason
    pool.shutdown(wait=False)
    return failures


def resolve_error(name: str) -> str:
    """Return why a name does not resolve; empty if it does."""
    try:
        socket.getaddrinfo(name, None)
    except (OSError, UnicodeError) as error:
        return str(getattr(error, "strerror", None) or error)
    return ""


def repository_error(
    url: str, timeout: float, login: str = "", access: Settings | None = None
) -> str:
    """Return why the index of a repository cannot be read; empty if it can."""
    try:
        with open_url(url, login, timeout, access) as response:
            status = response.status
    except urllib.error.HTTPError as error:
        status = error.code
    except (OSError, ValueError, HTTPException) as error:
        return str(getattr(error, "reason", None) or error)
    if status != 200 and url.endswith("/Release"):  # apt needs only one of Release and InRelease
        return repository_error(url.removesuffix("Release") + "InRelease", timeout, login, access)
    # A role's variable may still name a folder, which many servers refuse to list.
    listing_refused = status in (403, 405) and not re.search(
        r"(Release|repomd\.xml)$|\?|metalink|mirrorlist", url
    )
    return "" if status == 200 or listing_refused else f"it answers with HTTP {status}"


def programs_by_port(ports: Iterable[str], root: Path = Path("/proc")) -> dict[str, list[str]]:
    """Return the programs that listen on some ports, such as ``{"tcp/80": ["nginx"]}``.

    A program whose sockets cannot be read, as in a container, is ``?``; see
    :func:`unreadable_programs`.
    """
    port_by_inode: dict[str, str] = {}
    for protocol, state in _LISTEN_STATES.items():
        for table in (protocol, protocol + "6"):
            for port, fields in _sockets(root / "net" / table, state):
                if f"{protocol}/{port}" in ports:
                    port_by_inode[fields[9]] = f"{protocol}/{port}"
    program_by_inode = {
        **dict.fromkeys(port_by_inode, "?"),
        **dict(_socket_owners(root, set(port_by_inode))),
    }
    listeners: dict[str, set[str]] = {}
    for inode, port_key in port_by_inode.items():
        listeners.setdefault(port_key, set()).add(program_by_inode[inode])
    return {port_key: sorted(names) for port_key, names in listeners.items()}


def _sockets(table: Path, state: str) -> Iterator[tuple[int, list[str]]]:
    """Yield (local port, columns) of each socket in a state, from a table in /proc/net.

    ``state`` is the kernel's hexadecimal code, such as ``0A`` for LISTEN. Column 1 is the local
    address, 2 the remote one, 3 the state and 9 the inode.
    """
    try:
        rows = table.read_text(encoding="ascii", errors="replace").splitlines()[1:]
    except OSError:
        return
    for row in rows:
        fields = row.split()
        if len(fields) > 9 and fields[3] == state:
            yield int(fields[1].rpartition(":")[2], 16), fields


def ssh_clients_in(subnets: Iterable[str], root: Path = Path("/proc")) -> dict[str, str]:
    """Return the connected SSH clients that are in one of the subnets, each with its subnet."""
    clients = [
        # The kernel prints the address as a number in host byte order.
        ip_address(int(fields[2].partition(":")[0], 16).to_bytes(4, sys.byteorder))
        for port, fields in _sockets(root / "net" / "tcp", _ESTABLISHED)
        if port == _SSH_PORT
    ]
    return {
        str(client): subnet
        for subnet in subnets
        for client in clients
        if client in ip_network(subnet)
    }


def _socket_owners(root: Path, inodes: set[str]) -> Iterator[tuple[str, str]]:
    """Yield (inode, program name) for each process that has one of these sockets open."""
    if not inodes:
        return
    for proc_dir in root.glob("[0-9]*"):
        try:
            descriptors = list((proc_dir / "fd").iterdir())
            program = (proc_dir / "comm").read_text(encoding="utf-8", errors="replace").strip()
        except OSError:  # the process has ended
            continue
        for descriptor in descriptors:
            try:
                link = os.readlink(descriptor)  # noqa: PTH115 - it is not a path
            except OSError:
                continue
            if link.startswith("socket:[") and link[8:-1] in inodes:
                yield link[8:-1], program


def unreadable_programs(root: Path = Path("/proc")) -> list[str]:
    """Return the programs whose sockets even root cannot read."""
    names = set()
    for proc_dir in root.glob("[0-9]*"):
        name = f"process {proc_dir.name}"
        try:
            name = (proc_dir / "comm").read_text(encoding="utf-8", errors="replace").strip()
            for descriptor in (proc_dir / "fd").iterdir():
                descriptor.readlink()
        except PermissionError:
            names.add(name)
        except OSError:  # the process has ended
            continue
    return sorted(names)


def misnamed_nics(module: AnsibleModule, macs: dict[str, str]) -> dict[str, str]:
    """Return the kernel's name of each of these NICs that has another one."""
    names = HostInspector(module).nics_by_mac() if macs else {}
    return {
        nic: names[mac.lower()] for nic, mac in macs.items() if names.get(mac.lower(), nic) != nic
    }


def memory_mb() -> int:
    """Return the node's memory in MiB."""
    text = Path("/proc/meminfo").read_text(encoding="ascii")
    match = re.search(r"^MemTotal:\s+(\d+) kB", text, re.MULTILINE)
    return int(match.group(1)) // 1024 if match else 0


def has_virtualization(cpuinfo: Path = Path("/proc/cpuinfo")) -> bool:
    """Return whether the CPU supports VT-x or AMD-V."""
    text = cpuinfo.read_text(encoding="utf-8", errors="replace")
    return bool(re.search(r"^flags\s*:.*\b(vmx|svm)\b", text, re.MULTILINE))


def free_mb(folder: str) -> int:
    """Return the free space in MiB for a folder, or for its nearest existing parent."""
    path = Path(folder)
    while not path.exists() and path != path.parent:
        path = path.parent
    return shutil.disk_usage(path).free >> 20


ARGUMENTS = {
    "family": {"type": "str", "default": "", "choices": ["", "el", "debian"]},
    "major": {"type": "int", "default": 0},
    "ansible_before": {"type": "str", "default": ""},
    "names": {"type": "list", "elements": "str", "default": []},
    "repositories": {"type": "list", "elements": "str", "default": []},
    "logins": {"type": "dict", "default": {}, "no_log": True},
    "access": {"type": "dict", "default": {}},
    "mounts": {"type": "list", "elements": "str", "default": []},
    "devices": {"type": "list", "elements": "str", "default": []},
    "nics": {"type": "dict", "default": {}},
    "vpn_subnets": {"type": "list", "elements": "str", "default": []},
    "ports": {
        "type": "list",
        "elements": "dict",
        "default": [],
        "options": {
            "port": {"type": "int", "required": True},
            "protocol": {"type": "str", "choices": ["tcp", "udp"], "default": "tcp"},
            "programs": {"type": "list", "elements": "str", "default": []},
        },
    },
    "virtualization": {"type": "bool", "default": False},
    "memory_mb": {"type": "int", "default": 0},
    "free_mb": {"type": "dict", "default": {}},
    "secrets": {
        "type": "list",
        "elements": "dict",
        "default": [],
        "no_log": False,
        "options": {
            "name": {"type": "str", "required": True},
            "variables": {"type": "list", "elements": "str", "default": []},
            "keys": {"type": "list", "elements": "str", "default": [], "no_log": False},
        },
    },
    "timeout": {"type": "int", "default": 15},
}


def main() -> None:
    """Measure the node, and return the results as ``seen``.

    The controller compares them with the requirements (module_utils/precheck.py). ``silent`` has
    the unreachable repositories, and ``cut_off`` the SSH clients that a VPN route would disconnect.
    """
    module = AnsibleModule(argument_spec=ARGUMENTS, supports_check_mode=True)
    params = module.params
    timeout = params["timeout"]
    logins = params["logins"]
    module.exit_json(
        changed=False,
        seen={
            "release": {key.upper(): value for key, value in distro.os_release_info().items()},
            "unresolved": check_in_parallel(params["names"], resolve_error, timeout),
            "silent": check_in_parallel(
                params["repositories"],
                lambda url: repository_error(url, timeout, logins.get(url) or "", params["access"]),
                timeout + 2,
            ),
            "not_mounted": [path for path in params["mounts"] if not os.path.ismount(path)],
            "no_device": [path for path in params["devices"] if not Path(path).is_block_device()],
            "misnamed": misnamed_nics(module, params["nics"]),
            "taken": programs_by_port(
                {f"{row['protocol']}/{row['port']}" for row in params["ports"]}
            ),
            "hidden": unreadable_programs(),
            "cut_off": ssh_clients_in(params["vpn_subnets"]),
            "virtualization": has_virtualization(),
            "memory_mb": memory_mb(),
            "free_mb": {path: free_mb(path) for path in params["free_mb"]},
        },
    )


if __name__ == "__main__":
    main()
