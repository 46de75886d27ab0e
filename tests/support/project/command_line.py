"""The commands of b2ct, and those that its help shows."""

from __future__ import annotations

from collections.abc import Iterator

import click

from b2ct.cli import main


def below(group: click.Group, path: str = "") -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        if not (command := group.get_command(context, name)).hidden:
            yield f"{path}{name}", command
        if isinstance(command, click.Group):
            yield from below(command, f"{path}{name} ")


COMMANDS = dict(below(main))
SHOWN = [
    (name, one)
    for name, command in COMMANDS.items()
    for one in command.params
    if not getattr(one, "hidden", False)
]
