"""Ask the system at a node's address over ssh: what runs there, and what has installed it."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from typing import Final

from b2ct.remote.connection import Connection, NodeBackend, NotReachableError, TooSlowError
from b2ct.remote.hosts import ANSWER_S, in_sections, sections

_QUESTIONS: Final = in_sections(
    {
        "installed": "cat /etc/b2ct/installed.json 2>/dev/null",
        "key": "ssh-keygen -l -f /etc/ssh/ssh_host_ed25519_key.pub 2>/dev/null",
        # Processes, because libvirt may hang while its machines run.
        "programs": "cat /proc/[0-9]*/comm 2>/dev/null",
        "end": "",
    }
)
_QEMU: Final = re.compile(r"^(?:qemu-kvm.*|qemu-system.*|kvm)$", re.MULTILINE)
#: For a system whose host key nobody knows yet. ssh takes the first value of each option.
_ANY_HOST_KEY: Final = tuple(
    f"-o{option}"
    for option in (
        *("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"),
        *("GlobalKnownHostsFile=/dev/null", "ForwardAgent=no", "ClearAllForwardings=yes"),
    )
)


@dataclass(frozen=True)
class System:
    """What a system has answered; ``silence`` says why nothing has.

    ``node`` and ``kickstart`` (a SHA256) are empty unless b2ct has installed it.
    """

    silence: str = ""
    node: str = ""
    kickstart: str = ""
    machines: int = 0
    host_key: str = ""


def ask(connection: Connection) -> System:
    """Ask a system whose host key is known, as root."""
    try:
        done = NodeBackend(connection, None, ANSWER_S).run(_QUESTIONS)
    except (NotReachableError, TooSlowError) as error:
        reason = str(error).partition(" to: ")[0]
        return System(silence=reason or "no answer")
    answers = sections(done.stdout)
    if "end" not in answers or not answers.get("programs"):
        last_line = done.stderr.strip().rpartition("\n")[2]
        return System(silence=last_line or "no complete answer")
    try:
        installed = json.loads(answers.get("installed", ""))
        node, kickstart = str(installed["node"]), str(installed["kickstart_sha256"])
    except (ValueError, KeyError, TypeError):
        node = kickstart = ""
    key = re.search(r"SHA256:[A-Za-z0-9+/]+", answers.get("key", ""))
    machines = len(_QEMU.findall(answers["programs"]))
    host_key = key[0] if key else ""
    return System(node=node, kickstart=kickstart, machines=machines, host_key=host_key)


def ask_new(connection: Connection) -> System:
    """Ask a system with any host key. It gets no password, and its key is not remembered."""
    options = (*_ANY_HOST_KEY, *connection.options)
    return ask(replace(connection, options=options, become=False, become_password=None))
