"""What SELinux has denied on a node since its start, from the audit log."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

#: Keeps only names from the policy: the names of files and programs are written by anybody, and
#: without them a flood of denials is one line.
SUMMARISE: Final = (
    r"sed -nE 's/^[^{]*avc: +denied +\{ ([a-z0-9_ ]+) \}.* scontext=\w+:\w+:(\w+):\S+"
    r" tcontext=\w+:\w+:(\w+):\S+ tclass=(\w+).*/\2 \3 \4 \1/p' | sort | uniq -c"
)
#: Without --input-logs, ausearch would read its standard input.
ASK_DENIALS: Final = (
    f"ausearch --input-logs --raw --message AVC,USER_AVC --start boot | LC_ALL=C {SUMMARISE}"
)
#: The domains of the programs that the roles set up, and of those that start them: systemd, the
#: kernel for DRBD's handlers, and logrotate. Programs without a policy have the last one.
_SERVICES: Final = re.compile(
    r"(automount|chronyc|chronyd|cluster|cvmfs|dlm_controld|drbd|fenced|firewalld|gssproxy|httpd"
    r"|init|initrc|iptables|iscsid|keepalived|kernel|logrotate|lvm|mdadm|mount|mysqld|nagios"
    r"|NetworkManager|nfsidmap|nrpe|rpcbind|rpcd|sbd|squid|sshd|svirt|system_mail|virt[a-z]*"
    r"|unconfined_service)_(\w+_)?t"
)


@dataclass(frozen=True)
class Denial:
    """All denials of one kind. ``source`` and ``target`` are types, and ``kind`` is a class."""

    count: int
    source: str
    target: str
    kind: str
    permissions: tuple[str, ...]

    @property
    def concerns_a_service(self) -> bool:
        """Whether the program belongs to a service of the site."""
        return _SERVICES.fullmatch(self.source) is not None

    def __str__(self) -> str:
        times = f" ({self.count} times)" if self.count > 1 else ""
        return f"{self.source}: {' '.join(self.permissions)} on {self.target}:{self.kind}{times}"


def read_denials(answer: str) -> list[Denial]:
    """Return the denials in the output of :data:`ASK_DENIALS`, the most frequent first."""
    found = [
        Denial(int(count), source, target, kind, tuple(permissions))
        for count, source, target, kind, *permissions in map(str.split, answer.splitlines())
    ]
    return sorted(found, key=lambda denial: -denial.count)
