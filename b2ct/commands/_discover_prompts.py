"""The questions that `b2ct discover` asks in a terminal."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.errors import B2ctError
from b2ct.new.disk import check_system_disk

if TYPE_CHECKING:
    from b2ct.discover import ServerRecord


def confirm_write(file: Path, *, interactive: bool, yes: bool) -> None:
    """Ask before writing site.yml; if the run is not interactive, require ``--yes``."""
    if interactive:
        click.confirm(f"\nWrite this to {file}?", default=True, abort=True)
    elif not yes:
        raise B2ctError(
            "the change must be confirmed, but b2ct does not run in a terminal",
            "add --yes to write it, or --dry-run",
        )


def prompt_choice(question: str, options: Sequence[str], default_index: int | None) -> int:
    """Print a numbered menu, and return the zero-based index of the option chosen."""
    click.echo(question)
    for position, option in enumerate(options, 1):
        click.echo(f"  {position}) {option}")
    default = None if default_index is None else default_index + 1
    answer: int = click.prompt("Number", default=default, type=click.IntRange(1, len(options)))
    return answer - 1


def prompt_disk(model: str) -> str | None:
    """Ask for the install disk of a new model; None stands for that of the copied node."""

    def validated(text: str) -> str:
        try:
            return text and check_system_disk(text)
        except ValueError as error:
            raise click.UsageError(str(error)) from None

    question = (
        f"{model}: disk to install on, such as 'mirror ssd 480GB' (Enter: as the copied node)"
    )
    return click.prompt(question, default="", show_default=False, value_proc=validated) or None


def ask_if_same_node(record: ServerRecord, node: str) -> bool:
    """Ask whether a server with a node's serial number, but other NICs, is that node."""
    question = f"Server {record.number} has the serial number of {node}, but none of its NICs."
    options = (
        "it is a further server with the same number, as in a chassis with several",
        f"it is {node}, with new NICs",
    )
    return prompt_choice(question, options, 0) == 1


def accept_suggestion(question: str, _options: Sequence[str], suggested: int | None) -> int:
    """Return the suggested option without prompting, for runs that are not interactive."""
    if suggested is None:
        hint = (
            "answer in a terminal, list the whole site, give --node NUMBER=NAME, or give"
            " --like NODE for further servers"
        )
        raise B2ctError(question, hint)
    return suggested
