"""Tests of kickstart storage commands for sizes that are not whole LVM extents."""

from __future__ import annotations

from b2ct.model import Volume, VolumeGroup
from b2ct.render.el.facts import FACTS
from b2ct.render.el.storage import BootLoader, needed_mib, storage_lines


def test_space_reserved_for_drbd_volumes_is_rounded_up_to_extents():
    """lvcreate rounds up each volume: 1 GB is 954 MiB and takes 956 MiB."""
    drbd_volumes = {f"drbd{index}": Volume(purpose="drbd", size="1GB") for index in range(5)}
    volumes = {"root": Volume(size="20GiB", mount="/"), **drbd_volumes}
    text = "\n".join(
        storage_lines(FACTS[9], [VolumeGroup(None, None, volumes)], BootLoader("", None))
    )
    assert f"--reserved-space={5 * 956}\n" in text
    mib_without_drbd = needed_mib(FACTS[9], {"root": volumes["root"]})
    assert needed_mib(FACTS[9], volumes) - mib_without_drbd == 5 * 956
