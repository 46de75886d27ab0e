"""`b2ct usage`: report the resource usage of VMs (accounting)."""

from __future__ import annotations

import re
import time
from dataclasses import replace
from pathlib import Path

import click

from b2ct.commands._output_path import OutputPath
from b2ct.commands._site import EXIT_PROBLEMS, print_report, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.model.services.usage import MONTH
from b2ct.remote.fleet import Login
from b2ct.text.console import say

_FILE = OutputPath(dir_okay=False)


def _parse_month(_: click.Context, option: click.Parameter, text: str | None) -> str:
    """Return the value of ``--from`` or ``--to`` as YYYY-MM.

    A year alone means its first or last month. Without a value, that end of the range is open.
    """
    is_range_start = option.name == "first"
    month = text or ("2000" if is_range_start else "2999")
    if month.isdigit():
        month += "-01" if is_range_start else "-12"
    if not re.fullmatch(MONTH, month):
        raise click.BadParameter(f"{text!r} is not a month or year; write it like 2027-03 or 2027")
    return month


@click.command()
@site_options
@click.option(
    "--by",
    type=click.Choice(["month", "organisation", "user"]),
    multiple=True,
    help="Group the rows by this. Repeatable. Default: all three.",
)
@click.option(
    "--from", "first", metavar="MONTH", callback=_parse_month, help="First month or year."
)
@click.option("--to", "last", metavar="MONTH", callback=_parse_month, help="Last month or year.")
@click.option(
    "--organisation",
    multiple=True,
    metavar="GROUP",
    help="Show only this organisation. Repeatable.",
)
@click.option("--csv", "sheet", type=_FILE, help="Write the rows to this CSV file.")
@click.option("--html", "page", type=_FILE, help="Write an HTML report with charts to this file.")
def command(
    site: Path,
    *,
    by: tuple[str, ...],
    first: str,
    last: str,
    organisation: tuple[str, ...],
    sheet: Path | None,
    page: Path | None,
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Report the resource usage of VMs (accounting).

    This shows wall time, CPU time, memory and efficiency by month (UTC), organisation and user. An
    organisation is an OpenNebula group. site.yml must have a usage section. The table and the JSON
    also include the VMs and hours in other clouds. With usage.prices, every format has the costs.
    If the report lacks some usage, it is still written, and the exit code is 1.

    \b
    Example:
      b2ct usage torino --by organisation --from 2027-01 --to 2027-03
      b2ct usage torino --from 2027 --csv usage.csv --html usage.html
    """
    from b2ct.derived.vpn import workers_vpn_node
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.usage.page import html
    from b2ct.opennebula.usage.report import KEYS, STALE_S, fetch_usage
    from b2ct.opennebula.workers.bursting import remote_usage_by_month
    from iso_builder.atomic import write_atomically

    if first > last:
        raise click.UsageError(f"--from {first} is after --to {last}")
    if sheet and page and sheet.resolve() == page.resolve():
        raise click.UsageError("--csv and --html name the same file")
    loaded = read_site(site)
    if loaded.site.usage is None:
        raise B2ctError(
            f"{loaded.path} has no section usage, so nothing is counted",
            "add the line usage: {} and deploy;"
            " see docs/optional/track-usage-and-idle-vms.md, Report usage",
        )
    gaps = []
    with open_cloud(loaded, vault, login) as (hosts, frontend):
        report = fetch_usage(hosts, frontend.name)
        if workers_vpn_node(loaded.site):
            try:
                report = replace(report, abroad=remote_usage_by_month(hosts))
            # the batch queue's node does not fail over, so it may be down
            except B2ctError as error:
                gaps.append(f"other clouds are left out: {error}")
    has_stopped = time.time() - report.counted.timestamp() > STALE_S
    if has_stopped and last >= f"{report.counted:%Y-%m}":
        gaps.append(f"the counting has stopped; on {frontend.name}, see journalctl -u b2ct-usage")
    report = report.select(tuple(dict.fromkeys(by)) or KEYS, first, last, organisation)
    if loaded.site.usage.prices:
        report = report.priced(loaded.site.usage.prices)
    if report.unpriced:
        say(f"warning: {report.unpriced}")
    if sheet:
        write_atomically(sheet, report.as_csv())
        say(f"wrote {sheet}")
    if page:
        write_atomically(page, html(report))
        say(f"wrote {page}")
    if as_json or not (sheet or page):
        print_report(report, as_json=as_json)
    if gaps:
        say("\n".join(f"the report is incomplete: {gap}" for gap in gaps))
        click.get_current_context().exit(EXIT_PROBLEMS)
