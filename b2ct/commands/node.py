"""`b2ct node`: drain and resume hypervisors, and remove nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import is_off_option, node_argument, nodes_argument
from b2ct.commands._work import (
    maintenance_command,
    maintenance_with_checks,
    migration_options,
    remove_workers_option,
)

if TYPE_CHECKING:
    from b2ct.maintain.evacuation.drain import MigrationOptions
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.group()
def command() -> None:
    """Drain and resume hypervisors, and remove nodes.

    \b
    Example:
      b2ct node drain torino node1
      b2ct node resume torino node1 --bring-back
      b2ct node remove torino node3
    """


@command.command()
@maintenance_command
@migration_options
@remove_workers_option
@click.option("--partly", is_flag=True, help="Start even if some VMs cannot migrate.")
@nodes_argument(required=True)
def drain(
    running: RunningSite, *, nodes: tuple[str, ...], partly: bool, moving: MigrationOptions
) -> Work:
    """Migrate all VMs off hypervisors, and stop scheduling new ones there.

    b2ct plans a target for each VM, based on capacity, clusters, requirements, VM groups and PCI
    devices. If a VM cannot migrate, it says why and changes nothing. Running VMs are live-migrated.
    The command finishes when the hosts are empty.

    \b
    Example:
      b2ct node drain torino node1 --dry-run
      b2ct node drain torino node1 node2 --remove-workers
    """
    from b2ct.maintain.evacuation import drain

    hypervisors = drain.require_hypervisors(running, nodes)
    job_args = [*hypervisors, "--partly"] if partly else [*hypervisors]
    job = running.job("node drain", " ".join(hypervisors), job_args)
    return drain.attach_job(
        running, job, hypervisors, drain.drain(running, hypervisors, moving, partly=partly)
    )


@command.command()
@maintenance_with_checks
@migration_options
@click.option("--bring-back", is_flag=True, help="Also migrate their previous VMs back.")
@click.option("--force", is_flag=True, help="Skip the checks of the nodes.")
@nodes_argument(required=True)
def resume(
    running: RunningSite,
    *,
    nodes: tuple[str, ...],
    bring_back: bool,
    force: bool,
    moving: MigrationOptions,
) -> Work:
    """Return drained hypervisors to service, if they pass the checks of b2ct verify.

    \b
    Example:
      b2ct node resume torino node1
      b2ct node resume torino node1 --bring-back
    """
    from b2ct.maintain.evacuation import drain

    hypervisors = drain.require_hypervisors(running, nodes)
    job_args = [*hypervisors, "--bring-back"] if bring_back else [*hypervisors]
    job = running.job("node resume", " ".join(hypervisors), job_args)
    work = drain.resume(running, hypervisors, moving, bring_back=bring_back, checked=not force)
    return drain.attach_job(running, job, hypervisors, work)


@command.command()
@maintenance_with_checks
@migration_options
@remove_workers_option
@is_off_option(
    "You confirm that the node is powered off and will stay off. Otherwise its VMs may run"
    " twice, and corrupt their disks.",
    names=False,
)
@node_argument
def remove(running: RunningSite, *, node: str, is_off: bool, moving: MigrationOptions) -> Work:
    """Remove a node from the site permanently, without erasing any disk.

    b2ct migrates its VMs away, stops its services, deletes its keys, removes it from site.yml, and
    deploys the site. The node is then gone from the cluster, OpenNebula and known_hosts. If
    something prevents the removal, b2ct reports it and changes nothing.

    \b
    Example:
      b2ct node remove torino node3 --dry-run
      b2ct node remove torino node3 --is-off
    """
    from b2ct.maintain.evacuation.remove import remove

    return remove(running, node, moving, dead=is_off)
