"""Probe the system at a node's address over SSH: its VMs, and the kickstart that installed it."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from typing import Final

from b2ct.remote.connection import CommandTimeoutError, Connection, NodeBackend, NotReachableError
from b2ct.remote.hosts import ANSWER_S, in_sections, parse_sections

_PROBE_SCRIPT: Final = in_sections(
    {
        "installed": "cat /etc/b2ct/installed.json 2>/dev/null",
        "key": "ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub 2>/dev/null",
        # List processes, because libvirt may hang while its VMs still run.
        "programs": "cat /proc/[0-9]*/comm 2>/dev/null",
        "end": "",
    }
)
_QEMU_PROCESS: Final = re.compile(r"^(?:qemu-kvm.*|qemu-system.*|kvm)$", re.MULTILINE)
#: SSH options for a system whose host key is not known yet. ssh uses an option's first value.
_ANY_HOST_KEY: Final = tuple(
    f"-o{option}"
    for option in (
        *("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"),
        *("GlobalKnownHostsFile=/dev/null", "ForwardAgent=no", "ClearAllForwardings=yes"),
    )
)


@dataclass(frozen=True)
class ProbedSystem:
    """The result of probing a system. ``ssh_error`` says why there was no answer.

    ``node`` and ``kickstart`` (a SHA256) are empty unless b2ct installed the system.
    """

    ssh_error: str = ""
    node: str = ""
    kickstart: str = ""
    vm_count: int = 0
    host_key: str = ""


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
    except (ValueError, KeyError, TypeError):
        node = kickstart = ""
    key_match = re.search(r"SHA256:[A-Za-z0-9+/]+", outputs.get("key", ""))
    vm_count = len(_QEMU_PROCESS.findall(outputs["programs"]))
    host_key = key_match[0] if key_match else ""
    return ProbedSystem(node=node, kickstart=kickstart, vm_count=vm_count, host_key=host_key)


def probe_with_any_host_key(connection: Connection) -> ProbedSystem:
    """Probe a system whatever its host key. Send no password, and do not store the key."""
    options = (*_ANY_HOST_KEY, *connection.options)
    return probe_system(replace(connection, options=options, become=False, become_password=None))
