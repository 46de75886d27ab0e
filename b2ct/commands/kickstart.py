"""`b2ct kickstart`: render and validate the kickstart and preseed texts of a site."""

from __future__ import annotations

import difflib
import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from b2ct.commands._options import json_option, nodes_argument, site_argument, vault_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_secrets, load_site
from b2ct.model import ResolvedNode, Site
from b2ct.render import Rendered, choose_nodes, render_all, render_site
from b2ct.render.debian.storage import beyond_preseed
from b2ct.text.console import ProgressPrinter, human_count
from iso_builder.atomic import write_atomically

EXIT_DIFFERS = 1
#: Password hashes are in every text.
_MODE = 0o600
_SUFFIXES = (".ks", ".preseed")


@click.command()
@site_argument
@nodes_argument()
@click.option(
    "-o",
    "--output",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="Write one file per node to this directory, readable only by you.",
)
@click.option(
    "--whole-site",
    is_flag=True,
    help="Render one file for all nodes of a release, as b2ct usb image --all does.",
)
@click.option(
    "--static",
    is_flag=True,
    help="Render conventional kickstarts for PXE, Foreman or Cobbler, which do not examine the"
    " server. Each disk needs by_id and erase: anything in site.yml.",
)
@click.option(
    "--firmware",
    type=click.Choice(["uefi", "bios"], case_sensitive=False),
    help="With --static: how nodes with several disks boot.",
)
@click.option(
    "--diff",
    "old",
    type=click.Path(path_type=Path, exists=True),
    metavar="OLD",
    help="Compare with earlier output, a directory or a file. Exit with 1 if they differ.",
)
@click.option(
    "-j",
    "--jobs",
    type=click.IntRange(min=1),
    help="Number of processes. Default: one per core.",
)
@json_option()
@vault_options
def command(
    site: Path,
    *,
    nodes: tuple[str, ...],
    output: Path | None,
    whole_site: bool,
    static: bool,
    firmware: str | None,
    old: Path | None,
    jobs: int | None,
    as_json: bool,
    vault: VaultOptions,
) -> None:
    """Render and validate kickstart and preseed files.

    Without NODE, all nodes of the site are rendered.

    Each file is validated by b2ct's linter, and by pykickstart for its release (Debian:
    debconf-set-selections). Warnings count as errors. One run reports all problems; if there are
    any, nothing is written. Without -o, a single file is printed.

    With --json, "roles" are the roles in site.yml, and "kind" is the installer profile:
    "hypervisor" for a node with only that role, otherwise "control".

    \b
    Example:
      b2ct kickstart torino -o kickstarts/
      b2ct kickstart torino control1 | less
      b2ct kickstart torino --diff kickstarts/
      b2ct kickstart torino node1 --static -o pxe/
    """
    if static and whole_site:
        raise B2ctError("a static kickstart installs only one node", "leave out --whole-site")
    if firmware and not static:
        raise B2ctError(
            "--firmware is only for static kickstarts; the others detect it",
            "add --static, or leave out --firmware",
        )
    loaded = load_site(site)
    secrets = load_secrets(site, loaded, vault)
    chosen = choose_nodes(loaded, nodes or None)
    if not static:
        _note_limits(chosen)
    if static:
        # Texts for Debian need no pykickstart.
        from b2ct.render.el.static import render_static

        texts = render_static(loaded, secrets, chosen, firmware)
    elif whole_site:
        narrowed = loaded.narrowed({node.name for node in chosen})
        texts = [render_site(narrowed, release, secrets) for release in narrowed.releases]
    else:
        with ProgressPrinter(as_json=as_json, unit="nodes") as progress:
            texts = render_all(loaded, secrets, [node.name for node in chosen], jobs, progress)
    if output is not None:
        _write(texts, output)
    if old is not None:
        _compare(texts, old)
    elif as_json:
        click.echo(json.dumps([_row(text, loaded) for text in texts], indent=2))
    elif output is None and len(texts) == 1:
        click.echo(texts[0].text, nl=False)
    else:
        _report(texts, loaded, output)
    if output is not None and not nodes:
        _note_leftovers(texts, output)


def _note_limits(chosen: Sequence[ResolvedNode]) -> None:
    """Print notes about nodes that need a system image."""
    if kept := [node.name for node in chosen if node.kept_by_image]:
        click.echo(
            f"note: {', '.join(kept)}: these files also erase the volumes with keep: true;"
            " a USB key from b2ct usb image --from image keeps them",
            err=True,
        )
    if beyond := beyond_preseed(chosen):
        click.echo(
            f"note: with these preseeds Debian's installer stops, because of {beyond};"
            " a USB key from b2ct usb image --from image installs these nodes",
            err=True,
        )


def _write(texts: Sequence[Rendered], folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise B2ctError(
            f"cannot create the folder {folder}: {error.strerror}", "choose another one with -o"
        ) from error
    for text in texts:
        write_atomically(folder / text.path, text.text, mode=_MODE)


def _roles(text: Rendered, site: Site) -> list[str]:
    """Return the roles of a text's node; none if it is for the whole site."""
    return [role.value for role in site.resolved[text.name].roles] if text.kind else []


def _row(text: Rendered, site: Site) -> dict[str, object]:
    return {
        "name": text.name,
        "roles": _roles(text, site),
        "kind": text.kind.value if text.kind else None,
        "release": text.release.id.value,
        "path": text.path,
        "sha256": text.sha256,
    }


def _report(texts: Sequence[Rendered], site: Site, folder: Path | None) -> None:
    width = max(len(text.path) for text in texts)
    roles = [", ".join(_roles(text, site)) or "all nodes" for text in texts]
    roles_width = max(10, *map(len, roles))
    for text, its in zip(texts, roles, strict=True):
        start = f"{text.path:<{width}}  {its:<{roles_width}}"
        click.echo(f"{start}  {text.release.title:<16}  {text.sha256[:16]}  valid")
    count = human_count(len(texts), "valid file")
    if folder is None:
        click.echo(f"{count}; write them with -o DIR")
    else:
        click.echo(f"{count} written to {folder}")


def _compare(texts: Sequence[Rendered], old: Path) -> None:
    """Print unified diffs; end with exit code 1 if there are any."""
    if old.is_file() and len(texts) != 1:
        raise B2ctError(
            f"{old} is one file, but {len(texts)} texts were rendered",
            "name the node that it belongs to, or the folder of the earlier output",
        )
    differs = False
    for text in texts:
        before = old if old.is_file() else old / text.path
        lines = list(_diff(before, text))
        differs = differs or bool(lines)
        click.echo("".join(lines), nl=False)
    if differs:
        click.get_current_context().exit(EXIT_DIFFERS)


def _diff(before: Path, text: Rendered) -> Iterator[str]:
    try:
        old = before.read_text(encoding="utf-8") if before.exists() else ""
    except (OSError, UnicodeDecodeError) as error:
        raise B2ctError(f"cannot read {before}: {error}", "name an earlier output") from error
    named = str(before) if before.exists() else "/dev/null"
    return difflib.unified_diff(
        old.splitlines(keepends=True), text.text.splitlines(keepends=True), named, text.path
    )


def _note_leftovers(texts: Sequence[Rendered], folder: Path) -> None:
    """Print a note about files of an earlier run that this one has not replaced."""
    written = {text.path for text in texts}
    leftovers = sorted(
        path.name
        for path in folder.iterdir()
        if path.suffix in _SUFFIXES and path.name not in written
    )
    if leftovers:
        listed = ", ".join(leftovers)
        click.echo(f"note: {folder} also has files of an earlier run: {listed}", err=True)
