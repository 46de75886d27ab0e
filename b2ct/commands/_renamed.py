"""Let commands take the options that earlier releases spelt differently."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy

import click

from b2ct.compat.old_names import Kind, OldName, old_names


def add_old_options(command: click.Command, name: str) -> None:
    """Give the command of this name its old options, which neither help nor completion shows."""
    for row in old_names(Kind.OPTION, name):
        if not any(row.old in one.opts for one in command.params):
            command.params.append(_old_option(command, row))


def _old_option(command: click.Command, row: OldName) -> click.Option:
    if not row.new:
        return click.Option([row.old], is_flag=True, hidden=True, expose_value=False)
    if not row.new.startswith("-"):
        return _for_argument(next(one for one in command.params if one.name == "nodes"), row)
    today = next(one for one in command.params if row.new in one.opts)
    assert isinstance(today, click.Option)
    # It has the same name, so the parser collects the values of both.
    old = copy(today)
    old.opts = [row.old]
    old.hidden = True
    return old


def _for_argument(argument: click.Parameter, row: OldName) -> click.Option:
    """Return an option whose values become those of the argument."""

    def keep(ctx: click.Context, _: click.Parameter, value: str | Sequence[str] | None) -> None:
        # An empty --limit is no limit, as in Ansible. An empty node name is an error.
        if isinstance(value, str) and value:
            ctx.meta[row.old] = (value,)
        else:
            ctx.meta[row.old] = tuple(value or ())

    def merged(ctx: click.Context, _: click.Parameter, values: Sequence[str]) -> Sequence[str]:
        old = ctx.meta.pop(row.old, ())
        if old and values:
            raise click.UsageError(f"give either {row.new} or {row.old}, not both", ctx)
        return values or old

    argument.callback = merged
    return click.Option(
        [row.old],
        multiple=row.repeats,
        hidden=True,
        expose_value=False,
        is_eager=True,
        callback=keep,
        shell_complete=lambda ctx, _, incomplete: argument.shell_complete(ctx, incomplete),
    )
