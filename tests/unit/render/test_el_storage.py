"""The storage commands of a kickstart: sizes that are no whole extents of LVM."""

from __future__ import annotations

from b2ct.model import Volume, VolumeGroup
from b2ct.render.el.facts import FACTS
from b2ct.render.el.storage import BootLoader, needed_mib, storage_lines


def test_room_for_drbd_volumes_is_kept_in_whole_extents():
    """lvcreate rounds each of them up: 954 MiB take 956."""
    drbd = {f"drbd{number}": Volume(purpose="drbd", size="1GB") for number in range(5)}
    volumes = {"root": Volume(size="20GiB", mount="/"), **drbd}
    text = "\n".join(
        storage_lines(FACTS[9], [VolumeGroup(None, None, volumes)], BootLoader("", None))
    )
    assert f"--reserved-space={5 * 956}\n" in text
    without = needed_mib(FACTS[9], {"root": volumes["root"]})
    assert needed_mib(FACTS[9], volumes) - without == 5 * 956
