"""Options and output that the commands for install media share."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, cast

import click

from b2ct.commands import _complete
from b2ct.commands._options import Command, json_option, nodes_argument
from b2ct.media.request import MediumRequest
from b2ct.model import Release, ReleaseId, ResolvedNode
from b2ct.text.console import human_size, say

if TYPE_CHECKING:
    from b2ct.media.make import FinishedMedium


base_option = click.option(
    "--base",
    metavar="ID|ISO",
    shell_complete=_complete.installer_media,
    help="Base ISO: an ID from b2ct base list, or a verified file. Default: the release's.",
)


def media_options(medium_name: str) -> Callable[[Command], Command]:
    """Add ``[NODE…]``, ``--all``, ``--release`` and ``--json`` to a command.

    The function gets ``request: MediumRequest`` and ``as_json: bool``. ``medium_name`` appears in
    the help text, such as "ISO".
    """

    def decorate(command: Command) -> Command:
        @nodes_argument()
        @click.option(
            "--all", "everything", is_flag=True, help=f"Build one {medium_name} for all nodes."
        )
        @click.option(
            "--release",
            type=click.Choice([release_id.value for release_id in ReleaseId]),
            metavar="ID",
            help="Include only nodes of this release, if the site has several.",
        )
        @json_option("Print the manifest as JSON, and progress as JSON lines on stderr.")
        @functools.wraps(command)
        def with_request(
            *,
            nodes: tuple[str, ...],
            everything: bool,
            release: str | None,
            **other_options: object,
        ) -> None:
            """Call the command with a ``MediumRequest`` built from the node selection."""
            request = MediumRequest(nodes, everything, ReleaseId(release) if release else None)
            command(request=request, **other_options)

        return cast(Command, with_request)

    return decorate


def print_new_medium(medium: FinishedMedium, *, as_json: bool) -> None:
    """Print the properties of a new ISO or USB image, and the nodes it does not install.

    For each release that was left out, a note gives the command that builds its ISO or image.
    """
    if as_json:
        click.echo(medium.manifest.text(), nl=False)
    else:
        click.echo(f"{medium.out}: {human_size(medium.size)}, label {medium.manifest.label}")
        if medium.manifest.base:
            click.echo(f"  made from {medium.manifest.base['name']}")
        for release, names in _node_names_by_release(medium.selection.nodes).items():
            click.echo(f"  installs {names} ({release.title})")
        click.echo(f"  manifest: {medium.manifest_file}")
    command, suffix = (
        ("iso build", "iso") if medium.manifest.kind == "iso" else ("usb image", "img")
    )
    for release, names in _node_names_by_release(medium.selection.left_out).items():
        say(
            f"note: another USB key or ISO is needed for {names} ({release.title}):"
            f" b2ct {command} SITE --all --release {release.id} -o {release.id}.{suffix}"
        )


def _node_names_by_release(nodes: Sequence[ResolvedNode]) -> dict[Release, str]:
    """Map each release to the comma-separated names of the nodes that use it."""
    releases = dict.fromkeys(node.release for node in nodes)
    return {
        release: ", ".join(node.name for node in nodes if node.release == release)
        for release in releases
    }
