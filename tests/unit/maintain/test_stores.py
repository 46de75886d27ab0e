"""The parts of a backup, for a site that has its datastores in another folder."""

import subprocess
from types import SimpleNamespace

from b2ct.maintain.backups.stores import IMAGES, site_stores


def test_survivors_and_room_are_looked_for_where_the_site_has_its_datastores(tmp_path):
    folder = tmp_path / "on the server"
    (folder / "1").mkdir(parents=True)
    (folder / "1/image").touch()
    running = SimpleNamespace(
        site=SimpleNamespace(opennebula=SimpleNamespace(settings={"DATASTORE_LOCATION": folder})),
        fleet=SimpleNamespace(groups={"control": ["control1"]}),
        targets={"control1": SimpleNamespace(variables={})},
        ordered_nodes=list,
    )
    (images,) = (one for one in site_stores(running) if one.name == IMAGES)
    found = subprocess.check_output(["sh", "-c", images.command(images.store.keep)], text=True)
    assert (found, images.store.room) == (f"{folder}/1/image\0", str(folder))
