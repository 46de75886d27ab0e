"""Scheduler limits for starting VMs, the pacing of workers, and the hypervisors' image caches."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from b2ct.derived.datastores import datastores
from b2ct.derived.once import cache_per_site
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.shared.node.oned_settings import extended
from b2ct.shared.node.vms import MAX_PENDING

#: oned's limits for one scheduler round. When either is reached, the round pauses for up to 15 s.
PER_HOST_SETTING: Final = "MAX_ACTIONS_PER_HOST"
PER_CLUSTER_SETTING: Final = "MAX_ACTIONS_PER_CLUSTER"
#: oned calls the scheduler after this many new VMs or seconds, each time for all pending VMs.
_SCHEDULER_WINDOW: Final = {"SCHED_MAX_WND_LENGTH": MAX_PENDING, "SCHED_MAX_WND_TIME": 2}
#: With only one thread for the scheduler's messages, oned and its driver can deadlock while writing
#: to each other: PlanManager::action_finished holds the lock that add_plan waits for.
_SCHEDULER_THREADS: Final = {"THREADS": 64}
#: A datastore attribute that its disks inherit. It makes oned call the driver's script clone.b2ct
#: instead of clone (TransferManager::prolog_transfer_command).
CACHE_ATTRIBUTE: Final = {"B2CT_CACHE": {"TM_MAD_SYSTEM": "b2ct"}}
#: OpenNebula's default size of an image cache, in percent.
_DEFAULT_CACHE_PERCENT: Final = 10


def configured_limit(site: Site, name: str) -> int | None:
    """Return the value (at least 1) of a limit in ``opennebula.settings``; None if unset."""
    text = str(site.opennebula.settings.get(name, ""))
    return max(int(text), 1) if text.isdecimal() else None


def _rounded_host_count(site: Site) -> int:
    """Return the number of hypervisors, rounded up to a power of two, and at least 16.

    The rounding keeps oned.conf unchanged for most new hosts, so oned need not restart.
    """
    return max(16, 1 << (len(site.with_role(Role.HYPERVISOR)) - 1).bit_length())


def starts_per_host(site: Site) -> int:
    """Return how many VMs the scheduler starts on one hypervisor at a time.

    Unless site.yml sets that, the limit on pending VMs is divided among the hypervisors.
    """
    default = max(MAX_PENDING // _rounded_host_count(site), 1)
    return site.opennebula.starts_per_host or configured_limit(site, PER_HOST_SETTING) or default


def with_scheduler_settings(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return oned.conf's settings, plus those that let oned keep up with the scheduler.

    They are added only for OpenNebula releases in which oned executes the scheduler's plans
    (``line.plans``). Values in ``settings`` take precedence.
    """
    if not site.opennebula.line.plans:
        return dict(settings)
    per_host = starts_per_host(site)
    sched_mad = settings.get("SCHED_MAD", {})
    limits = {
        PER_HOST_SETTING: per_host,
        PER_CLUSTER_SETTING: per_host * _rounded_host_count(site),
        **_SCHEDULER_WINDOW,
    }
    if isinstance(sched_mad, dict):
        sched_mad = _SCHEDULER_THREADS | sched_mad
    return {**limits, **settings, "SCHED_MAD": sched_mad}


def with_cache_attribute(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return oned.conf's settings; with an image cache, disks also inherit its attribute."""
    if not cache_percent(site):
        return dict(settings)
    return {**settings, **extended(settings, "INHERIT_DATASTORE_ATTR", list(CACHE_ATTRIBUTE))}


def scheduler_limits(site: Site) -> dict[str, int]:
    """Return the limits on VM starts for the scheduler's own configuration file.

    The total limit is omitted for OpenNebula releases in which oned executes the scheduler's plans
    (``line.plans``), because oned.conf has it there.
    """
    per_host = starts_per_host(site)
    total_limit = (
        {} if site.opennebula.line.plans else {"MAX_DISPATCH": per_host * _rounded_host_count(site)}
    )
    return {"MAX_HOST": per_host, **total_limit}


def opportunistic_workers(site: Site) -> list[str]:
    """Return the names of the ``workers`` entries whose VMs can be preempted."""
    return [name for name, workers in site.workers.items() if workers.opportunistic]


def paced_workers(site: Site) -> list[str]:
    """Return the ``workers`` entries whose VMs b2ct's dispatcher releases to the scheduler.

    If the workers together could exceed the limit on pending VMs, these are all entries. Otherwise
    they are only the opportunistic (preemptible) ones. With none, no dispatcher is needed.
    """
    exceeds_max_pending = sum(workers.number for workers in site.workers.values()) > MAX_PENDING
    return list(site.workers) if exceeds_max_pending else opportunistic_workers(site)


def cached_datastores(site: Site, *, bare: bool = False) -> list[str]:
    """Return the names of the datastores whose images b2ct can cache on the hypervisors.

    These are the image datastores with the transfer driver ``local``, and without ``CACHE_ENABLE``.
    With ``bare``, return instead those that set it, and so use OpenNebula's cache without b2ct.
    """
    names = []
    for name, store in datastores(site).items():
        if (store.type, store.tm_mad) != (DatastoreType.IMAGE, "local"):
            continue
        if store.is_enabled("CACHE_ENABLE") == bare:
            names.append(name)
    return names


@cache_per_site
def cache_percent(site: Site) -> int:
    """Return the size of the hypervisors' image caches in percent, or 0 if there are none.

    Unless site.yml sets a size, only a site with workers gets caches.
    """
    configured = site.opennebula.image_cache_percent
    default = _DEFAULT_CACHE_PERCENT if site.workers else 0
    if not cached_datastores(site):
        return 0
    return default if configured is None else configured
