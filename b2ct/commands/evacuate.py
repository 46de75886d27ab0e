"""`b2ct evacuate`: move services and VMs out of a building, and back."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from b2ct.commands._options import is_off_option
from b2ct.commands._work import maintenance_with_checks, migration_options
from b2ct.errors import B2ctError

if TYPE_CHECKING:
    from b2ct.maintain.evacuation.drain import MigrationOptions
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@migration_options
@click.option(
    "--remove-workers/--keep-workers",
    default=True,
    show_default=True,
    help="Terminate workers, and lose their jobs, if other VMs need the capacity.",
)
@click.option(
    "--back", is_flag=True, help="Check the building's hypervisors, and migrate their VMs back."
)
@click.option(
    "--lost",
    is_flag=True,
    help="The building is down: fence its hypervisors, and restart their important VMs elsewhere.",
)
@is_off_option(
    "With --lost: continue if fencing fails. You confirm that the hosts are off and will stay off.",
    names=False,
)
@click.argument("building")
def command(
    running: RunningSite,
    *,
    building: str,
    back: bool,
    lost: bool,
    is_off: bool,
    moving: MigrationOptions,
) -> Work:
    """Move services and VMs out of a building.

    Each node's building is set in site.yml. The HA pair switches over first, or last if oned is
    busy. The VMs migrate, highest USER_PRIORITY first. Unlike b2ct node drain, this migrates every
    VM that it can, and then reports those that remain.

    \b
    Example:
      b2ct evacuate torino hall-a --dry-run
      b2ct evacuate torino hall-a
      b2ct evacuate torino hall-a --back
    """
    from b2ct.maintain.evacuation import drain, evacuate

    if (back and lost) or (is_off and not lost):
        raise B2ctError("these options do not fit", "give --back, --lost, or --lost --is-off")
    hypervisors = evacuate.hypervisors_of(running.site, building)
    moving = replace(moving, keeps_workers=not moving.consents.remove_workers)
    if lost:
        work = evacuate.recover_building(running, building, moving, is_off=is_off)
    elif back:
        work = drain.resume(running, hypervisors, moving, bring_back=True, checked=True)
    else:
        work = evacuate.evacuate(running, building, moving)
    job_args = [building]
    if lost:
        job_args.append("--lost")
    if back:
        job_args.append("--back")
    job = running.job("evacuate", building, job_args)
    return drain.attach_job(running, job, hypervisors, work)
