"""`b2ct install`: install servers through their BMCs."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._options import consent_option, dry_run_option, nodes_argument
from b2ct.commands._site import print_report, site_options
from b2ct.commands.up import up_command_line
from b2ct.errors import Interrupted
from b2ct.load import VaultOptions, load_install_secrets, read_site
from b2ct.remote.fleet import Login, connection_lookup


@click.command()
@consent_option(
    "Required for nodes that have a running system, or whose disks site.yml allows to be erased."
)
@click.option(
    "--consent-to-power-cut",
    is_flag=True,
    help="Required for nodes that are powered on but unreachable. Any VMs on them are killed.",
)
@dry_run_option("Query the BMCs and nodes, but change nothing.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=0,
    metavar="PORT",
    help="TCP port on which to serve the ISO to the BMCs. Default: any free port.",
)
@timeout_option(60, "How long to wait for an installed system to come up.")
@site_options
@nodes_argument()
def command(
    site: Path,
    *,
    nodes: tuple[str, ...],
    consent: bool,
    consent_to_power_cut: bool,
    dry_run: bool,
    port: int,
    limit_s: float,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Install servers in parallel through their BMCs (Redfish virtual media).

    b2ct builds an ISO, attaches it to each BMC, boots the server from it once, and waits until the
    new system accepts an ssh login. It then ejects the ISO, even after an error or Ctrl-C. The
    installer erases only what erase: in site.yml allows.

    The default is all nodes. You must name them if a node is running, or with a consent option.

    No server is touched unless every BMC has a trusted certificate and reports its node's serial
    number or one of its MAC addresses, and no node runs VMs.

    The exit code is 0 if all nodes were installed, 1 if one was not, and 2 if nothing was started.

    \b
    Example:
      b2ct install torino node1 node2 --dry-run
      b2ct install torino
      b2ct install torino node2 --consent --json
    """
    from b2ct.bmc.admit import Consents, admitted_targets, require_new_site
    from b2ct.bmc.isos import build_isos, check_isos
    from b2ct.bmc.report import InstallOutcome, InstallPlan, ProgressView
    from b2ct.bmc.run import install
    from b2ct.deploy.locking import locked, warn_of_unfinished_work
    from b2ct.render import choose_nodes
    from b2ct.system.process import contained

    loaded = read_site(site)
    loaded.refuse_install_faults()
    selected_nodes = choose_nodes(loaded.site, nodes or None)
    secrets = load_install_secrets(site, loaded.site, vault)
    connection_to = connection_lookup(loaded.path, vault, login)
    consents = Consents(consent, consent_to_power_cut)
    if not nodes:
        require_new_site([node.name for node in selected_nodes], connection_to, consents)
    with locked(loaded, vault, login, connection_to, check=dry_run), contained():
        check_isos(loaded.site, selected_nodes)
        warn_of_unfinished_work(loaded, connection_to)
        with admitted_targets(loaded, selected_nodes, secrets, connection_to, consents) as targets:
            if dry_run:
                print_report(InstallPlan(targets), as_json=as_json)
                return
            with build_isos(loaded.site, secrets, selected_nodes, as_json=as_json) as isos:
                view = ProgressView(as_json=as_json)
                runs = install(targets, isos, consents, port=port, limit_s=limit_s, show=view)
            outcome = InstallOutcome(runs)
            print_report(outcome, as_json=as_json, good=outcome.good or outcome.interrupted)
    if outcome.interrupted:
        raise Interrupted
    if not as_json:
        click.echo(f"\nNext step: {up_command_line(site, login, vault)}")
