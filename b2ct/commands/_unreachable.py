"""How all commands end when no node answers. docs/reference/compatibility.md has the exit codes."""

from __future__ import annotations

import contextlib
import functools
import json
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, cast

import click

from b2ct.commands._options import Command
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.console import say

if TYPE_CHECKING:
    from b2ct.remote.unreachable import Silence

#: These were released with exit code 2 for it, where they have begun nothing. All others have 1.
_RELEASED_WITH_2: Final = frozenset(
    {
        *("image capture", "vm try", "vm import", "vm export", "usage", "idle", "backup"),
        *("restore", "update", "upgrade", "node drain", "node resume", "node remove", "evacuate"),
        *("rotate", "user list", "user ban", "user unban", "ha switch", "ha drill", "disk replace"),
        *("fence status", "fence test", "database restore", "workers handover", "workers probe"),
    }
)
_FOR_SILENT_NODES: Final = frozenset({"install", "startup"})
_ACCESS: Final = "b2ct.access"


def command_name() -> str:
    """Return the words of the running command, such as ``node drain``."""
    context = click.get_current_context()
    return context.command_path.removeprefix(context.find_root().command_path).strip()


def needs_nodes(command: Command) -> Command:
    """Let a command that fails because no node answers say just that.

    Its function has the parameters ``site``, ``vault`` and ``login``.
    """

    @functools.wraps(command)
    def watched(*, site: Path, vault: VaultOptions, login: Login, **others: object) -> None:
        from b2ct.remote.hosts import HEARD

        HEARD.clear()
        click.get_current_context().meta[_ACCESS] = site, vault, login
        with reported(lambda silence: print_json(silence.as_json())):
            command(site=site, vault=vault, login=login, **others)

    return cast("Command", watched)


@contextlib.contextmanager
def reported(report: Callable[[Silence], None], *, refused: bool = True) -> Iterator[None]:
    """If the block fails and no node answers, end the command; ``report`` prints its JSON."""
    try:
        yield
    except B2ctError:
        if not (silence := no_node_answers()):
            raise
        if click.get_current_context().params.get("as_json"):
            report(silence)
        stop(silence, refused=refused)


def reported_as_stage(stage: str) -> contextlib.AbstractContextManager[None]:
    """Return :func:`reported` for a command whose JSON is the events of playbooks."""

    def report(silence: Silence) -> None:
        from b2ct.deploy.run import Failure, StageEnd
        from b2ct.deploy.view import Json

        failures = (Failure(stage, name, "Log in", why) for name, why in silence.errors.items())
        Json(sys.stdout).ended(StageEnd(stage, 0.0, tuple(failures)))

    return reported(report, refused=False)


def no_node_answers(*, ask: bool = False) -> Silence | None:
    """Ask the other nodes if none has answered this command so far; None if one answers.

    :param ask: also if it has asked none itself, because Ansible or the checks have.
    """
    from b2ct.remote.hosts import HEARD, RemoteHosts, open_hosts
    from b2ct.remote.unreachable import silence_of

    any_node_answered = not all(HEARD.values())
    if any_node_answered or not (HEARD or ask) or command_name() in _FOR_SILENT_NODES:
        return None
    site, vault, login = click.get_current_context().meta[_ACCESS]
    with (
        contextlib.suppress(B2ctError),  # only Ansible can reach some nodes
        open_hosts(RemoteHosts, read_site(site), (), vault, login) as hosts,
    ):
        return silence_of(hosts, HEARD)
    return None


def print_json(report: dict[str, Any]) -> None:
    """Print a report for programs."""
    click.echo(json.dumps(report, indent=2))


def stop(silence: Silence, *, refused: bool = False) -> NoReturn:
    """Say that no node answers, and exit.

    :param refused: the command would otherwise exit with 2.
    """
    say(str(silence))
    click.get_current_context().exit(2 if refused and command_name() in _RELEASED_WITH_2 else 1)
