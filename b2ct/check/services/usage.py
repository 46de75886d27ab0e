"""Rules for the section ``usage``."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.model import HaService, Role
from b2ct.model.services.usage import STORE_FOLDER


def check_store(report: Report) -> None:
    """Check that the accounting store, which records the VMs' usage, is kept safe.

    It needs a control node, and with an HA pair a replicated volume. If finished VMs are purged, it
    is their only record, so the lack of a backup gets a note.
    """
    site = report.site
    if site.usage is None:
        if "usage" in site.model_fields_set:
            report.problem(("usage",), "is empty", "write usage: {} to count, or remove the line")
        return
    if not site.with_role(Role.CONTROL):
        report.problem(
            ("usage",),
            "no control node is there to count the usage",
            "give a node the role control, or remove the section",
            depends_on=[("nodes",)],
        )
    if site.ha and HaService.OPENNEBULA in site.ha.services:
        mounts = tuple(f"{volume.mount}/" for volume in site.ha.volumes.values())
        if not f"{STORE_FOLDER}/".startswith(mounts):
            report.problem(
                ("usage",),
                f"{STORE_FOLDER} is not on a replicated volume: a failover would lose the sums",
                f"add a volume of 1GiB with mount: {STORE_FOLDER} to ha.volumes",
                depends_on=[("ha",)],
            )
    if site.usage.purge_after_days and site.backup is None:
        report.note(
            ("usage", "purge_after_days"),
            "one file will be the only record of purged VMs, and the site has no backup",
            "add the section backup",
        )


def check_prices(report: Report) -> None:
    """Report an empty ``usage.prices``, which would silently leave the costs out."""
    usage = report.site.usage
    if usage and usage.prices is None and "prices" in usage.model_fields_set:
        report.problem(
            ("usage", "prices"), "is empty", "write currency and since below it, or remove the line"
        )
