"""The ISOs of one run of `b2ct install`: one for each release, for the chosen nodes only."""

from __future__ import annotations

import contextlib
import secrets
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from b2ct.media.base import choose_base
from b2ct.media.image_key import choose_images, fetch_keys
from b2ct.media.make import FinishedMedium, make_iso, make_iso_from_image
from b2ct.media.plan import refuse_kept_volumes, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import Family, ReleaseId, ResolvedNode, Site
from b2ct.render import Hashes
from b2ct.text.console import ProgressPrinter, say
from b2ct.vendor.resolve import resolve_base


@dataclass(frozen=True)
class Iso:
    """An open ISO that has no name any more, and the SHA256 of its kickstart or preseed."""

    file: BinaryIO
    kickstart: str


def _requests(nodes: Sequence[ResolvedNode]) -> dict[ReleaseId, MediumRequest]:
    """Each run has its own kickstarts: they identify its systems, and install them only once."""
    run_id = secrets.token_hex(16)
    requests = {}
    for release in dict.fromkeys(node.release.id for node in nodes):
        names = tuple(node.name for node in nodes if node.release.id is release)
        requests[release] = MediumRequest(names, everything=False, release=release, run=run_id)
    return requests


def check_isos(site: Site, nodes: Sequence[ResolvedNode]) -> None:
    """Raise the errors of :func:`made_isos` that show without building anything."""
    for request in _requests(nodes).values():
        selection = select_nodes(site, request)
        if selection.release.family is Family.EL:
            refuse_kept_volumes(selection, request)
            resolve_base(choose_base(site, request, kind="iso"))


@contextlib.contextmanager
def made_isos(
    site: Site, hashes: Hashes, nodes: Sequence[ResolvedNode], *, as_json: bool
) -> Iterator[dict[ReleaseId, Iso]]:
    """Build the ISOs, and show the progress. Not even a killed run leaves a finished one behind."""
    with contextlib.ExitStack() as files:
        isos = {}
        for release, request in _requests(nodes).items():
            with tempfile.TemporaryDirectory(prefix="b2ct-install-") as folder:
                made = _make(site, hashes, request, Path(folder, "install.iso"), as_json=as_json)
                (kickstart,) = made.manifest.kickstarts.values()
                isos[release] = Iso(files.enter_context(made.out.open("rb")), kickstart)
        yield isos


def _make(
    site: Site, hashes: Hashes, request: MediumRequest, out: Path, *, as_json: bool
) -> FinishedMedium:
    # Nobody is at the console, where a question would take its default after a while.
    quiet = site.with_sections(install=site.install.model_copy(update={"ask": ()}))
    with ProgressPrinter(as_json=as_json) as progress:
        if select_nodes(site, request).release.family is Family.EL:
            base = resolve_base(choose_base(site, request, kind="iso"), progress)
            # The media check would read all of it through the board once more.
            return make_iso(quiet, hashes, request, base, out, media_check=False, progress=progress)
        with ProgressPrinter(as_json=as_json, unit="%") as building:
            images = choose_images(site, request, building)
        keys, missing = fetch_keys(site, images)
        for reason in missing:
            say(f"note: {reason}")
        return make_iso_from_image(
            quiet, hashes, request, images, out, keys=keys, progress=progress
        )
