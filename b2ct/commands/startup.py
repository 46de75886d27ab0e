"""`b2ct startup`: start a whole site after a power cut."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._work import planned, power_options

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@planned
@power_options
def command(running: RunningSite, *, is_off: tuple[str, ...], limit_s: float) -> Work:
    """Start the nodes, services and virtual machines that b2ct shutdown has stopped.

    Nodes with a management board in site.yml are switched on through it; you switch on the others.
    The services start when all nodes answer, so that none is fenced for being late. This also takes
    back a shutdown that was interrupted.

    \b
    Example:
      b2ct startup torino
      b2ct startup torino --is-off node3
    """
    from b2ct.maintain.switching.startup import startup

    return startup(running, running.known(is_off), limit_s)
