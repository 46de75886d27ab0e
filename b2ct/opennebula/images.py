"""Download the cloud images that a deployment is going to import into OpenNebula."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable
from typing import Final

from b2ct.errors import B2ctError
from b2ct.image.local import local_files
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.model.opennebula.cloud import is_published
from b2ct.node.packing import script
from b2ct.opennebula.frontend import open_cloud
from b2ct.remote.fleet import Login
from b2ct.vendor.catalogue import load_catalogue
from b2ct.vendor.store import Store
from iso_builder.progress import Progress

#: Prints the names of the site's images.
NAMES: Final = script("oned_images")


def missing_images(site: Site, in_cloud: Callable[[], set[str]]) -> tuple[str, ...]:
    """Return the cloud images that a deployment needs, and that are not on this machine.

    :param in_cloud: returns the names of the images that OpenNebula has; it needs no file for them.
    """
    here = local_files(site)
    absent = {
        name: image.cloud_image
        for name, image in site.opennebula.images.items()
        if image.cloud_image is not None and image.cloud_image not in here
    }
    if not absent:
        return ()
    present = in_cloud()
    return tuple(sorted({ident for name, ident in absent.items() if name not in present}))


def images_in_cloud(loaded: LoadedSite, vault: VaultOptions, login: Login) -> set[str]:
    """Return the names of the site's images in OpenNebula; none if it does not answer."""
    owners = {name: one.owner or "" for name, one in loaded.site.opennebula.images.items()}
    try:
        with open_cloud(loaded, vault, login) as (hosts, front):
            words = ["python3", "-c", NAMES, front.endpoint, front.auth_file, front.ca_file]
            done = hosts.run(front.name, shlex.join([*words, json.dumps(owners)]))
    except B2ctError:
        return set()
    return set() if done.code else set(json.loads(done.text))


def fetch_image(site: Site, ident: str, progress: Progress) -> None:
    """Download a cloud image, from its vendor or from who has published it for the site.

    :raises B2ctError: it cannot be downloaded or verified.
    """
    if is_published(ident):
        from b2ct.image.sharing.import_disks import import_disks

        import_disks(site, [ident], progress=progress)
        return
    # Imported here, because most deployments download nothing.
    from b2ct.vendor.download import Client
    from b2ct.vendor.fetch import fetch_file
    from b2ct.vendor.proof import Overrides

    try:
        entry = load_catalogue().get_file(ident)
        fetch_file(entry, Overrides(), Store(), Client(), progress=progress)
    except B2ctError as error:
        raise B2ctError(
            f"OpenNebula needs this cloud image: {error.message}",
            f"add the file: b2ct base add FILE --id {ident};"
            " other stages can run without it, with --stage",
        ) from error
