"""How many machines start at a time, who paces them, and where their images come from."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from b2ct.derived.datastores import datastores
from b2ct.derived.once import once
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.node.vms import MOST_PENDING

#: oned's limits for one round of the scheduler. At either one, a round stops for up to 15 s.
PER_HOST: Final = "MAX_ACTIONS_PER_HOST"
IN_ALL: Final = "MAX_ACTIONS_PER_CLUSTER"
#: Oned asks the scheduler after so many new machines, or seconds; each time about all that wait.
_WINDOW: Final = {"SCHED_MAX_WND_LENGTH": MOST_PENDING, "SCHED_MAX_WND_TIME": 2}
#: With one thread for the scheduler's messages, oned and its driver can both hang, writing to each
#: other: PlanManager::action_finished holds the lock that add_plan waits for.
_READERS: Final = {"THREADS": 64}
#: An attribute of datastores that their disks inherit. oned then calls the driver's script
#: clone.b2ct in place of clone (TransferManager::prolog_transfer_command).
THROUGH_CACHE: Final = {"B2CT_CACHE": {"TM_MAD_SYSTEM": "b2ct"}}
#: The vendor's own size of a cache, in percent.
_USUAL_CACHE: Final = 10


def own_limit(site: Site, name: str) -> int | None:
    """Return a limit of oned that ``opennebula.settings`` has."""
    text = str(site.opennebula.settings.get(name, ""))
    return max(int(text), 1) if text.isdecimal() else None


def _size(site: Site) -> int:
    """Return the number of hypervisors, rounded up: oned need not restart for each new one."""
    return max(16, 1 << (len(site.with_role(Role.HYPERVISOR)) - 1).bit_length())


def starts_per_host(site: Site) -> int:
    """Return how many machines the scheduler starts on a hypervisor at a time."""
    usual = max(MOST_PENDING // _size(site), 1)
    return site.opennebula.starts_per_host or own_limit(site, PER_HOST) or usual


def with_limits(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Add to the settings of oned.conf those with which it keeps up with the scheduler."""
    if not site.opennebula.line.plans:
        return dict(settings)
    per_host = starts_per_host(site)
    driver = settings.get("SCHED_MAD", {})
    limits = {PER_HOST: per_host, IN_ALL: per_host * _size(site), **_WINDOW}
    if isinstance(driver, dict):
        driver = _READERS | driver
    return {**limits, **settings, "SCHED_MAD": driver}


def scheduler_limits(site: Site) -> dict[str, int]:
    """Return the settings of the scheduler's own file."""
    per_host = starts_per_host(site)
    in_all = {} if site.opennebula.line.plans else {"MAX_DISPATCH": per_host * _size(site)}
    return {"MAX_HOST": per_host, **in_all}


def opportunistic_workers(site: Site) -> list[str]:
    """Return the workers that give way."""
    return [name for name, one in site.workers.items() if one.opportunistic]


def paced_workers(site: Site) -> list[str]:
    """Return the workers that the dispatcher hands to the scheduler; none if it is not needed."""
    many = sum(one.number for one in site.workers.values()) > MOST_PENDING
    return list(site.workers) if many else opportunistic_workers(site)


def cached_datastores(site: Site, *, bare: bool = False) -> list[str]:
    """Return the datastores whose images a hypervisor's cache can hold.

    :param bare: instead, those whose ``CACHE_ENABLE`` uses the vendor's cache without b2ct.
    """
    names = []
    for name, store in datastores(site).items():
        if (store.type, store.tm_mad) != (DatastoreType.IMAGE, "local"):
            continue
        if store.is_enabled("CACHE_ENABLE") == bare:
            names.append(name)
    return names


@once
def cache_percent(site: Site) -> int:
    """Return the size of the hypervisors' caches of images; 0 if there are none."""
    chosen = site.opennebula.image_cache_percent
    usual = _USUAL_CACHE if site.workers else 0
    if not cached_datastores(site):
        return 0
    return usual if chosen is None else chosen
