"""`b2ct fence`: check and test the fencing between the members of the cluster."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._options import consent_option, nodes_argument, print_json
from b2ct.commands._site import print_status, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login, fleet
from b2ct.text.console import ProgressPrinter


@click.group()
def command() -> None:
    """Check and test fencing (STONITH) of cluster members.

    \b
    Example:
      b2ct fence status torino
      b2ct fence test torino node2 --consent
    """


@command.command()
@site_options
def status(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Check that every fence device responds, without powering off any node.

    With SBD, this also checks that each member can read the SBD disks, that they hold no poison
    pill, and that each member's watchdog is armed.

    The exit code is 0 if everything works, 1 if not, and 2 for bad input.

    \b
    Example:
      b2ct fence status torino
      b2ct fence status torino --json
    """
    from b2ct.clusters import fencing
    from b2ct.clusters.cluster import open_members

    with (
        open_members(read_site(site), vault, login) as members,
        ProgressPrinter(as_json=as_json, unit="devices") as progress,
    ):
        report = fencing.query_fence_status(members, progress)
    print_status(report, as_json=as_json, good=not report.problems)


@command.command()
@consent_option("Required, because the nodes are power-cycled.")
@site_options
@nodes_argument()
def test(
    site: Path,
    *,
    nodes: tuple[str, ...],
    consent: bool,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Test fencing by power-cycling cluster members, one at a time.

    VMs on the node are killed, so migrate them first. The test runs only if all members have joined
    the cluster and all fence devices respond. A node that is already off counts as fenced. Without
    NODE, all members are tested.

    \b
    Example:
      b2ct fence test torino node2 --consent
      b2ct fence test torino --consent --json
    """
    from b2ct.clusters import fencing
    from b2ct.clusters.cluster import open_members
    from b2ct.deploy.locking import locked
    from b2ct.opennebula.transfers import wait_for_transfers

    if not consent:
        raise B2ctError(
            "testing the fencing cuts the power of the nodes",
            "migrate their virtual machines, then add --consent",
        )
    loaded = read_site(site)
    results = []
    with (
        open_members(loaded, vault, login) as members,
        ProgressPrinter(as_json=as_json, unit="s") as progress,
        locked(loaded, vault, login, command="fence test"),
    ):
        test_nodes = nodes or members.names
        fencing.refuse_unless_ready(members, test_nodes, progress)
        for node in test_nodes:
            wait_for_transfers(members, fleet(loaded.path, [node], vault, login).targets)
            results.append(fencing.run_fence_test(members, node, progress))
    if as_json:
        print_json({"fenced": [result.as_json() for result in results]})
        return
    for result in results:
        click.echo(result.as_text())
