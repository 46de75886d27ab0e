"""Suggest the right command when the user types an unknown one."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from b2ct.commands._site_path import INVENTORIES
from b2ct.shared.suggest import nearest

#: Each b2ct command, and its names in other tools. A synonym can have a different meaning in each
#: command group.
_SYNONYMS: Final = {
    "--help": "help man",
    "--version": "version",
    "new": "init create generate setup start configure wizard",
    "check": "validate lint syntax-check",
    "show": "describe info list ls view inventory nodes hosts",
    "kickstart": "preseed ks render",
    "discover": "add add-node add-host scan enroll node-add",
    "plan": "diff dry-run preview",
    "deploy": "apply run converge provision up",
    "verify": "test doctor",
    "status": "health state",
    "shutdown": "stop poweroff halt down",
    "startup": "poweron boot",
    "backup list": "backups",
    "vault": "passwords secrets",
    "vault view": "show cat decrypt list",
    "vault create": "new init",
    "usb create": "make new",
    "usb image": "build",
    "usb write": "flash burn dd",
    "iso build": "create make",
    "image build": "create make",
    "base fetch": "download get pull",
    "node drain": "drain cordon maintenance disable",
    "node resume": "uncordon undrain enable",
    "node remove": "remove delete rm decommission",
    "ha switch": "failover switchover takeover",
    "ha status": "show state",
    "san status": "show list",
    "san grow": "extend resize expand",
    "fence": "stonith fencing",
    "fence status": "show list check",
    "database": "db mariadb mysql",
}
#: Subcommands that users expect in a group, and the top-level command that does the job.
_OUTSIDE_GROUP: Final = {
    "node add": "discover",
    "node list": "show",
    "node status": "status",
    "node install": "install",
    "node evacuate": "evacuate",
    "vault check": "check",
    "vault rotate": "rotate",
}
#: With a lower threshold, "validate" would be corrected to "evacuate".
_MIN_SIMILARITY: Final = 0.7


def no_such_command(unknown_name: str, ctx: click.Context) -> click.UsageError:
    """Return the usage error for an unknown command, with a suggestion if there is one.

    If the unknown name is a site, the error says that the command must come first.
    """
    group = " ".join(ctx.command_path.removeprefix(ctx.find_root().command_path).split())
    message = f"No such command {unknown_name!r}."
    if any(os.path.isfile(folder / unknown_name / "site.yml") for folder in (INVENTORIES, Path())):  # noqa: PTH113 - any word, however long
        correct_order = " ".join(filter(None, ("b2ct", group, "COMMAND", unknown_name)))
        message += f" The command comes before the site: {correct_order}."
    elif suggestions := _suggest_commands(unknown_name.lower(), group, ctx):
        names = " or ".join(repr(command.removeprefix(f"{group} ")) for command in suggestions)
        usage_lines = " or ".join(f"b2ct {_usage_line(command, ctx)}" for command in suggestions)
        return click.UsageError(f"{message} Did you mean {names}? Run: {usage_lines}", ctx)
    choices_hint = (
        f" Choose from: {', '.join(_subcommand_names(ctx.command, ctx))}." if group else ""
    )
    return click.UsageError(message + choices_hint, ctx)


def _suggest_commands(unknown_name: str, group: str, ctx: click.Context) -> list[str]:
    """Return the commands that the user may have meant, such as ``node drain``.

    ``group`` is the command group in which the name was typed, or empty at the top level. Known
    mix-ups and synonyms from other tools take precedence over a similar spelling. At the top level,
    a subcommand also matches without its group (``drain``) or with a hyphen (``node-drain``).
    """
    if top_level_command := _OUTSIDE_GROUP.get(f"{group} {unknown_name}"):
        return [top_level_command]
    if group and unknown_name == "help":
        return [f"{group} --help"]
    by_synonym = [
        command for command, synonyms in _SYNONYMS.items() if unknown_name in synonyms.split()
    ]
    in_group = [command for command in by_synonym if command.rpartition(" ")[0] == group]
    if in_group:
        return in_group
    subcommands = _subcommand_names(ctx.command, ctx)
    closest_name = nearest(unknown_name, subcommands, likeness=_MIN_SIMILARITY)
    similar = [f"{group} {closest_name}".lstrip()] if closest_name else []
    if group:
        return similar
    nested_matches = [
        command
        for command in _nested_commands(ctx)
        if unknown_name in (command.partition(" ")[2], command.replace(" ", "-"))
    ]
    return list(dict.fromkeys([*by_synonym, *nested_matches])) or similar


def _subcommand_names(command: click.Command | None, ctx: click.Context) -> list[str]:
    """Return the names of a group's subcommands."""
    return command.list_commands(ctx) if isinstance(command, click.Group) else []


def _nested_commands(ctx: click.Context) -> Iterator[str]:
    """Yield ``GROUP SUBCOMMAND`` for each subcommand of each group below the context."""
    for group in _subcommand_names(ctx.command, ctx):
        yield from (f"{group} {name}" for name in _subcommand_names(_find_command(group, ctx), ctx))


def _find_command(path: str, ctx: click.Context) -> click.Command | None:
    """Return the click command for a path such as ``node drain``, or None if it is unknown."""
    command: click.Command | None = ctx.find_root().command
    for name in path.split():
        command = command.get_command(ctx, name) if isinstance(command, click.Group) else None
    return command


def _usage_line(path: str, ctx: click.Context) -> str:
    """Return a command with its arguments, such as ``node drain SITE NODE``."""
    command = _find_command(path, ctx)
    pieces = command.collect_usage_pieces(ctx) if command else []
    return " ".join((path, *(piece for piece in pieces if piece != "[OPTIONS]")))
