"""`b2ct rotate`: replace the keys that are generated on the nodes."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from b2ct.commands._options import nodes_argument
from b2ct.commands._work import maintenance_with_checks

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_with_checks
@click.argument(
    "what",
    type=click.Choice(["oneadmin", "host-keys", "cluster", "pair", "batch", "serveradmin"]),
    metavar="WHAT",
)
@nodes_argument()
def command(running: RunningSite, *, what: str, nodes: tuple[str, ...]) -> Work:
    """Rotate keys while the site is running.

    WHAT is oneadmin (OpenNebula's ssh key), host-keys (the ssh host keys, also updated in
    known_hosts on the nodes and this workstation), cluster (the hypervisors' Corosync key), pair
    (the HA pair's Heartbeat or Corosync key, and the DRBD secret), batch (the munge key, and the
    key of the workers' VPN) or serveradmin (the password of the web services).

    All nodes that hold the key must be reachable. With host-keys, NODE selects the nodes whose keys
    are rotated; the default is all.

    Other passwords, the EC2 and site-to-site VPN keys, and VM secrets are in the vault.
    docs/guides/manage-secrets-and-certificates.md explains how to apply each one: b2ct deploy does
    not change the passwords of root, the admins, the boot menu or the backups.

    \b
    Example:
      b2ct rotate torino oneadmin --dry-run
      b2ct rotate torino host-keys node1
    """
    from b2ct.maintain.access import rotate, rotate_serveradmin, rotate_ssh
    from b2ct.maintain.final_check import pending_final_check

    if nodes and what != "host-keys":
        raise click.UsageError("NODE is only for host-keys: all nodes share the other keys")
    planners: dict[str, Callable[[RunningSite], Work]] = {
        "host-keys": lambda running_site: rotate_ssh.host_keys(
            running_site, running_site.ordered_nodes(nodes or running_site.site.nodes)
        ),
        "oneadmin": rotate_ssh.oneadmin_key,
        "cluster": rotate.plan_cluster_key,
        "pair": rotate.plan_pair_keys,
        "batch": rotate.plan_batch_key,
        "serveradmin": rotate_serveradmin.serveradmin_password,
    }
    job = rotate.rotation_job(running, what, nodes)
    if remaining_work := pending_final_check(running, job):
        return remaining_work
    work = planners[what](running)
    work.job = job
    return work
