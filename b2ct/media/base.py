"""Choose the base ISO for a site's install medium if the admin does not name one."""

from __future__ import annotations

from b2ct.downloads.catalogue import BaseKind
from b2ct.downloads.store import Store
from b2ct.media.plan import select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, Site
from b2ct.render import choose_nodes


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
