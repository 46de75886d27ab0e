"""Rules about starting many machines: the scheduler's limits, and the cache of images."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report
from b2ct.derived import starts
from b2ct.model import Role

_SETTINGS: Final = ("opennebula", "settings")
_PER_HOST: Final = ("opennebula", "starts_per_host")
_PERCENT: Final = ("opennebula", "image_cache_percent")


def limits(report: Report) -> None:
    """Oned's own limits let it carry out what the scheduler plans."""
    site = report.site
    if not site.opennebula.line.plans:
        return
    per_host = starts.starts_per_host(site)
    hosts = len(site.with_role(Role.HYPERVISOR))
    for name, needed in ((starts.PER_HOST, per_host), (starts.IN_ALL, per_host * hosts)):
        if (own := starts.own_limit(site, name)) and own < needed:
            # Without the key, the site is as a release has accepted it.
            say = report.problem if site.opennebula.starts_per_host else report.note
            say(
                (*_SETTINGS, name),
                f"is {own}, but the scheduler plans {needed} starts: the others wait for a timer",
                "remove it: opennebula.starts_per_host sets all limits together",
                depends_on=[_PER_HOST, ("nodes",)],
            )


def image_cache(report: Report) -> None:
    """The cache has a datastore to serve, and none uses the vendor's without its guard."""
    site = report.site
    bare = starts.cached_datastores(site, bare=True)
    for name in bare:
        report.note(
            ("opennebula", "datastores", name, "attributes", "CACHE_ENABLE"),
            "a VM fails to start when OpenNebula's cache is full",
            "write CACHE_ENABLE: false, and set opennebula.image_cache_percent",
        )
    if site.opennebula.image_cache_percent and not bare and not starts.cached_datastores(site):
        report.problem(
            _PERCENT,
            "only the transfer driver local of OpenNebula 7 has a cache, and no datastore of"
            " images has that driver",
            "remove it",
            depends_on=[("opennebula", "datastores"), ("opennebula", "version")],
        )
