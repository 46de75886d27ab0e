"""`b2ct update`: install OS updates and reboot, one node at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import nodes_argument
from b2ct.commands._work import maintenance_with_checks, migration_options, remove_workers_option

if TYPE_CHECKING:
    from b2ct.maintain.evacuation.drain import MigrationOptions
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@migration_options
@remove_workers_option
@nodes_argument()
def command(running: RunningSite, *, nodes: tuple[str, ...], moving: MigrationOptions) -> Work:
    """Install OS updates and reboot, one node at a time.

    By default, all nodes that need it are updated. Each node first hands over its VMs or services,
    and gets its VMs back once it passes its checks. The command stops at the first failure, and the
    other nodes carry the load. OpenNebula's own packages are not updated.

    A VM that no other host can take stays in place if it is powered off. If it is running,
    --interrupt shuts it down and starts it again afterwards.

    \b
    Example:
      b2ct update torino --dry-run
      b2ct update torino
      b2ct update torino node1 node2
    """
    from b2ct.maintain.updates.update import update

    return update(running, running.ordered_nodes(nodes or running.site.nodes), moving)
