"""`b2ct give-up`: abandon an unfinished operation."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._work import maintenance_command

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@maintenance_command
@click.argument("words", nargs=-1, metavar="[WORK]...")
def command(running: RunningSite, *, words: tuple[str, ...]) -> Work:
    """Abandon an unfinished operation, if that is safe.

    WORK is the operation's name in b2ct status; you can omit it if there is only one. Anything that
    the operation stopped is started again. If it cannot be abandoned, the command says why.

    \b
    Example:
      b2ct give-up torino --dry-run
      b2ct give-up torino update node1
    """
    from b2ct.maintain.give_up import give_up

    return give_up(running, " ".join(words))
