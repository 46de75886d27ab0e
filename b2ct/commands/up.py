"""`b2ct up`: take a site from booting servers to a verified cloud."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._media import site_as_argument
from b2ct.commands._options import consent_option, login_options, site_argument, vault_options
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site import EXIT_PROBLEMS
from b2ct.commands._unreachable import needs_nodes
from b2ct.commands.check import checked_site
from b2ct.commands.deploy import deploy
from b2ct.commands.verify import verify_site
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_secrets, read_site
from b2ct.model import Role, Site
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Login, Target, connection_lookup, select_hosts
from b2ct.text.console import human_time, say, table

if TYPE_CHECKING:
    from b2ct.maintain.arrival import Server
    from b2ct.verify import Report

_TEST_VM_CHECK = "vm.test_machine_starts"


@click.command()
@site_argument
@consent_option("Accept unknown host keys.")
@click.option(
    "--consent-to-take-over",
    is_flag=True,
    help="Deploy onto systems that b2ct has not installed, and replace their settings.",
)
@timeout_option(60, "How long to wait for the servers.")
@click.option(
    "--html",
    type=OutputPath(dir_okay=False),
    help="Write the acceptance report to this file. Default: NAME-report-DATE-TIME.html.",
)
@login_options
@vault_options
def command(
    site: Path,
    *,
    consent: bool,
    consent_to_take_over: bool,
    limit_s: float,
    html: Path | None,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Wait for the servers, deploy and verify the site, and start a test VM.

    Run it while the servers install, or when they already have Debian or EL. It checks the site,
    downloads missing VM images, builds rOCCI if needed, and waits until every server runs its
    release. It ends with the web interface's address, how to log in, and the acceptance report.

    Unknown SSH host keys, and systems that b2ct has not installed, are listed for one confirmation.
    With only --consent, it waits until such a system is replaced. A changed host key is refused.
    Disruptive changes to a running site need b2ct deploy.

    With --user root, it creates the admins' accounts first, and continues as one of them.

    You can interrupt it, and run it again at any time, such as after adding a node.

    The exit code is 0 if the site passes, 1 if a server is missing or a stage or check failed, 2
    for bad input and 130 after Ctrl-C.

    \b
    Example:
      b2ct up torino
      b2ct up torino --user root
      b2ct up torino --consent --timeout 2h --html torino.html
    """
    from b2ct.deploy.images import prepare_images, prepare_rocci
    from b2ct.maintain.first_login import lasting_login, require_sudo

    rerun = up_command_line(site, login, vault)

    loaded = checked_site(site, vault)
    loaded.refuse_hazards()
    secrets = load_secrets(loaded.path, loaded.site, vault)
    report_file = _report_file(loaded.site, html)
    selected = select_hosts(loaded.path, None, vault, login)
    targets = selected.fleet().targets

    prepare_images(loaded, vault, login)
    prepare_rocci(loaded.site, selected)

    # With --consent nobody is asked, so an old system must not end the wait.
    allows_foreign = consent_to_take_over or not consent
    servers = _await_servers(loaded.site, targets, limit_s, allows_foreign=allows_foreign)
    if any(server.obstacle for server in servers):
        _fail(f"Boot them from the installer, or look at their consoles. Continue with: {rerun}")
    if not _accept_servers(servers, accepts_keys=consent, accepts_foreign=consent_to_take_over):
        _fail(f"Nothing was changed. When the servers are installed, continue with: {rerun}")

    login = lasting_login(loaded, servers, selected.connection_to, vault, login)
    connection_to = connection_lookup(loaded.path, vault, login)
    require_sudo({target.name: connection_to(target.name) for target in targets})
    _deploy_and_verify(site=site, vault=vault, login=login, report_file=report_file)

    view_arguments = shlex.join(["vault_oneadmin_password", *vault.arguments])
    password_source = (
        f"b2ct vault view {site_as_argument(site)} {view_arguments}"
        if secrets.oneadmin_password
        else "as in your group_vars or host_vars"
    )
    _print_summary(loaded.site, connection_to, password_source, report_file)


def up_command_line(site: Path, login: Login, vault: VaultOptions) -> str:
    """Return this command for a site, with the given login and vault options."""
    options = shlex.join([*login.arguments, *vault.arguments])
    return f"b2ct up {site_as_argument(site)} {options}".rstrip()


# Not on the whole command: before this step, silent nodes are normal, and would hide other errors.
@needs_nodes
def _deploy_and_verify(*, site: Path, vault: VaultOptions, login: Login, report_file: Path) -> None:
    """Deploy and verify the site; exit if it does not count as up."""
    rerun = up_command_line(site, login, vault)
    if not deploy(site, vault, login, rerun=rerun):
        click.get_current_context().exit(EXIT_PROBLEMS)
    model = read_site(site).site
    say(f"Verifying the site{', with a test VM' if model.opennebula.test_template else ''}.")
    report = verify_site(site, vault, login, html=report_file, quiet=True, lists_skips=False)
    if fault := _fault(model, report):
        _fail(f"{fault}: see {report_file}\nFix the cause, and continue with: {rerun}")


def _fail(message: str) -> NoReturn:
    say(message)
    click.get_current_context().exit(EXIT_PROBLEMS)


def _report_file(site: Site, html: Path | None) -> Path:
    """Return the report's path, and refuse one that would fail only after the deployment."""
    # With the time in its name, it replaces no earlier report, which may be signed.
    file = html or Path(f"{site.site.name}-report-{datetime.now().astimezone():%Y%m%d-%H%M%S}.html")
    if not os.access(file.parent, os.W_OK):
        raise B2ctError(f"cannot write the report {file.absolute()}", "name another with --html")
    return file


def _await_servers(
    site: Site, targets: Sequence[Target], limit_s: float, *, allows_foreign: bool
) -> list[Server]:
    """Wait for the servers, and print those that are still missing when the time is up."""
    from b2ct.maintain.arrival import format_obstacles, wait_for_servers

    say("Looking for the servers. You can interrupt with Ctrl-C, and run this again.")
    servers = wait_for_servers(site, targets, limit_s, allows_foreign=allows_foreign)
    if obstacles := {server.target.name: server.obstacle for server in servers if server.obstacle}:
        say(
            f"These servers are not ready after {human_time(limit_s)}:{format_obstacles(obstacles)}"
        )
    return servers


def _accept_servers(
    servers: Sequence[Server], *, accepts_keys: bool, accepts_foreign: bool
) -> bool:
    """List unknown host keys and foreign systems; store the keys if the admin agrees."""
    from b2ct.maintain.arrival import unknown_host_keys

    new_keys = unknown_host_keys(servers)
    rows = [
        (
            server.target.name,
            server.target.connection.address,
            new_keys[server.target.name].fingerprint if server.target.name in new_keys else "known",
            server.description if server.is_foreign else "set up by b2ct",
        )
        for server in servers
        if server.target.name in new_keys or server.is_foreign
    ]
    if not rows:
        return True
    say("These servers are new:\n" + table(("node", "address", "host key", "system"), rows))
    missing_consents = []
    if new_keys:
        say("To compare on a server's console: ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub")
        if not accepts_keys:
            missing_consents.append("--consent")
    if any(server.is_foreign for server in servers):
        say("A deployment replaces an existing system's firewall, network and SSH settings.")
        if not accepts_foreign:
            missing_consents.append("--consent-to-take-over")
    if missing_consents and not _confirm(missing_consents):
        return False
    for key in new_keys.values():
        key.accept()
    return True


def _confirm(missing_consents: Sequence[str]) -> bool:
    if not sys.stdin.isatty():
        hint = f"run this in a terminal, or add {' '.join(missing_consents)}"
        raise B2ctError("new servers need your consent", hint)
    try:
        return click.confirm("Accept these servers, and deploy?", err=True)
    except click.Abort:
        raise KeyboardInterrupt from None


def _fault(site: Site, report: Report) -> str:
    """Return why the site does not count as up; empty if it does."""
    from b2ct.verify import Outcome

    if not report.good:
        return "The site is deployed, but has failed its verification"
    has_vm_run = any(
        check.ident == _TEST_VM_CHECK
        and check.outcome is Outcome.PASSED
        and not check.accepted_because
        for check in report.checks
    )
    if site.opennebula.test_template and not has_vm_run:
        return "The site is deployed, but no test VM has run"
    return ""


def _print_summary(
    site: Site, connection_to: Callable[[str], Connection], password_source: str, report_file: Path
) -> None:
    """Print how to reach the cloud, and where its report is."""
    from b2ct.derived.pair import front_end_url
    from b2ct.inventory.roles.opennebula import CERTIFICATE
    from b2ct.model.paths import TLS_FOLDER

    test_vm = "a test VM has run"
    if not site.opennebula.test_template:
        test_vm = "no VM was tried, because site.yml has no opennebula.test_template"
    click.echo(f"\n{site.site.name} is up; {test_vm}.")
    if controls := site.with_role(Role.CONTROL):
        click.echo(f"  Web interface: {front_end_url(site)}")
        click.echo("  User:          oneadmin")
        click.echo(f"  Password:      {password_source}")
        if CERTIFICATE not in site.tls.certificates:
            control = connection_to(controls[0])
            ssh = "" if control.local else f"{control.manual_ssh_command} "
            click.echo(f"  Site CA:       {ssh}cat {TLS_FOLDER}/ca.pem > {site.site.name}-ca.pem")
            click.echo("                 Import that file in your browser, to trust the site.")
    click.echo(f"  Report:        {report_file}")
