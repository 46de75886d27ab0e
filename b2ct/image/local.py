"""The files on this workstation that a deployment copies to the nodes.

The inventory plugin asks for them each time Ansible starts. Few sites need more than the
distributions' cloud images, so the modules for other images, which load the networking modules, are
imported on use.
"""

from __future__ import annotations

from b2ct.downloads.store import stored_image
from b2ct.errors import B2ctError
from b2ct.inventory import ROCCI_SYSTEM, LocalFile
from b2ct.model import Site
from b2ct.model.opennebula.cloud import WORKER_IMAGE, is_published


def local_files(site: Site) -> dict[str, LocalFile]:
    """Return the files for a deployment that are already stored on this workstation.

    VM images are keyed by their ``cloud_image`` value, and the rOCCI archive by ``ROCCI_SYSTEM``.
    Files that were not yet downloaded or built are left out.
    """
    image_ids = {image.cloud_image for image in site.opennebula.images.values()}
    files = {
        image_id: _local_cloud_image(site, image_id) for image_id in sorted(filter(None, image_ids))
    }
    if site.rocci.enabled:
        from b2ct.image.rocci import rocci_system

        if rocci_archive := rocci_system():
            # The file is named rocci-SHA256.tar.gz.
            sha256 = rocci_archive.name.partition(".")[0].rpartition("-")[2]
            files[ROCCI_SYSTEM] = LocalFile(file=str(rocci_archive), sha256=sha256)
    return {name: file for name, file in files.items() if file}


def _local_cloud_image(site: Site, image_id: str) -> LocalFile | None:
    """Return the stored file of a worker, published or downloaded image; None if missing."""
    if image_id == WORKER_IMAGE:
        from b2ct.image.workers.debian import worker_image

        try:
            worker = worker_image(site)
        except B2ctError:
            return None
        return LocalFile(file=str(worker.system), sha256=worker.sha256)
    if is_published(image_id):
        from b2ct.image.revocations import published_image

        image = published_image(image_id)
        return LocalFile(file=str(image.system), sha256=image.sha256) if image else None
    record = stored_image(image_id)
    return LocalFile(file=record.path, sha256=record.sha256) if record else None
