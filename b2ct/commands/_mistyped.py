"""The working form of a command that does not exist."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from b2ct.commands._site_path import INVENTORIES
from b2ct.compat.old_names import Kind, renamed
from b2ct.text.suggest import nearest

#: b2ct's command, and what other tools call it. A word can have one meaning in each group.
_USUAL_WORDS: Final = {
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
    "vault": "passwords secrets",
    "vault view": "show cat decrypt list",
    "vault create": "new init",
    "usb image": "build create make",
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
#: What people look for in a group, and b2ct has outside of it.
_ELSEWHERE: Final = {
    "node add": "discover",
    "node list": "show",
    "node status": "status",
    "node install": "install",
    "node evacuate": "evacuate",
    "vault check": "check",
    "vault rotate": "rotate",
}
#: Below this, "validate" would be taken for "evacuate".
_LIKENESS: Final = 0.7


def no_such_command(word: str, ctx: click.Context) -> click.UsageError:
    """Return the error for a word that is not a command of the context's group."""
    group = " ".join(ctx.command_path.removeprefix(ctx.find_root().command_path).split())
    message = f"No such command {word!r}."
    if any(os.path.isfile(folder / word / "site.yml") for folder in (INVENTORIES, Path())):  # noqa: PTH113 - any word, however long
        form = " ".join(filter(None, ("b2ct", group, "COMMAND", word)))
        message += f" The command comes before the site: {form}."
    elif meant := _meant(word.lower(), group, ctx):
        names = " or ".join(repr(command.removeprefix(f"{group} ")) for command in meant)
        forms = " or ".join(f"b2ct {_usage(command, ctx)}" for command in meant)
        return click.UsageError(f"{message} Did you mean {names}? Run: {forms}", ctx)
    choice = f" Choose from: {', '.join(_names(ctx.command, ctx))}." if group else ""
    return click.UsageError(message + choice, ctx)


def _meant(word: str, group: str, ctx: click.Context) -> list[str]:
    """Return the commands that a word may stand for, each with its group."""
    if elsewhere := _ELSEWHERE.get(f"{group} {word}"):
        return [elsewhere]
    if group and word == "help":
        return [f"{group} --help"]
    usual = [command for command, words in _USUAL_WORDS.items() if word in words.split()]
    in_group = [command for command in usual if command.rpartition(" ")[0] == group]
    if in_group:
        return in_group
    if group:
        near = nearest(word, _names(ctx.command, ctx), likeness=_LIKENESS)
        return [f"{group} {near}"] if near else []
    below = [
        command
        for command in _subcommands(ctx)
        if word in (command.partition(" ")[2], command.replace(" ", "-"))
    ]
    near = nearest(word, _names(ctx.command, ctx), likeness=_LIKENESS)
    return list(dict.fromkeys([*usual, *below])) or ([near] if near else [])


def _names(command: click.Command | None, ctx: click.Context) -> list[str]:
    names = command.list_commands(ctx) if isinstance(command, click.Group) else []
    return [name for name in names if name not in renamed(Kind.COMMAND)]


def _subcommands(ctx: click.Context) -> Iterator[str]:
    for group in _names(ctx.command, ctx):
        yield from (f"{group} {name}" for name in _names(_find(group, ctx), ctx))


def _find(path: str, ctx: click.Context) -> click.Command | None:
    command: click.Command | None = ctx.find_root().command
    for name in path.split():
        command = command.get_command(ctx, name) if isinstance(command, click.Group) else None
    return command


def _usage(path: str, ctx: click.Context) -> str:
    """Return a command with its arguments, such as ``node drain SITE NODE``."""
    command = _find(path, ctx)
    pieces = command.collect_usage_pieces(ctx) if command else []
    return " ".join((path, *(piece for piece in pieces if piece != "[OPTIONS]")))
