"""Back up and restore logical volumes, using the node program ``volumes``."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Iterable, Iterator
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.shared.node import packing

#: The lock timeout; the storage drivers wait for each other equally long.
LOCK_S: Final = 120.0
_ACTIVE_DEVICES: Final = "cat /sys/block/dm-*/dm/name 2>/dev/null; true"


def volumes_command(running: RunningSite, verb: str, *args: str) -> str:
    """Return the command that saves or restores logical volumes on a SAN member."""
    return shlex.join(
        ["python3", "-Ic", packing.script("volumes"), verb, _volume_group(running), *args]
    )


def active_pools(running: RunningSite, members: Iterable[str]) -> list[str]:
    """Return the thin pools that are active on some SAN members; raise if one is down."""
    # The device mapper doubles each hyphen in a name.
    group = re.escape(_volume_group(running).replace("-", "--"))
    pools = []
    for member in members:
        devices = running.run(member, "list the active thin pools", _ACTIVE_DEVICES)
        pools += re.findall(rf"^{group}-(\S+)_tmeta$", devices, re.MULTILINE)
    return [pool.replace("--", "-") for pool in pools]


@contextlib.contextmanager
def drivers_lock(running: RunningSite) -> Iterator[None]:
    """Hold the storage drivers' lock on the front-end for the duration of the block.

    That lock is the only protection of the volume group's metadata.
    """
    front_end = running.frontend().name
    backend = NodeBackend(running.hosts.connections[front_end], running.hosts.sockets, 0)
    lock_process = LineProgram(backend, packing.script("volumes"), "lock", _volume_group(running))
    with contextlib.closing(lock_process):
        try:
            is_locked = lock_process.read(LOCK_S)
            reason = "" if is_locked else (lock_process.error or "the connection has ended")
        except TimeoutError:
            reason = "a storage driver of OpenNebula holds the lock"
        if reason:
            raise B2ctError(
                f"{front_end}: cannot lock the volume group {_volume_group(running)}: {reason}",
                "run the command again when no driver's script is running",
            )
        yield


def _volume_group(running: RunningSite) -> str:
    assert running.site.san is not None
    return running.site.san.volume_group
