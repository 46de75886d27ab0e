"""`b2ct rehearse`: install, deploy and verify a site on VMs that boot its USB key."""

from __future__ import annotations

import shlex
import sys
import time
from contextlib import redirect_stdout
from pathlib import Path

import click

from b2ct.commands._options import (
    json_option,
    nodes_argument,
    print_json,
    site_argument,
    sudo_option,
    sudo_password,
    vault_options,
)
from b2ct.commands._site import EXIT_PROBLEMS
from b2ct.commands.deploy import deploy
from b2ct.errors import Interrupted
from b2ct.load import VaultOptions
from b2ct.remote.fleet import Login
from b2ct.system.workstation import neutral_locale
from b2ct.text.console import ProgressPrinter, human_time, say, table

_STEPS = ("install", "deploy", "verify")


@click.command()
@site_argument
@nodes_argument()
@click.option(
    "--until",
    type=click.Choice(_STEPS),
    default=_STEPS[-1],
    show_default=True,
    help="Stop after this step.",
)
@json_option("Report as JSON; all other output goes to stderr.")
@sudo_option
@vault_options
def command(
    site: Path,
    *,
    nodes: tuple[str, ...],
    until: str,
    as_json: bool,
    ask_become_pass: bool = False,
    vault: VaultOptions,
) -> None:
    """Install, deploy and verify a site on empty VMs.

    Each node, or each NODE, becomes an empty VM that boots the site's USB key and installs the
    system image. b2ct deploy then configures the VMs, and b2ct verify checks them. Real servers are
    not touched: a simulated power switch replaces the fence devices, and sections of site.yml that
    need other nodes are skipped.

    To simulate failures without waiting for an installation, use b2ct lab up, which starts prebuilt
    VMs.

    The VMs keep running afterwards: b2ct lab ssh logs in to them, and b2ct lab down removes them.
    After an interruption, run the command again to resume.

    Enterprise Linux nodes cannot be rehearsed. Without KVM, the VMs are emulated, which is about
    ten times slower. The exit code is 1 if b2ct deploy or b2ct verify fails.

    \b
    Example:
      b2ct rehearse torino
      b2ct rehearse torino cache1 --until install
      b2ct lab ssh torino cache1
      b2ct lab down torino
    """
    from b2ct.lab.inventory import INVENTORY_FOLDER, write_inventory
    from b2ct.lab.rehearse import equip_servers, install_servers, lock_rehearsal, open_rehearsal

    steps = _STEPS[1 : _STEPS.index(until) + 1]
    login = Login(become_password=sudo_password(ask=ask_become_pass))
    started_at = time.monotonic()
    durations: list[tuple[str, float]] = []

    def record_duration(label: str, start_time: float) -> None:
        durations.append((label, time.monotonic() - start_time))

    click.get_current_context().with_resource(lock_rehearsal(site))
    click.get_current_context().with_resource(neutral_locale())
    with ProgressPrinter(unit="%") as progress:
        lab = open_rehearsal(site, nodes, vault, deploy=bool(steps), say=say, progress=progress)
        lab.sudo_password = login.become_password
        record_duration("create the USB key and the servers", started_at)
        durations += [
            (f"install {name}", seconds) for name, seconds in install_servers(lab, progress).items()
        ]
    with ProgressPrinter(unit="nodes") as progress:
        step_started_at = time.monotonic()
        lab.start_guests(progress)
        record_duration("start the installed servers", step_started_at)
    if steps:
        equip_servers(lab)
        write_inventory(lab.folder, lab.running)
    inventory_dir = str(lab.folder / INVENTORY_FOLDER)
    report = lab.folder / "acceptance.html"
    failed_step = ""
    for step in steps:
        step_started_at = time.monotonic()
        with redirect_stdout(sys.stderr if as_json else sys.stdout):
            succeeded = _run_step(step, inventory_dir, report, vault, login)
        record_duration(f"b2ct {step}", step_started_at)
        if not succeeded:
            failed_step = step
            break
    record_duration("all", started_at)
    if as_json:
        rows = [{"step": label, "seconds": round(seconds, 1)} for label, seconds in durations]
        result = {"steps": rows, "failed": failed_step or None, "inventory": inventory_dir}
        print_json(result)
    else:
        click.echo(
            table(("step", "time"), [(label, human_time(seconds)) for label, seconds in durations])
        )
    site_arg = shlex.quote(str(site))
    say(f"Log in:      b2ct lab ssh {site_arg} {lab.running.guests[0].name}")
    say(f"Remove all:  b2ct lab down {site_arg}")
    if report.exists():
        say(f"Report:      {report}")
    if failed_step:
        say(f"b2ct {failed_step} failed. Correct the cause, and continue: b2ct rehearse {site_arg}")
        click.get_current_context().exit(EXIT_PROBLEMS)


def _run_step(
    step: str, inventory_dir: str, report: Path, vault: VaultOptions, login: Login
) -> bool:
    """Run ``b2ct deploy`` or ``b2ct verify`` on the lab, and return whether it succeeded.

    The equivalent command line is printed first. Both run in this process and reuse ``login``, so
    the sudo password is not asked for again.
    """
    argv = [step, inventory_dir]
    if step == "verify":
        argv += ["--html", str(report)]
    argv += vault.arguments
    if login.become_password is not None:
        argv.append("-K")
    say(f"\n$ {shlex.join(['b2ct', *argv])}")
    if step == "verify":
        root_command = click.get_current_context().find_root().command
        return not root_command.main(argv, standalone_mode=False, obj=login)
    try:
        return deploy(Path(inventory_dir), vault, login)
    except Interrupted:
        return False
