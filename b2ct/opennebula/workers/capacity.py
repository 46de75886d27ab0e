"""Check that the hypervisors have enough capacity for the workers that a site allows."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model.services.workers import Workers
from b2ct.opennebula.frontend import open_cloud
from b2ct.remote.fleet import Login
from b2ct.shared.node.packing import script

#: Prints each host's capacity for VMs, in 1/100 CPU and KiB of memory. Ordinary OpenNebula users
#: cannot see this.
HOST_SIZES_SCRIPT: Final = script("oned_host_sizes")


@dataclass(frozen=True)
class HostSize:
    """A hypervisor's capacity for VMs: CPUs, and memory in bytes."""

    cpu: int
    memory: int


def host_sizes(loaded: LoadedSite, vault: VaultOptions, login: Login) -> tuple[HostSize, ...]:
    """Return each host's capacity, or ``()`` if any is unmonitored or oned is unreachable."""
    try:
        with open_cloud(loaded, vault, login) as (hosts, frontend):
            result = hosts.run(frontend.name, frontend.command(HOST_SIZES_SCRIPT))
    except B2ctError:
        return ()
    if result.code != 0:
        return ()
    sizes = tuple(HostSize(cpu // 100, memory << 10) for cpu, memory in json.loads(result.text))
    return sizes if all(size.cpu for size in sizes) else ()


def capacity_problem(workers: Workers, hosts: Sequence[HostSize]) -> str | None:
    """Return a message if the allowed workers would not all fit even on empty hypervisors."""
    size = workers.size
    capacity = sum(min(host.cpu // size.cpu, host.memory // size.memory) for host in hosts)
    if not hosts or workers.number <= capacity:
        return None
    if capacity == 0:
        return (
            "no hypervisor has processors and memory for one of these workers; write a smaller size"
        )
    return (
        f"the hypervisors have processors and memory for {capacity} of these workers, and site.yml"
        f" allows {workers.number}: the others wait, and DIRAC counts them as running; write"
        f" number: {capacity} or a smaller size"
    )
