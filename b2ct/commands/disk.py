"""`b2ct disk`: add a replacement disk to the software RAID of a running node."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._options import dry_run_option, node_argument
from b2ct.commands._site import print_report, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.shared.suggest import did_you_mean
from b2ct.text.console import ProgressPrinter

#: Timeout for each step on the node. A failing disk makes every disk scan slow.
_STEP_TIMEOUT_S = 600.0


@click.group()
def command() -> None:
    """Replace disks in a node's software RAID arrays.

    \b
    Example:
      b2ct disk replace torino node1
    """


@command.command()
@dry_run_option("Only show which disk would be erased and added.")
@site_options
@node_argument
def replace(
    site: Path, *, node: str, dry_run: bool, as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Add new disks to the degraded RAID arrays of a running node.

    As in an installation, the selectors in site.yml choose the disk, and erase: determines what may
    be overwritten. A new system disk also gets the boot loader. The command waits for the rebuild;
    you can interrupt it and run it again.

    The exit code is 0 if every array is complete (or would be, with --dry-run), and 1 if one stays
    degraded. It is 2 if no disk can be added, if a step fails, or for bad input.

    \b
    Example:
      b2ct disk replace torino node1 --dry-run
      b2ct disk replace torino node1
    """
    from b2ct.deploy.locking import locked
    from b2ct.raid.node import RunningNode
    from b2ct.raid.replace import replace_disks
    from b2ct.remote.hosts import RemoteHosts, open_hosts

    loaded = read_site(site)
    nodes = loaded.site.resolved
    if node not in nodes:
        raise B2ctError(f"unknown node {node!r}", did_you_mean(node, list(nodes)))
    if not any(group.raid for group in nodes[node].groups):
        raise B2ctError(
            f"{node} has no RAID that can be rebuilt: site.yml has no raid: 1, 5, 6 or 10 for it",
            "after the loss of a single disk or of a RAID 0, install the node again",
        )
    with (
        open_hosts(RemoteHosts, loaded, [node], vault, login) as hosts,
        ProgressPrinter(as_json=as_json) as progress,
        locked(loaded, vault, login, check=dry_run, command="disk replace"),
    ):
        running_node = RunningNode(
            loaded.site,
            nodes[node],
            lambda script: hosts.run(node, script, timeout_s=_STEP_TIMEOUT_S),
        )
        report = replace_disks(running_node, progress, dry_run=dry_run)
    print_report(report, as_json=as_json, good=not report.problems)
