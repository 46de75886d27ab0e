"""The commands and parameters that b2ct's help shows."""

from __future__ import annotations

from collections.abc import Iterator

import click

from b2ct.cli import main


def visible_commands(group: click.Group, prefix: str = "") -> Iterator[tuple[str, click.Command]]:
    """Yield ``(full name, command)`` for each command under a group, unless it is hidden."""
    context = click.Context(group)
    for name in group.list_commands(context):
        if not (command := group.get_command(context, name)).hidden:
            yield f"{prefix}{name}", command
        if isinstance(command, click.Group):
            yield from visible_commands(command, f"{prefix}{name} ")


COMMANDS = dict(visible_commands(main))
VISIBLE_PARAMETERS = [
    (name, parameter)
    for name, command in COMMANDS.items()
    for parameter in command.params
    if not getattr(parameter, "hidden", False)
]
