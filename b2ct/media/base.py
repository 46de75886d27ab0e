"""Choose the base of an install medium, and download it if it is missing."""

from __future__ import annotations

from dataclasses import replace

from b2ct.downloads.catalogue import BaseKind, Entry, NetbootEntry, load_catalogue
from b2ct.downloads.download import Client
from b2ct.downloads.fetch import fetch_file
from b2ct.downloads.netboot import fetch_netboot
from b2ct.downloads.proof import Overrides
from b2ct.downloads.resolve import VerifiedBase, resolve_base
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from b2ct.media.plan import refuse_kept_volumes, require_release, select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import DEBIAN_RELEASES, RELEASES, Family, Site
from b2ct.render import choose_nodes
from b2ct.text.console import ProgressPrinter


def choose_base(site: Site, request: MediumRequest, *, kind: str) -> str:
    """Return the default for ``--base``: the base medium of the selected nodes' release.

    The base medium is the distribution's installer that a USB key or ISO is built from, and the
    store holds the downloaded ones. If the nodes have several releases, choose the one whose medium
    is in the store. If the store has none, use a single ISO that the admin has added as trusted
    without an id.

    :param kind: ``usb`` or ``iso``; an ISO has a base only for Enterprise Linux.

    :raises B2ctError: for unknown nodes, or if several media are possible.
    """
    store = Store()
    candidates = [
        release for release in RELEASES.values() if kind == "usb" or release.family is Family.EL
    ]
    node_releases = {node.release.id for node in choose_nodes(site, request.nodes or None)}
    requested = node_releases if request.release is None else node_releases & {request.release}
    stored_releases = [
        release
        for release in candidates
        if release.id in requested and store.by_id(release.base_id) is not None
    ]
    if len(stored_releases) == 1:
        return stored_releases[0].base_id
    selection = select_nodes(site, request, among=candidates)
    trusted_isos = [
        record for record in store.present() if record.id is None and record.kind is BaseKind.ISO
    ]
    if selection.release.family is Family.EL and len(trusted_isos) == 1:
        return trusted_isos[0].path
    return selection.release.base_id


def site_base(
    site: Site, request: MediumRequest, ref: str | None, *, kind: str, progress: ProgressPrinter
) -> VerifiedBase:
    """Return the verified base for a site's medium: ``ref`` (``--base``), or else the default."""
    ref = ref or choose_base(site, request, kind=kind)
    release = next((release for release in RELEASES.values() if release.base_id == ref), None)
    if release is not None and missing_entry(ref):
        # Find out before a long download that the base does not suit the nodes.
        selection = select_nodes(site, replace(request, release=request.release or release.id))
        require_release(selection, release.id, None)
        refuse_kept_volumes(selection, request)
    return obtain_base(ref, progress)


def missing_entry(ref: str) -> Entry | None:
    """Return the catalogue's entry ``ref`` if it is not downloaded; otherwise None."""
    return load_catalogue().find(ref) if Store().by_id(ref) is None else None


def obtain_base(ref: str, progress: ProgressPrinter) -> VerifiedBase:
    """Return the verified base for an ID or a path; download a missing one, and say so first."""
    entry = missing_entry(ref)
    if entry is None:
        return resolve_base(ref, progress)
    if entry.kind is BaseKind.CLOUD_IMAGE or ref in {release.id for release in DEBIAN_RELEASES}:
        raise B2ctError(
            f"b2ct builds no installer from {ref} ({entry.title})",
            "leave out --base, or name a boot ISO of Enterprise Linux",
        )
    store = Store()
    progress.announce(f"downloading and verifying {entry.title}, once, into {store.root}")
    try:
        if isinstance(entry, NetbootEntry):
            fetch_netboot(entry, store, progress=progress)
        else:
            fetch_file(entry, Overrides(), store, Client(), progress=progress)
    except B2ctError as error:
        other_ways = f"b2ct base fetch {ref} can use a mirror, and b2ct base add a local file"
        raise B2ctError(error.message, "; ".join(filter(None, (error.hint, other_ways)))) from error
    return resolve_base(ref, progress)
