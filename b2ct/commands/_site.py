"""Options and output that the commands for a running site share."""

from __future__ import annotations

import json
from typing import Any, Protocol

import click

from b2ct.commands._options import Command, json_option, login_options, site_argument, vault_options

EXIT_PROBLEMS = 1


class Report(Protocol):
    """The result of a command, as text and as JSON."""

    def as_json(self) -> dict[str, Any]: ...
    def as_text(self) -> str: ...


lost_option = click.option(
    "--lost",
    multiple=True,
    metavar="NODE",
    help="A hypervisor that is off, and stays off until it is installed again. Repeatable.",
)


def site_options(command: Command) -> Command:
    """Add the parameters ``site``, ``as_json``, ``login`` and ``vault`` to a command."""
    return site_argument(json_option()(login_options(vault_options(command))))


def show(report: Report, *, as_json: bool, good: bool = True) -> None:
    """Print a report; exit with code 1 unless it is ``good``."""
    text = json.dumps(report.as_json(), indent=2) + "\n" if as_json else report.as_text()
    click.echo(text, nl=False)
    if not good:
        click.get_current_context().exit(EXIT_PROBLEMS)
