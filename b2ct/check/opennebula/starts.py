"""Rules about starting many VMs at once: the scheduler's limits, and the image cache."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.derived import starts
from b2ct.model import Role

_SETTINGS_PATH: Final = ("opennebula", "settings")
_STARTS_PER_HOST_PATH: Final = ("opennebula", "starts_per_host")
_CACHE_PERCENT_PATH: Final = ("opennebula", "image_cache_percent")


def check_start_limits(report: Report) -> None:
    """Check that oned's limits allow as many VM starts as the scheduler plans."""
    site = report.site
    if not site.opennebula.line.plans:
        return
    per_host = starts.starts_per_host(site)
    host_count = len(site.with_role(Role.HYPERVISOR))
    for name, planned_starts in (
        (starts.PER_HOST_SETTING, per_host),
        (starts.PER_CLUSTER_SETTING, per_host * host_count),
    ):
        if (
            configured_limit := starts.configured_limit(site, name)
        ) and configured_limit < planned_starts:
            # Without starts_per_host it is only a note, because an earlier release accepted such a
            # site.
            report_finding = report.problem if site.opennebula.starts_per_host else report.note
            report_finding(
                (*_SETTINGS_PATH, name),
                f"is {configured_limit}, but the scheduler plans {planned_starts} starts: the"
                " others wait for a timer",
                "remove it: opennebula.starts_per_host sets all limits together",
                depends_on=[_STARTS_PER_HOST_PATH, ("nodes",)],
            )


def check_image_cache(report: Report) -> None:
    """Check that the image cache, if enabled, has a datastore to serve.

    Also note datastores that enable OpenNebula's cache directly with CACHE_ENABLE. Without b2ct's
    protection, a VM fails to start when that cache is full.
    """
    site = report.site
    unguarded_stores = starts.cached_datastores(site, bare=True)
    for name in unguarded_stores:
        report.note(
            ("opennebula", "datastores", name, "attributes", "CACHE_ENABLE"),
            "a VM fails to start when OpenNebula's cache is full",
            "write CACHE_ENABLE: false, and set opennebula.image_cache_percent",
        )
    if (
        site.opennebula.image_cache_percent
        and not unguarded_stores
        and not starts.cached_datastores(site)
    ):
        report.problem(
            _CACHE_PERCENT_PATH,
            "only the transfer driver local of OpenNebula 7 has a cache, and no datastore of"
            " images has that driver",
            "remove it",
            depends_on=[("opennebula", "datastores"), ("opennebula", "version")],
        )
