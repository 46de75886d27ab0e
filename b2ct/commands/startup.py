"""`b2ct startup`: start a whole site after a power cut."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import consent_option
from b2ct.commands._work import maintenance_with_checks, power_options

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@power_options
@consent_option("If a node of the HA pair is off, fence it and start the other one alone.")
def command(
    running: RunningSite, *, is_off: tuple[str, ...], limit_s: float, consent: bool
) -> Work:
    """Start the nodes, services and VMs that b2ct shutdown stopped.

    Nodes with a BMC in site.yml are powered on through it; power on the others yourself. Services
    start only when all nodes are reachable, so that no node is fenced for booting late. This also
    undoes an interrupted shutdown.

    \b
    Example:
      b2ct startup torino
      b2ct startup torino --is-off node3
      b2ct startup torino --is-off control2 --consent
    """
    from b2ct.maintain.switching.startup import startup

    return startup(running, running.ordered_nodes(is_off), limit_s, consent=consent)
