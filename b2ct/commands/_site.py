"""Options and output that the commands for a running site share."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Protocol

import click

from b2ct.commands._options import (
    Command,
    is_off_option,
    json_option,
    login_options,
    site_argument,
    vault_options,
)
from b2ct.commands._unreachable import detect_unreachable_site, exit_unreachable, needs_nodes
from b2ct.declarations.stages import STAGES
from b2ct.errors import B2ctError
from b2ct.inventory.groups import groups
from b2ct.model import Site
from b2ct.shared.suggest import did_you_mean
from b2ct.text.console import say

EXIT_PROBLEMS = 1


class Report(Protocol):
    """The result of a command, as text and as JSON."""

    def as_json(self) -> dict[str, Any]: ...
    def as_text(self) -> str: ...


lost_hypervisor_option = is_off_option(
    "A hypervisor that is powered off, and will stay off until it is reinstalled."
)
discard_option = click.option(
    "--discard-current",
    is_flag=True,
    help="Continue if the current MariaDB database cannot be dumped. Its contents are lost.",
)


def host_pattern(site: Site, nodes: Sequence[str], stages: Sequence[str] = ()) -> str | None:
    """Join node names, groups and patterns into one Ansible host pattern, or None for all.

    ``stages`` are the values of ``--stage``. They only serve to print a note if the admin seems to
    have given another stage in place of a node.
    """
    if stages:
        for pattern in {*nodes} & ({*STAGES} - {*stages}):
            say(f"note: {pattern} selects nodes here; for that stage, write --stage {pattern}")
    known_names = [*site.nodes, "all", *(group.name for group in groups(site))]
    for pattern in nodes:
        # Ansible ignores an unknown name as long as another name matches a node.
        if not pattern or (
            len(nodes) > 1 and re.fullmatch(r"[\w.-]+", pattern) and pattern not in known_names
        ):
            raise B2ctError(
                f"unknown node or group {pattern!r}", did_you_mean(pattern, known_names)
            )
    # Ansible does not split a pattern at colons once it contains a comma, so split it here.
    return ",".join(nodes if len(nodes) == 1 else _split_patterns(nodes)) or None


def _split_patterns(patterns: Sequence[str]) -> list[str]:
    """Split Ansible host patterns at colons, except within a range such as ``[1:3]``."""
    return [term for pattern in patterns for term in re.split(r":(?![^\[]*\])", pattern)]


def site_options(command: Command) -> Command:
    """Add the parameters ``site``, ``as_json``, ``login`` and ``vault`` to a command."""
    return site_argument(json_option()(login_options(vault_options(needs_nodes(command)))))


def print_report(report: Report, *, as_json: bool, good: bool = True) -> None:
    """Print a report as text or JSON; exit with code 1 unless ``good`` is true."""
    text = json.dumps(report.as_json(), indent=2) + "\n" if as_json else report.as_text()
    click.echo(text, nl=False)
    if not good:
        click.get_current_context().exit(EXIT_PROBLEMS)


def print_status(report: Report, *, as_json: bool, good: bool) -> None:
    """Print a status report like :func:`print_report`, or an error if no node is reachable.

    With ``--json``, the report is printed even then, before the error.
    """
    if good or not (unreachable := detect_unreachable_site()):
        print_report(report, as_json=as_json, good=good)
        return
    if as_json:
        print_report(report, as_json=True)
    exit_unreachable(unreachable)
