"""`b2ct rotate`: replace keys that the nodes have made themselves."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from b2ct.commands._options import nodes_argument
from b2ct.commands._work import planned

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@planned
@click.argument(
    "what",
    type=click.Choice(["oneadmin", "host-keys", "cluster", "pair", "batch", "serveradmin"]),
    metavar="WHAT",
)
@nodes_argument()
def command(running: RunningSite, *, what: str, nodes: tuple[str, ...]) -> Work:
    """Replace keys while the site runs.

    WHAT is oneadmin (the ssh key with which OpenNebula logs in), host-keys (those of sshd, also in
    known_hosts on the nodes and here), cluster (Corosync's key on the hypervisors), pair (the key
    of Heartbeat or Corosync, and DRBD's secret), batch (munge's key, and that of the workers'
    tunnel) or serveradmin (the password of the web services). All nodes that know a key must
    answer. With host-keys, NODE names the nodes whose keys are replaced; by default it is all.

    Other passwords, the keys for EC2 and other sites, and the secrets of machines are in the vault.
    docs/how-to/rotate-secrets.md says how each one is applied:
    b2ct deploy does not change those of root, the admins, the boot menu and the backups.

    \b
    Example:
      b2ct rotate torino oneadmin --dry-run
      b2ct rotate torino host-keys node1
    """
    from b2ct.maintain.access import rotate, rotate_serveradmin, rotate_ssh

    if nodes and what != "host-keys":
        raise click.UsageError("NODE is only for host-keys: all nodes share the other keys")
    plans: dict[str, Callable[[RunningSite], Work]] = {
        "host-keys": lambda it: rotate_ssh.host_keys(it, it.known(nodes or it.site.nodes)),
        "oneadmin": rotate_ssh.oneadmin_key,
        "cluster": rotate.cluster_key,
        "pair": rotate.pair_keys,
        "batch": rotate.batch_key,
        "serveradmin": rotate_serveradmin.serveradmin_password,
    }
    work = plans[what](running)
    work.job = running.job("rotate", what, [what, *nodes])
    return work
