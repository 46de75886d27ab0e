"""`b2ct kickstart`: render and validate a site's kickstart and preseed files."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from b2ct.commands._options import (
    json_option,
    nodes_argument,
    print_json,
    site_argument,
    vault_options,
)
from b2ct.commands._output_path import OutputPath
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_install_secrets, load_site_to_install
from b2ct.model import ResolvedNode, Site
from b2ct.render import Rendered, choose_nodes, render_all, render_site
from b2ct.render.debian.storage import unsupported_by_preseed
from b2ct.text.console import ProgressPrinter, human_count, say
from iso_builder.atomic import write_atomically

EXIT_DIFFERS = 1
#: Every rendered file contains password hashes.
_FILE_MODE = 0o600
_SUFFIXES = (".ks", ".preseed")


@click.command()
@site_argument
@nodes_argument()
@click.option(
    "-o",
    "--output",
    type=OutputPath(file_okay=False),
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
    loaded = load_site_to_install(site)
    secrets = load_install_secrets(site, loaded, vault)
    selected_nodes = choose_nodes(loaded, nodes or None)
    if not static:
        _note_image_only_features(selected_nodes)
    if static:
        # Imported here, because Debian's preseed files do not need pykickstart.
        from b2ct.render.el.static import render_static

        rendered_files = render_static(loaded, secrets, selected_nodes, firmware)
    elif whole_site:
        narrowed = loaded.narrowed({node.name for node in selected_nodes})
        rendered_files = [render_site(narrowed, release, secrets) for release in narrowed.releases]
    else:
        with ProgressPrinter(as_json=as_json, unit="nodes") as progress:
            rendered_files = render_all(
                loaded, secrets, [node.name for node in selected_nodes], jobs, progress
            )
    if output is not None:
        _write_files(rendered_files, output)
    if old is not None:
        _print_diffs(rendered_files, old)
    elif as_json:
        print_json([_file_as_json(rendered, loaded) for rendered in rendered_files])
    elif output is None and len(rendered_files) == 1:
        click.echo(rendered_files[0].text, nl=False)
    else:
        _print_summary(rendered_files, loaded, output)
    if output is not None and not nodes:
        _note_stale_files(rendered_files, output)


def _note_image_only_features(nodes: Sequence[ResolvedNode]) -> None:
    """Print a note about nodes whose disk settings only a system image install supports."""
    if nodes_with_kept_volumes := [node.name for node in nodes if node.kept_by_image]:
        say(
            f"note: {', '.join(nodes_with_kept_volumes)}: these files also erase the volumes with"
            " keep: true; a USB key from b2ct usb image --from image keeps them"
        )
    if unsupported_storage := unsupported_by_preseed(nodes):
        say(
            f"note: with these preseeds Debian's installer stops, because of {unsupported_storage};"
            " a USB key from b2ct usb image --from image installs these nodes"
        )


def _write_files(rendered_files: Sequence[Rendered], folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise B2ctError(
            f"cannot create the folder {folder}: {error.strerror}", "choose another one with -o"
        ) from error
    for rendered in rendered_files:
        write_atomically(folder / rendered.path, rendered.text, mode=_FILE_MODE)


def _node_roles(rendered: Rendered, site: Site) -> list[str]:
    """Return the roles of the node that a kickstart or preseed file installs.

    A file for the whole site has no ``kind`` (installer profile), and gives an empty list.
    """
    return [role.value for role in site.resolved[rendered.name].roles] if rendered.kind else []


def _file_as_json(rendered: Rendered, site: Site) -> dict[str, object]:
    return {
        "name": rendered.name,
        "roles": _node_roles(rendered, site),
        "kind": rendered.kind.value if rendered.kind else None,
        "release": rendered.release.id.value,
        "path": rendered.path,
        "sha256": rendered.sha256,
    }


def _print_summary(rendered_files: Sequence[Rendered], site: Site, folder: Path | None) -> None:
    """Print a line for each rendered file, then their count and where they were written."""
    path_width = max(len(rendered.path) for rendered in rendered_files)
    roles = [", ".join(_node_roles(rendered, site)) or "all nodes" for rendered in rendered_files]
    roles_width = max(10, *map(len, roles))
    for rendered, file_roles in zip(rendered_files, roles, strict=True):
        first_columns = f"{rendered.path:<{path_width}}  {file_roles:<{roles_width}}"
        click.echo(f"{first_columns}  {rendered.release.title:<16}  {rendered.sha256[:16]}  valid")
    count = human_count(len(rendered_files), "valid file")
    if folder is None:
        click.echo(f"{count}; write them with -o DIR")
    else:
        click.echo(f"{count} written to {folder}")


def _print_diffs(rendered_files: Sequence[Rendered], old: Path) -> None:
    """Print unified diffs against the earlier output ``old``; exit with 1 if there are any."""
    if old.is_file() and len(rendered_files) != 1:
        raise B2ctError(
            f"{old} is one file, but {len(rendered_files)} texts were rendered",
            "name the node that it belongs to, or the folder of the earlier output",
        )
    differs = False
    for rendered in rendered_files:
        old_file = old if old.is_file() else old / rendered.path
        diff_lines = list(_diff_lines(old_file, rendered))
        differs = differs or bool(diff_lines)
        click.echo("".join(diff_lines), nl=False)
    if differs:
        click.get_current_context().exit(EXIT_DIFFERS)


def _diff_lines(old_file: Path, rendered: Rendered) -> Iterator[str]:
    """Return the unified diff from ``old_file``, which may be missing, to the rendered file."""
    try:
        old_text = old_file.read_text(encoding="utf-8") if old_file.exists() else ""
    except (OSError, UnicodeDecodeError) as error:
        raise B2ctError(f"cannot read {old_file}: {error}", "name an earlier output") from error
    old_label = str(old_file) if old_file.exists() else "/dev/null"
    return difflib.unified_diff(
        old_text.splitlines(keepends=True),
        rendered.text.splitlines(keepends=True),
        old_label,
        rendered.path,
    )


def _note_stale_files(rendered_files: Sequence[Rendered], folder: Path) -> None:
    """Warn about kickstart and preseed files in ``folder`` that this run did not write."""
    written = {rendered.path for rendered in rendered_files}
    stale_files = sorted(
        path.name
        for path in folder.iterdir()
        if path.suffix in _SUFFIXES and path.name not in written
    )
    if stale_files:
        file_names = ", ".join(stale_files)
        say(f"note: {folder} also has files of an earlier run: {file_names}")
