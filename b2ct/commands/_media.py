"""Options and output that the commands for install media share."""

from __future__ import annotations

import functools
import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, cast

import click

from b2ct.commands import _complete
from b2ct.commands._options import Command, json_option, nodes_argument
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site_path import SitePath
from b2ct.errors import B2ctError
from b2ct.media.manifest import Manifest, is_built_medium, manifest_path
from b2ct.media.request import MediumRequest
from b2ct.model import Erase, Release, ReleaseId, ResolvedNode
from b2ct.text.console import human_size, say

if TYPE_CHECKING:
    from b2ct.media.make import FinishedMedium


_ERASED_CONTENT = {
    Erase.ANYTHING: "everything on the disks",
    Erase.OWN: "an earlier installation of this site on the disks",
}
#: A default file name lists at most this many nodes.
_NODES_IN_FILE_NAME = 3

base_option = click.option(
    "--base",
    metavar="ID|ISO",
    shell_complete=_complete.installer_media,
    help="Base ISO: an ID from b2ct base list, or a verified file. Default: the release's, which"
    " is downloaded if necessary.",
)
release_option = click.option(
    "--release",
    type=click.Choice([release_id.value for release_id in ReleaseId]),
    callback=lambda _, __, release: release and ReleaseId(release),
    metavar="ID",
    help="Include only nodes of this release, if the site has several.",
)


def medium_output_option(suffix: str) -> Callable[[Command], Command]:
    """Return ``--output`` for a medium; without it, use :func:`default_output`."""
    return click.option(
        "-o",
        "--output",
        type=OutputPath(),
        help=f"The file to write. Default: the name of the site or the kickstart, with {suffix}.",
    )


def media_options(medium_name: str) -> Callable[[Command], Command]:
    """Add ``[NODE…]``, ``--all``, ``--release`` and ``--json`` to a command.

    The function gets ``request: MediumRequest`` and ``as_json: bool``. ``medium_name`` appears in
    the help text, such as "ISO".
    """

    def decorate(command: Command) -> Command:
        @nodes_argument()
        @click.option(
            "--all",
            "everything",
            is_flag=True,
            help=f"Build one {medium_name} for all nodes. This is the default without NODE.",
        )
        @release_option
        @json_option("Print the manifest as JSON, and progress as JSON lines on stderr.")
        @functools.wraps(command)
        def with_request(
            *,
            nodes: tuple[str, ...],
            everything: bool,
            release: ReleaseId | None,
            **other_options: object,
        ) -> None:
            """Call the command with a ``MediumRequest`` built from the node selection."""
            command(request=MediumRequest(nodes, everything, release), **other_options)

        return cast(Command, with_request)

    return decorate


def default_output(site_name: str, request: MediumRequest, suffix: str) -> Path:
    """Return the file for a site's medium if the admin names none: ``torino.img``.

    Media for some nodes or one release get names of their own: ``torino-hv1.img``.
    """
    parts = [site_name, *request.nodes[:_NODES_IN_FILE_NAME], request.release or ""]
    output = Path("-".join(filter(None, parts)).replace("/", "_") + suffix)
    refuse_foreign_file(output, site_name)
    return output


def refuse_foreign_file(output: Path, site_name: str) -> None:
    """Raise if a file that the admin has not named exists, unless an earlier build wrote it."""
    if os.path.lexists(output) and not is_built_medium(output, site_name):
        raise B2ctError(
            f"{output} exists, and no manifest shows that an earlier run of this command wrote it",
            "move it away, or name another file with -o",
        )


def site_as_argument(site: Path) -> str:
    """Return the shortest SITE argument that means this site, quoted for a shell."""
    is_name_enough = site.name and SitePath().convert(site.name, None, None) == site
    return shlex.quote(site.name if is_name_enough else str(site))


def print_boot_step(medium_name: str, site_as_typed: str | None) -> None:
    """Print what follows when a medium is ready; without a site, b2ct has no further step."""
    click.echo(f"next: boot each server from {medium_name}")
    if site_as_typed:
        click.echo(f"then: b2ct up {site_as_typed}")


def print_manifest(out: Path, manifest: Manifest, details: Sequence[str], *, as_json: bool) -> None:
    """Print a new medium's manifest as JSON, or else its summary with these further lines."""
    if as_json:
        click.echo(manifest.text(), nl=False)
        return
    click.echo(f"{out}: {human_size(out.stat().st_size)}, label {manifest.label}")
    if manifest.base:
        click.echo(f"  made from {manifest.base['name']}")
    for line in details:
        click.echo(f"  {line}")
    click.echo(f"  manifest: {manifest_path(out)}")


def print_new_medium(medium: FinishedMedium, *, as_json: bool) -> None:
    """Print the properties of a new ISO or USB image, and the nodes it does not install.

    For each release that was left out, a note gives the command that builds its ISO or image.
    """
    installs = [
        f"installs {names} ({release.title})"
        for release, names in _node_names_by_release(medium.selection.nodes).items()
    ]
    details = [*installs, *_erase_lines(medium.selection.nodes)]
    print_manifest(medium.out, medium.manifest, details, as_json=as_json)
    command, suffix = (
        ("iso build", "iso") if medium.manifest.kind == "iso" else ("usb image", "img")
    )
    for release, names in _node_names_by_release(medium.selection.left_out).items():
        say(
            f"note: another USB key or ISO is needed for {names} ({release.title}):"
            f" b2ct {command} SITE --all --release {release.id} -o {release.id}.{suffix}"
        )


def _erase_lines(nodes: Sequence[ResolvedNode]) -> Iterator[str]:
    """Yield what a medium may erase on these nodes, and how to allow disks that are not blank."""
    disks: dict[Erase, list[str]] = {}
    blank_settings = set()
    for node in nodes:
        for group in node.groups:
            if group.disk:
                name = f"{node.name} (disks: {group.key})" if group.key else node.name
                disks.setdefault(group.disk.erase, []).append(name)
                if group.disk.erase is Erase.BLANK:
                    blank_settings.add(f"disks.{group.key}:" if group.key else "disk:")
    for erase, content in _ERASED_CONTENT.items():
        if erase in disks:
            yield f"erases without asking {content} of {', '.join(disks[erase])} (erase: {erase})"
    if keepers := [node.name for node in nodes if any(group.kept for group in node.groups)]:
        yield f"keeps the volumes with keep: true of {', '.join(keepers)}"
    if Erase.BLANK in disks:
        scope = f" of {', '.join(disks[Erase.BLANK])}" if len(disks) > 1 else ""
        yield f"uses only blank disks{scope}: at a disk with data, it stops and erases nothing"
        places = " or ".join(sorted(blank_settings))
        yield f"  for used disks, write erase: anything below {places} in their nodes and rebuild"


def _node_names_by_release(nodes: Sequence[ResolvedNode]) -> dict[Release, str]:
    """Map each release to the comma-separated names of the nodes that use it."""
    releases = dict.fromkeys(node.release for node in nodes)
    return {
        release: ", ".join(node.name for node in nodes if node.release == release)
        for release in releases
    }
