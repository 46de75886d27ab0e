"""The files on this workstation that a deployment copies to the nodes.

The inventory plugin asks for them each time that Ansible starts, and few sites need more than the
vendors' images: the modules for the others, which load those of the network, are imported on use.
"""

from __future__ import annotations

from b2ct.errors import B2ctError
from b2ct.inventory import ROCCI_SYSTEM, LocalFile
from b2ct.model import Site
from b2ct.model.opennebula.cloud import WORKER_IMAGE, is_published
from b2ct.vendor.store import stored_image


def local_files(site: Site) -> dict[str, LocalFile]:
    """Return those of a site's files that are here, by ``cloud_image`` or role."""
    named = {image.cloud_image for image in site.opennebula.images.values()}
    files = {ident: _cloud_image(site, ident) for ident in sorted(filter(None, named))}
    if site.rocci.enabled:
        from b2ct.image.rocci import rocci_system

        if system := rocci_system():
            # The file is named rocci-SHA256.tar.gz.
            sha256 = system.name.partition(".")[0].rpartition("-")[2]
            files[ROCCI_SYSTEM] = LocalFile(file=str(system), sha256=sha256)
    return {name: file for name, file in files.items() if file}


def _cloud_image(site: Site, ident: str) -> LocalFile | None:
    if ident == WORKER_IMAGE:
        from b2ct.image.workers.debian import worker_image

        try:
            worker = worker_image(site)
        except B2ctError:
            return None
        return LocalFile(file=str(worker.system), sha256=worker.sha256)
    if is_published(ident):
        from b2ct.image.revocations import published_image

        image = published_image(ident)
        return LocalFile(file=str(image.system), sha256=image.sha256) if image else None
    record = stored_image(ident)
    return LocalFile(file=record.path, sha256=record.sha256) if record else None
