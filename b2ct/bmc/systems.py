"""Probe the system at a node's address over SSH: what it is, its VMs, and who installed it."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from b2ct.remote.connection import CommandTimeoutError, Connection, NodeBackend, NotReachableError
from b2ct.remote.hosts import ANSWER_S, in_sections, parse_sections

_PROBE_SCRIPT: Final = in_sections(
    {
        "installed": "cat /etc/b2ct/installed.json 2>/dev/null",
        "key": "ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub 2>/dev/null",
        # List processes, because libvirt may hang while its VMs still run.
        "programs": "cat /proc/[0-9]*/comm 2>/dev/null",
        "os": "cat /etc/os-release 2>/dev/null",
        "name": "uname -n",
        "user": "id -un",
        "state": "systemctl is-system-running 2>/dev/null",
        # The folders of Anaconda and of debian-installer.
        "installer": "ls -d /run/install /lib/debian-installer.d 2>/dev/null",
        "b2ct": "ls -d /etc/b2ct 2>/dev/null",
        "ca": "openssl x509 -noout -subject -nameopt multiline,utf8,-esc_msb"
        " -in /etc/b2ct/tls/ca.pem 2>/dev/null",
        # A bond gives its members another address.
        "macs": "cat /sys/class/net/*/address /sys/class/net/*/*/perm_hwaddr 2>/dev/null",
        "end": "",
    }
)
_OS_RELEASE_ENTRY: Final = re.compile(r"^(\w+)=[\"']?(.*?)[\"']?$", re.MULTILINE)
_COMMON_NAME: Final = re.compile(r"commonName *= (.*)")
_QEMU_PROCESS: Final = re.compile(r"^(?:qemu-kvm.*|qemu-system.*|kvm)$", re.MULTILINE)
#: SSH options for a system whose host key is not known yet. ssh uses an option's first value.
_ANY_HOST_KEY: Final = tuple(
    f"-o{option}"
    for option in (
        *("StrictHostKeyChecking=no", "GlobalKnownHostsFile=/dev/null", "UpdateHostKeys=no"),
        *("ForwardAgent=no", "ClearAllForwardings=yes"),
    )
)


@dataclass(frozen=True)
class ProbedSystem:
    """The result of probing a system. ``ssh_error`` says why there was no answer.

    ``site``, ``node`` and ``kickstart`` (a SHA256) are empty unless b2ct installed the system.
    ``state`` is systemd's, such as ``starting``. ``ca_name`` is that of the site CA that it trusts.
    """

    ssh_error: str = ""
    node: str = ""
    kickstart: str = ""
    vm_count: int = 0
    host_key: str = ""
    site: str = ""
    host_name: str = ""
    user: str = ""
    os_release: Mapping[str, str] = field(default_factory=dict)
    state: str = ""
    is_installer: bool = False
    has_b2ct_files: bool = False
    ca_name: str = ""
    macs: frozenset[str] = frozenset()


def probe_system(connection: Connection) -> ProbedSystem:
    """Probe a system as root, over a connection that checks the host key.

    Without a complete answer, the result has only ``ssh_error``. The script's last section,
    ``end``, shows that its output is complete.
    """
    try:
        result = NodeBackend(connection, None, ANSWER_S).run(_PROBE_SCRIPT)
    except NotReachableError as error:
        return ProbedSystem(ssh_error=str(error) or "no answer")
    except CommandTimeoutError:
        return ProbedSystem(ssh_error=f"no answer within {ANSWER_S:.0f} s")
    outputs = parse_sections(result.stdout)
    if "end" not in outputs or not outputs.get("programs"):
        last_line = result.stderr.strip().rpartition("\n")[2]
        return ProbedSystem(ssh_error=last_line or "no complete answer")
    try:
        installed = json.loads(outputs.get("installed", ""))
        node, kickstart = str(installed["node"]), str(installed["kickstart_sha256"])
        site = str(installed.get("site", ""))
    except (ValueError, KeyError, TypeError):
        site = node = kickstart = ""
    key_match = re.search(r"SHA256:[A-Za-z0-9+/]+", outputs.get("key", ""))
    vm_count = len(_QEMU_PROCESS.findall(outputs["programs"]))
    host_key = key_match[0] if key_match else ""
    ca_match = _COMMON_NAME.search(outputs.get("ca", ""))
    return ProbedSystem(
        node=node,
        kickstart=kickstart,
        vm_count=vm_count,
        host_key=host_key,
        site=site,
        host_name=outputs.get("name", "").partition(".")[0],
        user=outputs.get("user", ""),
        os_release=parse_os_release(outputs.get("os", "")),
        state=outputs.get("state", ""),
        is_installer=bool(outputs.get("installer")),
        has_b2ct_files=bool(outputs.get("b2ct")),
        ca_name=ca_match[1] if ca_match else "",
        macs=frozenset(outputs.get("macs", "").split()),
    )


def parse_os_release(text: str) -> dict[str, str]:
    """Return the entries of /etc/os-release."""
    return dict(_OS_RELEASE_ENTRY.findall(text))


def probe_without_sudo(connection: Connection) -> ProbedSystem:
    """Probe a system as the login user, and send no password."""
    return probe_system(replace(connection, become=False, become_password=None))


def probe_with_any_host_key(connection: Connection, known_hosts: str = os.devnull) -> ProbedSystem:
    """Probe a system whatever its host key, which is written only to the file ``known_hosts``."""
    return probe_without_sudo(with_any_host_key(connection, known_hosts))


def with_any_host_key(connection: Connection, known_hosts: str = os.devnull) -> Connection:
    """Return a connection that accepts any host key, and writes it only to ``known_hosts``."""
    options = (f'-oUserKnownHostsFile="{known_hosts}"', *_ANY_HOST_KEY, *connection.options)
    return replace(connection, options=options)
