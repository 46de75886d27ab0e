"""Read the SELinux denials since a node's last boot from its audit log."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

#: Keeps only names from the SELinux policy. Anybody can choose the names of files and programs, and
#: without those a flood of denials collapses into one line.
SUMMARISE_PIPELINE: Final = (
    r"sed -nE 's/^[^{]*avc: +denied +\{ ([a-z0-9_ ]+) \}.* scontext=\w+:\w+:(\w+):\S+"
    r" tcontext=\w+:\w+:(\w+):\S+ tclass=(\w+).*/\2 \3 \4 \1/p' | sort | uniq -c"
)
#: Without --input-logs, ausearch would read its standard input.
DENIALS_COMMAND: Final = (
    "ausearch --input-logs --raw --message AVC,USER_AVC --start boot | LC_ALL=C"
    f" {SUMMARISE_PIPELINE}"
)
#: The domains of the programs that the roles set up, and of whatever starts them: systemd, the
#: kernel (DRBD's handlers) and logrotate. Programs without a policy run as unconfined_service_t.
_SERVICE_DOMAINS: Final = re.compile(
    r"(automount|chronyc|chronyd|cluster|cvmfs|dlm_controld|drbd|fenced|firewalld|gssproxy|httpd"
    r"|init|initrc|iptables|iscsid|keepalived|kernel|logrotate|lvm|mdadm|mount|mysqld|nagios"
    r"|NetworkManager|nfsidmap|nrpe|rpcbind|rpcd|sbd|squid|sshd|svirt|system_mail|virt[a-z]*"
    r"|unconfined_service)_(\w+_)?t"
)


@dataclass(frozen=True)
class Denial:
    """A group of identical SELinux denials, with their count.

    ``source`` and ``target`` are SELinux types, and ``kind`` is the object class, such as ``file``.
    """

    count: int
    source: str
    target: str
    kind: str
    permissions: tuple[str, ...]

    @property
    def concerns_a_service(self) -> bool:
        """Whether the denied program belongs to a service of the site."""
        return _SERVICE_DOMAINS.fullmatch(self.source) is not None

    def __str__(self) -> str:
        times = f" ({self.count} times)" if self.count > 1 else ""
        return f"{self.source}: {' '.join(self.permissions)} on {self.target}:{self.kind}{times}"


def read_denials(output: str) -> list[Denial]:
    """Parse the output of :data:`DENIALS_COMMAND` into denials, the most frequent first."""
    denials = [
        Denial(int(count), source, target, kind, tuple(permissions))
        for count, source, target, kind, *permissions in map(str.split, output.splitlines())
    ]
    return sorted(denials, key=lambda denial: -denial.count)
