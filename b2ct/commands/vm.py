"""`b2ct vm`: try whether the cloud starts virtual machines."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._renamed import RenamedOption
from b2ct.commands._site import show, site_options
from b2ct.console import ProgressPrinter
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login


@click.group()
def command() -> None:
    """Try whether the cloud starts virtual machines.

    \b
    Example:
      b2ct vm try torino
    """


@command.command("try")
@click.option(
    "--template",
    metavar="NAME",
    help="Start the machine from this template. Default: opennebula.test_template of site.yml.",
)
@click.option("--keep", is_flag=True, help="Leave the machine there, also if a step fails.")
@click.option(
    "--timeout",
    "limit_s",
    cls=RenamedOption,
    within="vm try",
    type=click.IntRange(10, 7200),
    default=600,
    show_default=True,
    metavar="SECONDS",
    help="Give up if the machine is not reachable after this time.",
)
@site_options
def try_(
    site: Path,
    *,
    template: str | None,
    keep: bool,
    limit_s: int,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Start a virtual machine, wait until ssh works, and remove it.

    The report shows how long each step took: placed by the scheduler, image copied, started by the
    hypervisor, booted, and the ssh key accepted. If a step fails, it shows OpenNebula's reason and
    what to look at. Then it tries a port that the machine's security groups do not open: the
    request must be dropped.

    The ssh key is new and exists only while the command runs. The machine is also removed after
    Ctrl-C, and if the connection is lost.

    The exit code is 0 if ssh worked, 1 if a step failed, 2 for bad input, and 130 after Ctrl-C.

    \b
    Example:
      b2ct vm try torino
      b2ct vm try torino --template worker --keep
    """
    from b2ct.cloud.frontend import open_cloud
    from b2ct.cloud.trial.machine import try_machine

    loaded = read_site(site)
    chosen = template or loaded.site.opennebula.test_template
    if chosen is None:
        raise B2ctError(
            "no template is given",
            "add --template NAME, or set opennebula.test_template in site.yml",
        )
    with (
        open_cloud(loaded, vault, login) as (hosts, frontend),
        ProgressPrinter(as_json=as_json, unit="s") as progress,
    ):
        report = try_machine(hosts, frontend, chosen, keep=keep, limit_s=limit_s, progress=progress)
    show(report, as_json=as_json, good=report.good)
