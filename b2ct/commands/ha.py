"""`b2ct ha`: status of the HA pair, planned switchovers, and failover drills."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands import _complete
from b2ct.commands._options import consent_option, print_json
from b2ct.commands._site import EXIT_PROBLEMS, print_report, print_status, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login, fleet
from b2ct.text.console import ProgressPrinter


@click.group()
def command() -> None:
    """Show the HA pair's status, switch over, and test failover.

    \b
    Example:
      b2ct ha status torino
      b2ct ha switch torino --to control2
      b2ct ha drill torino --kind switch
    """


@command.command()
@site_options
def status(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Show which node is active, and any problems of the HA pair.

    This includes the fence devices, because a node that cannot fence its peer cannot take over.

    The exit code is 0 if the HA pair is healthy, 1 if it has a problem, and 2 for bad input.

    \b
    Example:
      b2ct ha status torino
      b2ct ha status torino --json
    """
    from b2ct.clusters import pair
    from b2ct.clusters.pair_nodes import open_pair

    with open_pair(read_site(site), vault, login) as nodes:
        report = pair.query_pair_status(nodes, fencing=True)
    print_status(report, as_json=as_json, good=report.good)


@command.command()
@click.option(
    "--to",
    "target",
    metavar="NODE",
    shell_complete=_complete.nodes,
    help="Node to make active. Default: the standby node.",
)
@site_options
def switch(
    site: Path, *, target: str | None, as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Switch the services over to the other node.

    Both nodes must be reachable and running the cluster manager, and every DRBD volume must be in
    sync.

    \b
    Example:
      b2ct ha switch torino
      b2ct ha switch torino --to control1
    """
    from b2ct.clusters import pair
    from b2ct.clusters.pair_nodes import open_pair
    from b2ct.clusters.switch import refuse_unless_ready, switch_over
    from b2ct.deploy.locking import locked
    from b2ct.opennebula.transfers import wait_for_transfers

    loaded = read_site(site)
    with (
        open_pair(loaded, vault, login) as nodes,
        ProgressPrinter(as_json=as_json, unit="s") as progress,
        locked(loaded, vault, login, command="ha switch"),
    ):
        active, _ = refuse_unless_ready(pair.query_pair_status(nodes), target)
        wait_for_transfers(nodes, fleet(loaded.path, [active.name], vault, login).targets)
        result = switch_over(nodes, target, progress)
    print_report(result, as_json=as_json)


@command.command()
@click.option(
    "--kind",
    type=click.Choice(["switch", "power", "crash"]),
    default="switch",
    show_default=True,
    help="switch: a planned switchover; power: power off the active node through its fence"
    " agents; crash: crash its kernel.",
)
@consent_option("Required for power and crash: the services are down for roughly the deadtime.")
@click.option(
    "--count", type=click.IntRange(1, 100), default=1, show_default=True, help="Number of drills."
)
@site_options
def drill(
    site: Path,
    *,
    kind: str,
    consent: bool,
    count: int,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Test a failover, and measure downtime and data loss.

    During the failover, a client writes numbered records through the virtual IP. Each record is
    synced to disk and acknowledged. The report shows the duration of each step, how long the client
    got no response, and which acknowledged records were lost.

    The exit code is 0 if no record was lost, 1 if one was, and 2 if the HA pair was not ready for a
    drill or did not recover.

    \b
    Example:
      b2ct ha drill torino
      b2ct ha drill torino --kind power --consent
      b2ct ha drill torino --kind crash --consent --count 5 --json
    """
    from b2ct.clusters import drill as drills
    from b2ct.clusters import pair
    from b2ct.clusters.pair_nodes import open_pair
    from b2ct.clusters.switch import refuse_unless_ready
    from b2ct.deploy.locking import locked
    from b2ct.opennebula.transfers import wait_for_transfers

    if kind != "switch" and not consent:
        raise B2ctError(
            f"a drill of the kind {kind} takes the active node down",
            "warn the users, then add --consent",
        )
    reports = []
    loaded = read_site(site)
    with (
        open_pair(loaded, vault, login) as nodes,
        ProgressPrinter(as_json=as_json, unit="s") as progress,
        locked(loaded, vault, login, command="ha drill"),
    ):
        disrupt = drills.DISRUPTIONS[kind]
        targets = fleet(loaded.path, nodes.names, vault, login).targets
        for _ in range(count):
            active, _standby = refuse_unless_ready(pair.query_pair_status(nodes), None)
            wait_for_transfers(nodes, [target for target in targets if target.name == active.name])
            report = drills.run_drill(nodes, kind, disrupt, progress)
            reports.append(report)
            if not as_json:
                click.echo(report.as_text(), nl=False)
    if as_json:
        print_json({"drills": [report.as_json() for report in reports]})
    elif count > 1:
        click.echo(drills.summarize_outages(reports), nl=False)
    if not all(report.good for report in reports):
        click.get_current_context().exit(EXIT_PROBLEMS)
