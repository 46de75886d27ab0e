"""Activate the logical volumes of VMs on hosts that have just booted."""

from __future__ import annotations

import shlex
from collections.abc import Collection
from typing import Final

from b2ct.derived.host_failure import lvm_hosts
from b2ct.maintain.site import RunningSite

_PROGRAM: Final = "/usr/local/sbin/b2ct-host-recovery"
_LIMIT_S: Final = 1800.0


def activate_volumes(running: RunningSite, names: Collection[str]) -> list[str]:
    """Do now what the front-end's timer would do within a minute, and return the problems."""
    hosts = [name for name in lvm_hosts(running.site) if name in names]
    if not hosts:
        return []
    # A site that an earlier release deployed has no such program, and holds no volumes back.
    command = f"test ! -e {_PROGRAM} || {_PROGRAM} --volumes {shlex.join(hosts)}"
    front = running.frontend().name
    if running.hosts.run(front, command, timeout_s=_LIMIT_S).code == 0:
        return []
    return [f"some volumes of VMs are inactive; on {front}, see journalctl -t b2ct-host-failure"]
