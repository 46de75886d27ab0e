"""Options and output that the commands for a running site share."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Protocol

import click

from b2ct.collection.stages import STAGES
from b2ct.commands._options import (
    Command,
    is_off_option,
    json_option,
    login_options,
    site_argument,
    vault_options,
)
from b2ct.commands._unreachable import needs_nodes, no_node_answers, stop
from b2ct.errors import B2ctError
from b2ct.inventory.groups import groups
from b2ct.model import Site
from b2ct.text.console import say
from b2ct.text.suggest import did_you_mean

EXIT_PROBLEMS = 1


class Report(Protocol):
    """The result of a command, as text and as JSON."""

    def as_json(self) -> dict[str, Any]: ...
    def as_text(self) -> str: ...


lost_option = is_off_option(
    "A hypervisor that is powered off, and will stay off until it is reinstalled."
)
discard_option = click.option(
    "--discard-current",
    is_flag=True,
    help="Continue if the current MariaDB database cannot be dumped. Its contents are lost.",
)


def host_pattern(site: Site, nodes: Sequence[str], stages: Sequence[str] = ()) -> str | None:
    """Return Ansible's pattern for some nodes, groups and patterns; None for the whole site.

    :param stages: those that the admin has named.
    """
    if stages:
        for word in {*nodes} & ({*STAGES} - {*stages}):
            say(f"note: {word} selects nodes here; for that stage, write --stage {word}")
    known = [*site.nodes, "all", *(group.name for group in groups(site))]
    for word in nodes:
        # Ansible passes over an unknown name, if another one selects a node.
        if not word or (len(nodes) > 1 and re.fullmatch(r"[\w.-]+", word) and word not in known):
            raise B2ctError(f"unknown node or group {word!r}", did_you_mean(word, known))
    # With a comma in the pattern, Ansible no longer splits it at colons.
    return ",".join(nodes if len(nodes) == 1 else _terms(nodes)) or None


def _terms(patterns: Sequence[str]) -> list[str]:
    return [term for one in patterns for term in re.split(r":(?![^\[]*\])", one)]


def site_options(command: Command) -> Command:
    """Add the parameters ``site``, ``as_json``, ``login`` and ``vault`` to a command."""
    return site_argument(json_option()(login_options(vault_options(needs_nodes(command)))))


def show(report: Report, *, as_json: bool, good: bool = True) -> None:
    """Print a report; exit with code 1 unless it is ``good``."""
    text = json.dumps(report.as_json(), indent=2) + "\n" if as_json else report.as_text()
    click.echo(text, nl=False)
    if not good:
        click.get_current_context().exit(EXIT_PROBLEMS)


def show_state(report: Report, *, as_json: bool, good: bool) -> None:
    """Print what the nodes have said, as :func:`show` does; or that none of them answers."""
    if good or not (silence := no_node_answers()):
        show(report, as_json=as_json, good=good)
        return
    if as_json:
        show(report, as_json=True)
    stop(silence)
