"""The ISOs of one run of `b2ct install`: one for each release, for the chosen nodes only."""

from __future__ import annotations

import contextlib
import secrets
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from b2ct.downloads.resolve import resolve_base
from b2ct.media.base import choose_base
from b2ct.media.image_key import choose_images, fetch_signing_keys
from b2ct.media.make import FinishedMedium, make_iso, make_iso_from_image
from b2ct.media.plan import refuse_kept_volumes, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import Family, ReleaseId, ResolvedNode, Site
from b2ct.render import Hashes
from b2ct.text.console import ProgressPrinter, say


@dataclass(frozen=True)
class Iso:
    """An open, already deleted ISO file, and the SHA256 of its kickstart or preseed."""

    file: BinaryIO
    kickstart: str


def _requests_by_release(nodes: Sequence[ResolvedNode]) -> dict[ReleaseId, MediumRequest]:
    """Return one ISO request for each release that the nodes use.

    A random run ID makes the kickstarts unique to this run, so they identify the systems that they
    installed, and install each only once.
    """
    run_id = secrets.token_hex(16)
    requests = {}
    for release in dict.fromkeys(node.release.id for node in nodes):
        names = tuple(node.name for node in nodes if node.release.id is release)
        requests[release] = MediumRequest(names, everything=False, release=release, run=run_id)
    return requests


def check_isos(site: Site, nodes: Sequence[ResolvedNode]) -> None:
    """Raise those errors of :func:`build_isos` that can be detected without a build."""
    for request in _requests_by_release(nodes).values():
        selection = select_nodes(site, request)
        if selection.release.family is Family.EL:
            refuse_kept_volumes(selection, request)
            resolve_base(choose_base(site, request, kind="iso"))


@contextlib.contextmanager
def build_isos(
    site: Site, hashes: Hashes, nodes: Sequence[ResolvedNode], *, as_json: bool
) -> Iterator[dict[ReleaseId, Iso]]:
    """Build one ISO for each release, show the progress, and yield the ISOs.

    The files are open but already deleted, so even a killed run leaves no finished ISO behind.
    """
    with contextlib.ExitStack() as open_files:
        isos = {}
        for release, request in _requests_by_release(nodes).items():
            with tempfile.TemporaryDirectory(prefix="b2ct-install-") as folder:
                medium = _build_iso(
                    site, hashes, request, Path(folder, "install.iso"), as_json=as_json
                )
                (kickstart,) = medium.manifest.kickstarts.values()
                isos[release] = Iso(open_files.enter_context(medium.out.open("rb")), kickstart)
        yield isos


def _build_iso(
    site: Site, hashes: Hashes, request: MediumRequest, out: Path, *, as_json: bool
) -> FinishedMedium:
    """Build an unattended installer ISO for one release, and show the progress."""
    # Nobody is at the console, so a prompt would only wait and then take its default.
    unattended_site = site.with_sections(install=site.install.model_copy(update={"ask": ()}))
    with ProgressPrinter(as_json=as_json) as progress:
        if select_nodes(site, request).release.family is Family.EL:
            base = resolve_base(choose_base(site, request, kind="iso"), progress)
            # The media check would read the whole ISO through the BMC a second time.
            return make_iso(
                unattended_site, hashes, request, base, out, media_check=False, progress=progress
            )
        with ProgressPrinter(as_json=as_json, unit="%") as image_progress:
            images = choose_images(site, request, image_progress)
        keys, missing_key_notes = fetch_signing_keys(site, images)
        for note in missing_key_notes:
            say(f"note: {note}")
        return make_iso_from_image(
            unattended_site, hashes, request, images, out, keys=keys, progress=progress
        )
