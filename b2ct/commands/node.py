"""`b2ct node`: take hypervisors out of service and back, and remove nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._options import is_off_option, node_argument, nodes_argument
from b2ct.commands._work import moving_options, planned, remove_workers_option

if TYPE_CHECKING:
    from b2ct.maintain.evacuation.drain import Moving
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.group()
def command() -> None:
    """Take hypervisors out of service and back, and remove nodes.

    \b
    Example:
      b2ct node drain torino node1
      b2ct node resume torino node1 --bring-back
      b2ct node remove torino node3
    """


@command.command()
@planned
@moving_options
@remove_workers_option
@click.option("--partly", is_flag=True, help="Begin even if some machines cannot move.")
@nodes_argument(required=True)
def drain(running: RunningSite, *, nodes: tuple[str, ...], partly: bool, moving: Moving) -> Work:
    """Move all virtual machines away from hypervisors, and keep new ones away.

    b2ct plans where each machine goes, by room, clusters, requirements, VM groups and PCI devices.
    If one cannot move, it says why, and changes nothing. Running machines move live. The command
    ends when the hosts are empty.

    \b
    Example:
      b2ct node drain torino node1 --dry-run
      b2ct node drain torino node1 node2 --remove-workers
    """
    from b2ct.maintain.evacuation import drain

    names = drain.hypervisors(running, nodes)
    job = running.job("node drain", " ".join(names), [*names, *["--partly"] * partly])
    return drain.as_job(running, job, names, drain.drain(running, names, moving, partly=partly))


@command.command()
@planned
@moving_options
@click.option("--bring-back", is_flag=True, help="Also move their former machines back.")
@click.option("--force", is_flag=True, help="Do not check the nodes first.")
@nodes_argument(required=True)
def resume(
    running: RunningSite, *, nodes: tuple[str, ...], bring_back: bool, force: bool, moving: Moving
) -> Work:
    """Put drained hypervisors back into service, if they pass the checks of b2ct verify.

    \b
    Example:
      b2ct node resume torino node1
      b2ct node resume torino node1 --bring-back
    """
    from b2ct.maintain.evacuation import drain

    names = drain.hypervisors(running, nodes)
    job = running.job("node resume", " ".join(names), [*names, *["--bring-back"] * bring_back])
    work = drain.resume(running, names, moving, bring_back=bring_back, checked=not force)
    return drain.as_job(running, job, names, work)


@command.command()
@planned
@moving_options
@remove_workers_option
@is_off_option(
    "You have made sure that the node is off, and stays off. If it is not, its machines may run"
    " twice, and destroy their disks.",
    names=False,
)
@node_argument
def remove(running: RunningSite, *, node: str, is_off: bool, moving: Moving) -> Work:
    """Take a node out of the site for good. No disk is erased.

    b2ct moves its machines away, stops its services, deletes its keys, takes it out of site.yml,
    and deploys the site. Then the cluster, OpenNebula and known_hosts no longer have it. If
    something keeps the node from leaving, b2ct says so, and changes nothing.

    \b
    Example:
      b2ct node remove torino node3 --dry-run
      b2ct node remove torino node3 --is-off
    """
    from b2ct.maintain.evacuation.remove import remove

    return remove(running, node, moving, dead=is_off)
