"""`b2ct show`: show a site as text, SVG, HTML or JSON."""

from __future__ import annotations

import shutil
from pathlib import Path

import click

from b2ct.commands._options import json_option, output_option, site_argument, write_output
from b2ct.load import load_site
from b2ct.model import Site

FORMATS = ("text", "svg", "html", "json")


@click.command()
@site_argument
@click.option(
    "--format",
    "form",
    type=click.Choice(FORMATS),
    help="Output format. Default: from the output file's extension, otherwise text.",
)
@output_option
@json_option("The same as --format json.")
def command(site: Path, *, form: str | None, output: Path | None, as_json: bool) -> None:
    """Show a site's nodes, networks, disks, HA pair, SAN and fencing.

    The output is terminal text, SVG, HTML or JSON, with all defaults filled in. SVG has only the
    diagram of the networks. The output contains no secrets, because vault.yml is not read.

    \b
    Example:
      b2ct show torino
      b2ct show torino -o torino.html
    """
    if as_json and form not in {None, "json"}:
        raise click.UsageError(f"--json contradicts --format {form}: give only one of them")
    if as_json:
        form = "json"
    elif form is None:
        extension = output.suffix.lstrip(".").lower() if output else ""
        form = extension if extension in FORMATS else "text"
    write_output(output, _render(load_site(site), form))


def _render(site: Site, output_format: str) -> str:
    """Return the site's description as text, SVG, HTML or JSON."""
    from b2ct import show

    if output_format == "json":
        return show.json_text(site)
    picture = show.picture(site)
    if output_format == "svg":
        return show.svg(picture)
    if output_format == "html":
        return show.html(picture)
    return show.text(picture, shutil.get_terminal_size((100, 24)).columns)
