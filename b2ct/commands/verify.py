"""`b2ct verify`: compare the running services of a site with site.yml."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from b2ct.commands import _complete
from b2ct.commands._options import (
    login_options,
    nodes_argument,
    site_argument,
    vault_options,
    write_output,
)
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site_path import SitePath
from b2ct.commands._unreachable import detect_unreachable_site, exit_unreachable, needs_nodes
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login, plain_fleet
from b2ct.text.console import ProgressPrinter

if TYPE_CHECKING:
    from b2ct.verify import Report

EXIT_FAILED = 1
_DEFAULT_JOBS = 8


class _VerifyCommand(click.Command):
    """A command whose ``--json [FILE]`` option does not consume the ``SITE`` that follows it.

    Only ``b2ct verify`` needs this: in all other commands, ``--json`` is a plain flag.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Treat the argument after ``--json`` as the site, unless another argument is the site.

        To do so, insert ``-`` (standard output) as the option's value before click parses the line.
        """
        parsed = self.make_parser(ctx).parse_args(list(args))[0]
        site = parsed.get("site")
        json_value = parsed.get("json_file")
        json_has_value = isinstance(json_value, str) and json_value != "-" and "--json" in args
        if (
            json_has_value
            and not _is_site(site)
            and (_is_site(json_value) or not isinstance(site, str))
        ):
            args.insert(args.index("--json") + 1, "-")
        return super().parse_args(ctx, args)


def _is_site(argument: object) -> bool:
    """Return whether a command-line argument names an existing site or Ansible inventory."""
    from b2ct.verify.plain import inventory_file

    if not isinstance(argument, str):
        return False
    path = SitePath().convert(argument, None, None)
    if inventory_file(path):
        return True
    return path.is_file() if path.suffix == ".yml" else (path / "site.yml").is_file()


@click.command(cls=_VerifyCommand)
@site_argument
@nodes_argument()
@click.option(
    "--only",
    multiple=True,
    metavar="AREA",
    shell_complete=_complete.check_areas,
    help="Run only the checks of this area, such as squid. Repeatable.",
)
@click.option("--junit", type=OutputPath(), help="Write JUnit XML to this file.")
@click.option(
    "--json",
    "json_file",
    type=OutputPath(),
    is_flag=False,
    flag_value="-",
    metavar="[FILE]",
    help="Write JSON to this file. Default: standard output.",
)
@click.option("--html", type=OutputPath(), help="Write the acceptance report to this file.")
@click.option(
    "--sign",
    metavar="KEY",
    help="Sign the acceptance report with this gpg key; the signature is written to FILE.asc.",
)
@click.option(
    "-j",
    "--jobs",
    type=click.IntRange(1, 256),
    default=_DEFAULT_JOBS,
    show_default=True,
    help="Number of hosts to check in parallel.",
)
@click.option("-q", "--quiet", is_flag=True, help="Show only checks that did not pass.")
@login_options
@vault_options
@needs_nodes
def command(**options: Any) -> None:  # noqa: ANN401 - those of verify_site()
    """Check all services of a site, with testinfra.

    NODE is a node or group; the default is all nodes. Each check is one line of the report. A
    failed check also shows the reason and the last lines of the unit's journal. A node counts as
    failed if it is unreachable or no check could run on it. Put your own checks in the directory
    checks/ next to site.yml.

    SITE may also be a plain Ansible inventory in INI or YAML format. Checks that need a site.yml
    are then skipped.

    The report also lists what b2ct created and site.yml no longer lists. Such a leftover is a
    failure only if it still grants access.

    Nothing is changed on the nodes. If site.yml sets opennebula.test_template, a test VM is started
    from that template and removed again.

    The exit code is 0 if the site passes, 1 if a check failed, 2 for bad input and 130 after
    Ctrl-C.

    \b
    Example:
      b2ct verify torino
      b2ct verify torino cache1 --only squid
      b2ct verify torino --html torino-accepted.html --sign ada@example.org
    """
    if not verify_site(**options).good:
        click.get_current_context().exit(EXIT_FAILED)


def verify_site(
    site: Path,
    vault: VaultOptions,
    login: Login,
    *,
    nodes: tuple[str, ...] = (),
    only: tuple[str, ...] = (),
    junit: Path | None = None,
    json_file: Path | None = None,
    html: Path | None = None,
    sign: str | None = None,
    jobs: int = _DEFAULT_JOBS,
    quiet: bool = False,
    lists_skips: bool = True,
) -> Report:
    """Run the checks, print and write the reports, and return the results."""
    from b2ct import verify
    from b2ct.deploy.locking import warn_of_other_run
    from b2ct.leftovers import sources
    from b2ct.verify import plain

    if sign is not None and html is None:
        raise B2ctError("--sign needs an acceptance report", "add --html FILE")
    if inventory := plain.inventory_file(site):
        if html is not None:
            raise B2ctError("the acceptance report needs a site.yml", "use --junit or --json")
        model = plain.no_site(inventory)
        areas = verify.find_areas(inventory.parent, only)
        fleet = plain.prepared(plain_fleet(inventory, nodes, vault, login))
    else:
        loaded = read_site(site)
        model = loaded.site
        areas = verify.find_areas(loaded.path.parent, only)
        fleet = verify.fleet(loaded.path, nodes, vault, login)
        warn_of_other_run(loaded, fleet.connection_to)
    with ProgressPrinter(unit="hosts") as progress:
        limits = verify.Limits(workers=jobs, narrow=bool(only))
        report = verify.verify(model, fleet, areas, limits, progress)
    if not inventory and any(area.name == "leftovers" for area in areas):
        unreachable_names = {
            check.host for check in report.failed if check.area == verify.CONNECTION
        }
        reachable_targets = tuple(
            target for target in fleet.targets if target.name not in unreachable_names
        )
        search_result = sources.search(model, replace(fleet, targets=reachable_targets))
        report = replace(
            report, leftovers=tuple(search_result.leftovers), not_searched=search_result.unknown
        )
    failed_logins = [check for check in report.failed if check.name == "reachable"]
    unreachable = (
        detect_unreachable_site(ask=True) if len(failed_logins) == len(fleet.targets) else None
    )
    _print_report(
        report, json_file, quiet=quiet, lists_skips=lists_skips, is_unreachable=bool(unreachable)
    )
    if junit is not None:
        write_output(junit, verify.junit(report))
    if html is not None:
        write_output(html, verify.html(report, model))
        if sign is not None:
            click.echo(f"wrote {verify.sign(html, sign)}", err=True)
    if unreachable:
        exit_unreachable(unreachable)
    return report


def _print_report(
    report: Report, json_file: Path | None, *, quiet: bool, lists_skips: bool, is_unreachable: bool
) -> None:
    """Print the report as text, and write it as JSON to ``json_file`` if that is given.

    If ``json_file`` is ``-``, the JSON is printed instead of the text. The text is also omitted if
    no node is reachable.
    """
    from b2ct import verify

    if str(json_file) == "-":
        click.echo(verify.json_text(report), nl=False)
    else:
        if not is_unreachable:
            click.echo(verify.text(report, verbose=not quiet, lists_skips=lists_skips), nl=False)
        if json_file is not None:
            write_output(json_file, verify.json_text(report))
