"""`b2ct support-bundle`: write an archive for a bug report."""

from __future__ import annotations

import os
import time
from pathlib import Path

import click

from b2ct.commands._options import consent_option, nodes_argument
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site import print_report, site_options
from b2ct.commands._unreachable import detect_unreachable_site, exit_unreachable
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.model.types import parse_size
from b2ct.remote.fleet import Login, fleet
from b2ct.text.console import ProgressPrinter
from iso_builder.atomic import atomic_output


@click.command()
@site_options
@nodes_argument()
@click.option(
    "-o",
    "--output",
    type=OutputPath(dir_okay=False),
    help="File to write. Default: SITE-support-TIME.tar.gz.",
)
@click.option(
    "--max-size",
    type=parse_size,
    metavar="SIZE",
    default="10MB",
    show_default=True,
    help="Size limit of the archive. The longest files are cut to their ends.",
)
@consent_option("Replace the file if it exists.")
def command(
    site: Path,
    *,
    nodes: tuple[str, ...],
    output: Path | None,
    max_size: int,
    consent: bool,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Write an archive for a bug report, without secrets.

    It has versions, package scripts, units, sockets, SELinux and AppArmor denials, cluster and
    storage state, the results of b2ct status and b2ct verify, site.yml, and the last logs of b2ct,
    OpenNebula and the installer. NODE is a node or group; the default is all nodes. Nothing is
    changed, and no test VM is started.

    In logs and site.yml, encrypted values, users' attributes and all unknown words become [hidden].
    Without the vault password, these files are left out. Host names and addresses remain. Only you
    can read the archive.

    CONTENTS.txt says which files were cut to their ends, and what no archive includes. The exit
    code is 1 if something could not be collected, as from an unreachable node or a command that
    hangs, 2 for bad input, and otherwise 0.

    \b
    Example:
      b2ct support-bundle torino
      b2ct support-bundle torino control node1 -o report.tar.gz --max-size 2MB
    """
    from b2ct.maintain.site import open_site
    from b2ct.support_bundle.archive import pack
    from b2ct.support_bundle.gather import gather

    loaded = read_site(site)
    file = output or Path(
        f"{loaded.site.site.name}-support-{time.strftime('%Y%m%d-%H%M%S')}.tar.gz"
    )
    if os.path.lexists(file) and not consent:
        raise B2ctError(f"{file} exists", "choose another name, or add --consent")
    with (
        atomic_output(file, mode=0o600) as temp_file,
        open_site(loaded, vault, login) as running,
        ProgressPrinter(as_json=as_json, unit="%") as progress,
    ):
        selected_fleet = fleet(loaded.path, nodes, vault, login) if nodes else running.fleet
        contents = gather(running, selected_fleet.targets, progress)
        bundle = pack(file, contents, max_size)
        temp_file.write_bytes(bundle.packed)
    unreachable = detect_unreachable_site()
    print_report(bundle, as_json=as_json, good=bool(unreachable) or not bundle.problems)
    if unreachable:
        exit_unreachable(unreachable)
