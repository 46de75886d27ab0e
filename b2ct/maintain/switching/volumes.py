"""Activate the logical volumes of VMs on hosts that have just booted."""

from __future__ import annotations

import shlex
from collections.abc import Collection
from typing import Final

from b2ct.derived.host_failure import lvm_hosts
from b2ct.maintain.site import RunningSite

_PROGRAM: Final = "/usr/local/sbin/b2ct-host-recovery"
_TIMEOUT_S: Final = 1800.0


def activate_volumes(running: RunningSite, names: Collection[str]) -> list[str]:
    """Activate the VMs' logical volumes on some hosts, and return the problems.

    The front-end's timer would do the same, but only within a minute.
    """
    hosts = [name for name in lvm_hosts(running.site) if name in names]
    if not hosts:
        return []
    # A site deployed by an earlier release lacks this program, and does not keep volumes inactive.
    command = f"test ! -e {_PROGRAM} || {_PROGRAM} --volumes {shlex.join(hosts)}"
    frontend = running.frontend().name
    if running.hosts.run(frontend, command, timeout_s=_TIMEOUT_S).code == 0:
        return []
    return [f"some volumes of VMs are inactive; on {frontend}, see journalctl -t b2ct-host-failure"]
