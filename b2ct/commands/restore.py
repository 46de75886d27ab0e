"""`b2ct restore`: restore lost control nodes from a backup."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import consent_option
from b2ct.commands._site import discard_option, lost_hypervisor_option
from b2ct.commands._work import maintenance_with_checks
from b2ct.text.console import ProgressPrinter

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@click.option(
    "--backup",
    default="",
    metavar="NAME",
    help="Backup to restore, from b2ct backup list. Default: the latest.",
)
@click.option("--only", multiple=True, metavar="PART", help="Restore only this part. Repeatable.")
@consent_option("Replace parts that still exist on the nodes.")
@discard_option
@lost_hypervisor_option
def command(
    running: RunningSite,
    *,
    backup: str,
    only: tuple[str, ...],
    consent: bool,
    discard_current: bool,
    is_off: tuple[str, ...],
) -> Work:
    """Restore lost control nodes from a backup, while the VMs keep running.

    Reinstall the nodes, then run this command instead of b2ct deploy. Before OpenNebula starts,
    b2ct reconciles the old database with the hypervisors, so that no ID, disk or address is reused
    and no VM runs twice. At the end, it lists what needs your attention.

    \b
    Example:
      b2ct restore torino --dry-run
      b2ct restore torino
      b2ct restore torino --only authority
    """
    from b2ct.maintain.backups.restic import open_restic
    from b2ct.maintain.backups.restore import restore
    from b2ct.maintain.backups.restore_choice import RestoreOptions

    restic = open_restic(running.loaded, running.vault)
    context = click.get_current_context()
    progress = context.with_resource(ProgressPrinter(as_json=context.params["as_json"]))
    return restore(
        running, restic, progress, RestoreOptions(backup, only, consent, is_off, discard_current)
    )
