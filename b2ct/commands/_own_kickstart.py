"""``--kickstart`` of the media commands: its options, and the report on its medium."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from b2ct.commands._media import print_manifest, refuse_foreign_file
from b2ct.commands._options import Command
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.media.request import KickstartRequest, MediumRequest
from b2ct.text.console import ProgressPrinter, say

_SUFFIXES = {"iso": ".iso", "usb": ".img"}


def kickstart_options(command: Command) -> Command:
    """Add ``--kickstart`` and ``--unattended``; the function gets both by these names."""
    command = click.option(
        "--unattended",
        is_flag=True,
        help="With --kickstart: start it after 10 seconds, on any server that boots the medium."
        " It must end with poweroff.",
    )(command)
    return click.option(
        "--kickstart",
        type=click.Path(path_type=Path),
        metavar="FILE",
        help="Validate your own kickstart, and use it unchanged. SITE is then not needed.",
    )(command)


def require_site(site: Path | None, *, unattended: bool) -> Path:
    """Return SITE, which a command needs without ``--kickstart``."""
    if site is None:
        raise click.UsageError("Missing argument 'SITE', or the option --kickstart FILE.")
    if unattended:
        raise B2ctError("--unattended needs --kickstart", "a site's media start by themselves")
    return site


def build_kickstart_medium(
    request: KickstartRequest,
    site: Path | None,
    nodes: MediumRequest,
    output: Path | None,
    *,
    as_json: bool = False,
) -> Path:
    """Build and describe a medium with the admin's kickstart, and return its path.

    A site and its ``nodes`` only choose the base.
    """
    from b2ct.media.base import choose_base
    from b2ct.media.own_kickstart import UNATTENDED_TIMEOUT_S, make_kickstart_medium

    if site is not None and site.suffix == ".iso":
        raise B2ctError(f"{site} is not a site", f"write --base {site}")
    if site is not None:
        model = load_site(site)
        request = replace(request, base=request.base or choose_base(model, nodes, kind="iso"))
    if output is None:
        output = Path(request.file.stem + _SUFFIXES[request.kind])
        refuse_foreign_file(output, "")
    with ProgressPrinter(as_json=as_json) as progress:
        medium = make_kickstart_medium(request, output, progress)
    start = (
        f"starts it after {UNATTENDED_TIMEOUT_S} seconds on ANY server that boots it, each time:"
        " remove it before you switch the server on again"
        if request.is_unattended
        else "waits in its boot menu until you press Enter (--unattended starts by itself)"
    )
    details = [f"has {request.file}, unchanged", start, *medium.kickstart.erases]
    print_manifest(output, medium.manifest, details, as_json=as_json)
    for note in medium.kickstart.notes:
        say(str(note))
    if site is not None:
        say(f"note: {site} only chose the base; none of its settings is on the medium")
    return output
