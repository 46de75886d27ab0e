"""Test the parts of a backup for a site with a custom DATASTORE_LOCATION."""

import subprocess
from types import SimpleNamespace

from b2ct.maintain.backups.stores import IMAGES, site_stores


def test_surviving_images_and_free_space_use_datastore_location(tmp_path):
    """``keep`` lists the images that a restore keeps; ``room`` is where it checks free space."""
    folder = tmp_path / "on the server"
    (folder / "1").mkdir(parents=True)
    (folder / "1/image").touch()
    running_site = SimpleNamespace(
        site=SimpleNamespace(opennebula=SimpleNamespace(settings={"DATASTORE_LOCATION": folder})),
        fleet=SimpleNamespace(groups={"control": ["control1"]}),
        targets={"control1": SimpleNamespace(variables={})},
        ordered_nodes=list,
    )
    (images,) = (part for part in site_stores(running_site) if part.name == IMAGES)
    output = subprocess.check_output(["sh", "-c", images.command(images.store.keep)], text=True)
    assert (output, images.store.room) == (f"{folder}/1/image\0", str(folder))
