"""`b2ct shutdown`: stop a whole site before a power cut."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._duration import Duration, time_option
from b2ct.commands._options import consent_option
from b2ct.commands._work import maintenance_command, power_options
from b2ct.errors import B2ctError

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_command
@consent_option("Required, because all VMs and nodes are powered off, and running jobs are lost.")
@time_option(
    "--grace", "grace_s", 5, "How long a guest may take to shut down.", Duration("minutes")
)
@click.option(
    "--suspend", is_flag=True, help="Suspend guests that are still running after the grace period."
)
@click.option(
    "--force-off",
    is_flag=True,
    help="Force those guests off; with --suspend, only if suspending fails. They may lose data.",
)
@power_options
def command(
    running: RunningSite,
    *,
    consent: bool,
    grace_s: float,
    suspend: bool,
    force_off: bool,
    is_off: tuple[str, ...],
    limit_s: float,
) -> Work:
    """Shut down all VMs, services and nodes before a power outage.

    Nothing fails over, and no node is fenced. The running VMs are recorded in OpenNebula, and
    workers are terminated. Services stay stopped, even after a reboot, until you run b2ct startup.

    \b
    Example:
      b2ct shutdown torino --dry-run
      b2ct shutdown torino --consent
      b2ct shutdown torino --consent --suspend --force-off
    """
    from b2ct.maintain.switching.power_vms import ShutdownPolicy
    from b2ct.maintain.switching.shutdown import shutdown

    if not consent and not click.get_current_context().params["dry_run"]:
        raise B2ctError(
            f"this switches off all VMs and nodes of {running.site.site.name}",
            "see the plan with --dry-run, warn the users, then add --consent",
        )
    fallback_actions = []
    if suspend:
        fallback_actions.append("suspend")
    if force_off:
        fallback_actions.append("poweroff-hard")
    policy = ShutdownPolicy(grace_s, fallback_actions)
    return shutdown(running, running.ordered_nodes(is_off), policy, limit_s)
