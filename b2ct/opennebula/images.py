"""Download the cloud images that a deployment is going to import into OpenNebula."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from b2ct.downloads.catalogue import load_catalogue
from b2ct.downloads.store import Store
from b2ct.errors import B2ctError
from b2ct.image.local import local_files
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.model.opennebula.cloud import is_published
from b2ct.opennebula.frontend import open_cloud
from b2ct.remote.fleet import Login
from b2ct.shared.node.packing import script
from iso_builder.progress import Progress

#: Prints the names of the site's images.
IMAGE_NAMES_SCRIPT: Final = script("oned_images")


def missing_images(site: Site, in_cloud: Callable[[], set[str]]) -> tuple[str, ...]:
    """Return the cloud images that a deployment needs and that the workstation lacks.

    :param in_cloud: returns the names of the images already in OpenNebula, which need no file.
    """
    local_images = local_files(site)
    not_downloaded = {
        name: image.cloud_image
        for name, image in site.opennebula.images.items()
        if image.cloud_image is not None and image.cloud_image not in local_images
    }
    if not not_downloaded:
        return ()
    not_imported = not_downloaded.keys() - in_cloud()
    return tuple(sorted({not_downloaded[name] for name in not_imported}))


def images_in_cloud(loaded: LoadedSite, vault: VaultOptions, login: Login) -> set[str]:
    """Return the names of the site's images in OpenNebula, or none if it cannot be queried."""
    owners = {name: image.owner or "" for name, image in loaded.site.opennebula.images.items()}
    try:
        with open_cloud(loaded, vault, login) as (hosts, frontend):
            command = frontend.command(IMAGE_NAMES_SCRIPT, json.dumps(owners))
            result = hosts.run(frontend.name, command)
    except B2ctError:
        return set()
    return set() if result.code else set(json.loads(result.text))


def fetch_image(site: Site, ident: str, progress: Progress) -> None:
    """Download a cloud image, from its distribution or from the publisher of a shared image.

    :param ident: the image's ``cloud_image`` value in site.yml.

    :raises B2ctError: it cannot be downloaded or verified.
    """
    if is_published(ident):
        from b2ct.image.sharing.import_disks import import_disks

        import_disks(site, [ident], progress=progress)
        return
    # Imported here, because most deployments download nothing.
    from b2ct.downloads.download import Client
    from b2ct.downloads.fetch import fetch_file
    from b2ct.downloads.proof import Overrides

    try:
        entry = load_catalogue().get_file(ident)
        fetch_file(entry, Overrides(), Store(), Client(), progress=progress)
    except B2ctError as error:
        raise B2ctError(
            f"OpenNebula needs this cloud image: {error.message}",
            f"add the file: b2ct base add FILE --id {ident};"
            " other stages can run without it, with --stage",
        ) from error
