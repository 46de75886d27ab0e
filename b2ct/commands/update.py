"""`b2ct update`: update and restart the nodes, one after the other."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import nodes_argument
from b2ct.commands._work import moving_options, planned, remove_workers_option

if TYPE_CHECKING:
    from b2ct.maintain.evacuation.drain import Moving
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@planned
@moving_options
@remove_workers_option
@nodes_argument()
def command(running: RunningSite, *, nodes: tuple[str, ...], moving: Moving) -> Work:
    """Install the system's updates and restart, one node after the other.

    By default this concerns all nodes that need it. Each hands over its machines or services first,
    and gets its machines back when it passes its checks. At the first failure the command stops,
    and the other nodes do the work. OpenNebula's own packages stay as they are. A machine that no
    other host can take stays if it is off; --interrupt shuts it down, and starts it again.

    \b
    Example:
      b2ct update torino --dry-run
      b2ct update torino
      b2ct update torino node1 node2
    """
    from b2ct.maintain.updates.update import update

    return update(running, running.known(nodes or running.site.nodes), moving)
