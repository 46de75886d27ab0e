"""The command line: it finds the command, runs it, and turns errors into messages."""

from __future__ import annotations

import importlib
import re
import sys
from typing import Any, NoReturn

import click

from b2ct import __version__
from b2ct.commands._mistyped import no_such_command
from b2ct.commands._workstation import require_system
from b2ct.errors import B2ctError, Interrupted, ProblemsError
from b2ct.shared.node.user_text import printable
from b2ct.system.gc_tuning import collect_rarely
from b2ct.text import debug
from b2ct.text.console import replace_unencodable_text
from iso_builder.errors import MediaError

#: The commands in the order in which an admin needs them, as in docs/reference/commands.md.
GROUPS: dict[str, tuple[str, ...]] = {
    "describe": ("new", "check", "vault", "show", "schema"),
    "install": ("kickstart", "base", "image", "iso", "usb", "oemdrv", "install", "discover"),
    "deploy": ("up", "plan", "deploy", "verify", "prune", "vm"),
    "operate": (
        *("status", "usage", "idle", "backup", "restore", "update", "upgrade", "node", "evacuate"),
        *("shutdown", "startup", "rotate", "give-up", "user", "ha", "disk", "san", "fence"),
        *("database", "workers", "vpn", "support-bundle"),
    ),
    "rehearse": ("rehearse", "lab"),
}
#: command -> module below b2ct.commands whose attribute ``command`` is the click command.
#: Loaded on use, so that no command imports what only the others need.
COMMANDS: dict[str, str] = {
    name: name.replace("-", "_") for names in GROUPS.values() for name in names
}

EXIT_BAD_INPUT = 2
EXIT_INTERRUPTED = 130


class LazyGroup(click.Group):
    """A group that imports a command's module only when the command is used."""

    def main(self, *args: Any, **kwargs: Any) -> Any:  # noqa: ANN401 - click's own signature
        """Tune garbage collection and the output's encoding errors, then run the command line."""
        collect_rarely()
        replace_unencodable_text()
        return super().main(*args, **kwargs)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find a command, and refuse it if it cannot work on this workstation."""
        name, command, remaining_args = super().resolve_command(ctx, args)
        if (
            name
            and not ctx.resilient_parsing
            and {*ctx.help_option_names}.isdisjoint(remaining_args)
        ):
            require_system(name)
        return name, command, remaining_args

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the commands in the order in which an admin needs them."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command."""
        if cmd_name not in COMMANDS:
            return None
        module = importlib.import_module(f"b2ct.commands.{COMMANDS[cmd_name]}")
        command: click.Command = module.command
        command.name = cmd_name
        _set_short_help(command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands in their groups."""
        width = max(map(len, COMMANDS))
        for group, names in GROUPS.items():
            commands = filter(None, (self.get_command(ctx, name) for name in names))
            with formatter.section(group.capitalize()):
                formatter.write_dl(
                    [
                        (f"{command.name:{width}}", command.get_short_help_str())
                        for command in commands
                    ]
                )

    def invoke(self, ctx: click.Context) -> Any:  # noqa: ANN401 - click's own signature
        """Run a command and turn the errors of the libraries into messages and exit code 2."""
        try:
            return super().invoke(ctx)
        except click.NoSuchCommand as error:
            raise no_such_command(error.command_name, error.ctx or ctx) from None
        except (B2ctError, MediaError, KeyboardInterrupt) as error:
            exit_with_error(error)


def _set_short_help(command: click.Command) -> None:
    """Make lists of commands show the whole first sentence of each command's help."""
    command.short_help = command.get_short_help_str(sys.maxsize)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            _set_short_help(subcommand)


def exit_with_error(error: B2ctError | MediaError | KeyboardInterrupt) -> NoReturn:
    """Print an error as a message, and exit with the code for its kind."""
    if isinstance(error, KeyboardInterrupt):
        if not isinstance(error, Interrupted):
            click.echo("Interrupted.", err=True)
        sys.exit(EXIT_INTERRUPTED)
    if isinstance(error, ProblemsError):
        for problem in error.problems:
            click.echo(str(problem), err=True)
        click.echo(f"{error.message}.", err=True)
    else:
        click.echo(f"error: {_escape_control_chars(error.message)}", err=True)
        if error.hint:
            click.echo(f"  hint: {_escape_control_chars(error.hint)}", err=True)
    sys.exit(EXIT_BAD_INPUT)


def _escape_control_chars(text: str) -> str:
    """Make a text that may quote a device or file printable, but keep newlines and tabs."""
    # Also keep the surrogates: they are the bytes of a file name that is not UTF-8.
    unchecked_runs = re.compile(r"[^\n\t\udca0-\udcff]+")
    return unchecked_runs.sub(
        lambda match: printable(match[0], len(match[0])), text.replace("\r\n", "\n")
    )


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(__version__, prog_name="b2ct")
@click.option(
    "--debug",
    "with_debug",
    is_flag=True,
    help="Log each remote command and API call with its duration to standard error.",
)
@click.pass_context
def main(context: click.Context, with_debug: bool) -> None:
    """Install bare-metal servers and deploy an OpenNebula cloud, from one site file.

    \b
    Example:
      b2ct new torino
      b2ct check inventories/torino
      b2ct usb image inventories/torino --all -o torino.img
    """
    if with_debug:
        context.with_resource(debug.enabled())
