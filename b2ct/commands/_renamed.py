"""Keep accepting command-line options under their names from earlier releases."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy

import click

from b2ct.compat.old_names import Kind, OldName, old_names


def add_old_options(command: click.Command, command_name: str) -> None:
    """Add a command's old option names as aliases, hidden from help and shell completion."""
    for old_name in old_names(Kind.OPTION, command_name):
        if not any(old_name.old in param.opts for param in command.params):
            command.params.append(_alias_option(command, old_name))


def _alias_option(command: click.Command, old_name: OldName) -> click.Option:
    """Return a hidden option that keeps an option name from an earlier release working.

    If ``old_name.new`` is empty, the option is obsolete, and is accepted but ignored. If it has no
    leading dash, the option has become the ``NODE`` argument. Otherwise it was only renamed.
    """
    if not old_name.new:
        return click.Option([old_name.old], is_flag=True, hidden=True, expose_value=False)
    if not old_name.new.startswith("-"):
        return _alias_for_argument(
            next(param for param in command.params if param.name == "nodes"), old_name
        )
    current_option = next(param for param in command.params if old_name.new in param.opts)
    assert isinstance(current_option, click.Option)
    # The copy keeps the parameter name, so the parser collects the values of both options.
    alias = copy(current_option)
    alias.opts = [old_name.old]
    alias.hidden = True
    return alias


def _alias_for_argument(argument: click.Parameter, old_name: OldName) -> click.Option:
    """Return a hidden alias for an option that has become a positional argument.

    The option is eager, so click processes it first. The argument gets a callback that then takes
    over the option's values.
    """

    def store_option_values(
        ctx: click.Context, _: click.Parameter, value: str | Sequence[str] | None
    ) -> None:
        """Save the old option's values in ``ctx.meta``, where the argument reads them."""
        # An empty --limit means no limit, as in Ansible. An empty node name is an error.
        if isinstance(value, str) and value:
            ctx.meta[old_name.old] = (value,)
        else:
            ctx.meta[old_name.old] = tuple(value or ())

    def merge_values(
        ctx: click.Context, _: click.Parameter, values: Sequence[str]
    ) -> Sequence[str]:
        """Return the values of the argument or of the old option; refuse both at once."""
        option_values = ctx.meta.pop(old_name.old, ())
        if option_values and values:
            raise click.UsageError(f"give either {old_name.new} or {old_name.old}, not both", ctx)
        return values or option_values

    argument.callback = merge_values
    return click.Option(
        [old_name.old],
        multiple=old_name.repeats,
        hidden=True,
        expose_value=False,
        is_eager=True,
        callback=store_option_values,
        shell_complete=lambda ctx, _, incomplete: argument.shell_complete(ctx, incomplete),
    )
