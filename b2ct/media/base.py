"""Choose the base medium for a site if the admin does not name one."""

from __future__ import annotations

from b2ct.media.plan import select_nodes
from b2ct.media.request import MediumRequest
from b2ct.model import RELEASES, Family, Site
from b2ct.render import choose_nodes
from b2ct.vendor.catalogue import BaseKind
from b2ct.vendor.store import Store


def choose_base(site: Site, request: MediumRequest, *, kind: str) -> str:
    """Return the default of the option ``--base``: the medium of the chosen nodes' release.

    If they have several releases, it is the one whose medium is in the store. If there is none, a
    single ISO that the admin vouched for without an id is used.

    :param kind: ``usb`` or ``iso``: only an ISO for Enterprise Linux has a base.
    :raises B2ctError: for unknown nodes, or if several media are possible.
    """
    store = Store()
    among = [r for r in RELEASES.values() if kind == "usb" or r.family is Family.EL]
    used = {node.release.id for node in choose_nodes(site, request.nodes or None)}
    asked = used if request.release is None else used & {request.release}
    here = [r for r in among if r.id in asked and store.by_id(r.base_id) is not None]
    if len(here) == 1:
        return here[0].base_id
    selection = select_nodes(site, request, among=among)
    vouched = [r for r in store.present() if r.id is None and r.kind is BaseKind.ISO]
    if selection.release.family is Family.EL and len(vouched) == 1:
        return vouched[0].path
    return selection.release.base_id
