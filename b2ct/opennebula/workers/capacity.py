"""Whether the hypervisors are large enough for the workers that a site allows."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model.services.workers import Workers
from b2ct.node.packing import script
from b2ct.opennebula.frontend import open_cloud
from b2ct.remote.fleet import Login

#: Prints what virtual machines may use of each host: hundredths of a processor, and KiB of memory.
#: Users of OpenNebula cannot see this.
SIZES: Final = script("oned_host_sizes")


@dataclass(frozen=True)
class HostSize:
    """What the virtual machines of a hypervisor may use: processors, and memory in bytes."""

    cpu: int
    memory: int


def host_sizes(loaded: LoadedSite, vault: VaultOptions, login: Login) -> tuple[HostSize, ...]:
    """Return the sizes of OpenNebula's hosts; none if one is not monitored, or oned is silent."""
    try:
        with open_cloud(loaded, vault, login) as (hosts, front):
            words = ["python3", "-c", SIZES, front.endpoint, front.auth_file, front.ca_file]
            done = hosts.run(front.name, shlex.join(words))
    except B2ctError:
        return ()
    if done.code != 0:
        return ()
    sizes = tuple(HostSize(cpu // 100, memory << 10) for cpu, memory in json.loads(done.text))
    return sizes if all(one.cpu for one in sizes) else ()


def too_many(workers: Workers, hosts: Sequence[HostSize]) -> str | None:
    """Return a problem if not all workers fit on hypervisors without other machines."""
    size = workers.size
    room = sum(min(host.cpu // size.cpu, host.memory // size.memory) for host in hosts)
    if not hosts or workers.number <= room:
        return None
    if room == 0:
        return (
            "no hypervisor has processors and memory for one of these workers; write a smaller size"
        )
    return (
        f"the hypervisors have processors and memory for {room} of these workers, and site.yml"
        f" allows {workers.number}: the others wait, and DIRAC counts them as running; write"
        f" number: {room} or a smaller size"
    )
