"""The command line: it finds the command, runs it, and turns errors into messages."""

from __future__ import annotations

import importlib
import re
import sys
from typing import Any, NoReturn

import click

from b2ct import __version__
from b2ct.commands._mistyped import no_such_command
from b2ct.errors import B2ctError, Interrupted, ProblemsError
from b2ct.system.gc_tuning import collect_rarely
from b2ct.text.console import replace_unencodable_text
from iso_builder.errors import MediaError

#: The commands in the order in which an admin needs them, each with the first sentence of its help.
#: `b2ct --help` shows these copies, and so imports no command; a test keeps them equal.
GROUPS: dict[str, dict[str, str]] = {
    "describe": {
        "new": "Create a commented site.yml for a new site.",
        "check": "Validate site.yml, vault.yml and lab.yml, and report all problems in one run.",
        "vault": "Create, view and edit vault.yml, the site's encrypted password file.",
        "show": "Show a site's nodes, networks, disks, HA pair, SAN and fencing.",
        "schema": "Print the JSON Schema of site.yml, for editors.",
    },
    "install": {
        "kickstart": "Render and validate kickstart and preseed files.",
        "base": "Download and verify base media: installer ISOs and cloud images.",
        "image": "Build, capture and share system images.",
        "iso": "Build and inspect installer ISOs.",
        "usb": "Build installer images, and write them to USB keys.",
        "oemdrv": "Build a kickstart volume for use with the distribution's unmodified ISO.",
        "install": "Install servers in parallel through their BMCs (Redfish virtual media).",
        "discover": "Add new servers to site.yml, from an installer USB key or a server list.",
    },
    "deploy": {
        "up": "Wait for the servers, deploy and verify the site, and start a test VM.",
        "plan": "Show what b2ct deploy would change on each host, without changing anything.",
        "deploy": "Configure a site's nodes according to site.yml.",
        "verify": "Check all services of a site, with testinfra.",
        "prune": "Remove leftovers: what b2ct created and site.yml no longer lists.",
        "vm": "Start a test VM, and import and export VMs.",
    },
    "operate": {
        "status": "Show the health of a site.",
        "usage": "Report the resource usage of VMs (accounting).",
        "idle": "List idle VMs, and what will happen to them.",
        "backup": "Back up the database, keys and images to a restic repository.",
        "restore": "Restore lost control nodes from a backup, while the VMs keep running.",
        "update": "Install OS updates and reboot, one node at a time.",
        "upgrade": "Upgrade OpenNebula to the latest version of the release line in site.yml.",
        "node": "Drain and resume hypervisors, and remove nodes.",
        "evacuate": "Move services and VMs out of a building.",
        "shutdown": "Shut down all VMs, services and nodes before a power outage.",
        "startup": "Start the nodes, services and VMs that b2ct shutdown stopped.",
        "rotate": "Rotate keys while the site is running.",
        "give-up": "Abandon an unfinished operation, if that is safe.",
        "user": "List OpenNebula users, and ban or unban them.",
        "ha": "Show the HA pair's status, switch over, and test failover.",
        "disk": "Replace disks in a node's software RAID arrays.",
        "san": "Check, show and grow SAN storage (LUNs, clustered LVM, GFS2).",
        "fence": "Check and test fencing (STONITH) of cluster members.",
        "database": "List and restore dumps of OpenNebula's database.",
        "workers": "Let an organisation such as Belle II run its jobs on worker VMs.",
        "vpn": "Connect this site's VMs to another site over a WireGuard VPN.",
        "support-bundle": "Write an archive for a bug report, without secrets.",
    },
    "rehearse": {
        "rehearse": "Install, deploy and verify a site on empty VMs.",
        "lab": "Run a site as prebuilt VMs, to simulate failures.",
    },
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
            from b2ct.commands._workstation import require_system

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
        for group, summaries in GROUPS.items():
            with formatter.section(group.capitalize()):
                formatter.write_dl([(name.ljust(width), text) for name, text in summaries.items()])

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
    from b2ct.shared.node.user_text import printable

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
        from b2ct.text import debug

        context.with_resource(debug.enabled())
