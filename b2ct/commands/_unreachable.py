"""End a command with a uniform error when all nodes are unreachable.

docs/reference/compatibility.md lists the commands' reports.
"""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn, cast

import click

from b2ct.commands._options import Command, print_json
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.console import say

if TYPE_CHECKING:
    from b2ct.remote.unreachable import SiteUnreachable

_OFFLINE_NODE_COMMANDS: Final = frozenset({"install", "startup"})
_ACCESS_KEY: Final = "b2ct.access"


def command_name() -> str:
    """Return the name of the running command, such as ``node drain``."""
    context = click.get_current_context()
    return context.command_path.removeprefix(context.find_root().command_path).strip()


def needs_nodes(command: Command) -> Command:
    """Decorate a command to report an unreachable site instead of the error that it caused.

    The command's function must have the parameters ``site``, ``vault`` and ``login``.
    """

    @functools.wraps(command)
    def wrapper(*, site: Path, vault: VaultOptions, login: Login, **other_options: object) -> None:
        """Run the command, and save the arguments that a later probe of the nodes needs."""
        from b2ct.remote.hosts import CONTACT_ERRORS

        CONTACT_ERRORS.clear()
        click.get_current_context().meta[_ACCESS_KEY] = site, vault, login
        with exit_if_unreachable(lambda unreachable: print_json(unreachable.as_json())):
            command(site=site, vault=vault, login=login, **other_options)

    return cast("Command", wrapper)


@contextlib.contextmanager
def exit_if_unreachable(print_report: Callable[[SiteUnreachable], None]) -> Iterator[None]:
    """Exit with the "no node answers" error if the block fails and no node is reachable.

    With ``--json``, ``print_report`` first prints the command's JSON output.
    """
    try:
        yield
    except B2ctError:
        if not (unreachable := detect_unreachable_site()):
            raise
        if click.get_current_context().params.get("as_json"):
            print_report(unreachable)
        exit_unreachable(unreachable)


def fail_stage_if_unreachable(stage: str) -> contextlib.AbstractContextManager[None]:
    """Return :func:`exit_if_unreachable` for a command that prints playbook events as JSON.

    With ``--json``, an unreachable site is reported as a failure of ``stage`` on every node.
    """

    def print_failed_stage(unreachable: SiteUnreachable) -> None:
        """Print the JSON event that ends the stage, with a failed login for each node."""
        from b2ct.deploy.results import Failure, StageEnd
        from b2ct.deploy.view import Json

        failures = (
            Failure(stage, name, "Log in", reason) for name, reason in unreachable.errors.items()
        )
        Json(sys.stdout).ended(StageEnd(stage, 0.0, tuple(failures)))

    return exit_if_unreachable(print_failed_stage)


def detect_unreachable_site(*, ask: bool = False) -> SiteUnreachable | None:
    """Return the connection errors if all nodes are unreachable, otherwise None.

    If every connection of this command has failed so far, the remaining nodes are probed. A command
    that has contacted no node itself probes only with ``ask``, which is for commands that connect
    through Ansible or the checks.

    ``CONTACT_ERRORS`` maps each contacted node to its error, which is empty if the node answered.
    """
    from b2ct.remote.hosts import CONTACT_ERRORS, RemoteHosts, open_hosts
    from b2ct.remote.unreachable import detect_unreachable_site

    any_node_answered = not all(CONTACT_ERRORS.values())
    if any_node_answered or not (CONTACT_ERRORS or ask) or command_name() in _OFFLINE_NODE_COMMANDS:
        return None
    site, vault, login = click.get_current_context().meta[_ACCESS_KEY]
    with (
        contextlib.suppress(B2ctError),  # some nodes are reachable only by Ansible
        open_hosts(RemoteHosts, read_site(site), (), vault, login) as hosts,
    ):
        return detect_unreachable_site(hosts, CONTACT_ERRORS)
    return None


def exit_unreachable(unreachable: SiteUnreachable) -> NoReturn:
    """Print the "no node answers" error, and exit with code 1."""
    say(str(unreachable))
    click.get_current_context().exit(1)
