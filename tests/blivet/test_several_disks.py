"""blivet plans RAIDs and additional disks as site.yml says, on the smallest disks allowed."""

from __future__ import annotations

import copy

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Site, VolumePurpose
from b2ct.render import render_node
from b2ct.render.el.facts import FACTS
from b2ct.render.el.storage import needed_mib
from b2ct.render.parts import MIB, MIN_REST_MIB, disk_rows, size_mib
from tests.blivet.environment import ENVIRONMENTS
from tests.blivet.layouts import Disk, layout_from_kickstart
from tests.support.doubles.fake_server import FakeServer, script
from tests.support.installers.cases import example_values

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:.*mountpoint biosboot")]

VOLUMES = {
    "root": {"size": "20GiB", "mount": "/"},
    "tmp": {"size": "rest", "mount": "/tmp", "options": ["nodev", "nosuid"]},
    "images": {"size": "rest", "mount": "/var/lib/one", "disk": "data", "options": ["noatime"]},
    "home": {"size": "900GB", "mount": "/home", "disk": "data", "filesystem": "ext4"},
    "database": {"purpose": "drbd", "size": "2GB", "disk": "data"},
}
#: (disk count, RAID level) for the system, the same for the data, and whether the server has UEFI.
DISK_SETUPS = [
    ((2, 1), (1, "none"), True),
    ((2, 1), (2, 1), False),
    ((3, 1), (2, 0), True),
    ((1, "none"), (3, 5), True),
    ((1, "none"), (5, 6), False),
    ((2, 1), (4, 10), False),
]


def run_pre_script(folder, major, disk_setup):
    """Run %pre on a fake server with the smallest disks that it accepts.

    ``disk_setup`` has the (disk count, RAID level) of the system and of the data volume group, and
    whether the server has UEFI. Return the node, the disk names of each volume group, and the
    layout for blivet.
    """
    *raid_specs, efi = disk_setup
    names = iter(f"sd{letter}" for letter in "hgfedcba")
    disks = [sorted(next(names) for _ in range(count)) for count, _ in raid_specs]
    system_disk, data_disk = (
        {"serial": group_disks[0]}
        if level == "none"
        else {"raid": level, "members": [{"serial": name} for name in group_disks]}
        for group_disks, (_, level) in zip(disks, raid_specs, strict=True)
    )
    site_data = copy.deepcopy(example_values())
    site_data["install"]["release"] = f"almalinux-{major}"
    site_data["nodes"]["control1"].pop("disk", None)
    site_data["hardware"]["control"] |= {
        "disk": system_disk,
        "disks": {"data": data_disk},
        "volumes": VOLUMES,
    }
    site = Site.model_validate(site_data)
    node = site.resolved["control1"]
    rows = disk_rows(node, needed_mib(FACTS[major], node.groups[0].volumes))
    server = FakeServer(folder)
    try:
        if efi:
            (folder / "sys/firmware/efi").mkdir(parents=True)
        server.nic("eno1", "52:54:00:20:00:11")
        server.nic("eno2", "52:54:00:20:00:12")
        for row in rows:
            _, _, _, mib, *_, name = row.split(",")
            server.disk(name, int(mib) / 1024, serial=name)
        server.start(script(render_node(site, node, Secrets("site")), "%pre"), "dash")
        assert server.finish() == 0, server.log()
    finally:
        server.close()
    disk_files = [Disk(folder / "dev" / name) for group_disks in disks for name in group_disks]
    return (
        node,
        disks,
        layout_from_kickstart(server.written("storage.ks"), major, efi=efi, disks=disk_files),
    )


@pytest.mark.parametrize("major", [9, 10], ids=["blivet-3.6", "blivet-3.13"])
def test_blivet_plans_raids_and_extra_disks_as_in_site_yml(tmp_path, major):
    """Each setup is bootable, has its RAID levels and volumes, and reinstalls identically.

    ``plan["again"]`` is the plan for a reinstallation, which must equal the rest of ``plan``.
    """
    cases = [
        run_pre_script(tmp_path / str(index), major, disk_setup)
        for index, disk_setup in enumerate(DISK_SETUPS)
    ]
    plans = ENVIRONMENTS[major].plan([storage_layout for _, _, storage_layout in cases])
    for (node, disks, storage_layout), plan in zip(cases, plans, strict=True):
        assert "refusal" not in plan, (disks, plan)
        assert plan["again"] | {"again": plan["again"]} == plan
        assert plan["label"] == "gpt"
        assert_system_disks_bootable(plan, disks[0], efi=storage_layout["efi"])
        for group, group_disks in zip(node.groups, disks, strict=True):
            levels = [
                array["level"] for array in plan["arrays"] if array["name"] == f"pv_{group.name}"
            ]
            assert levels == ([] if group.raid is None else [f"raid{group.raid}"])
            assert_volumes_fit(plan, group, group_disks)


def assert_system_disks_bootable(plan, disks, *, efi):
    """Assert that each system disk holds /boot and a boot loader partition."""
    devices = plan["partitions"] + plan["arrays"]
    (boot,) = (device for device in devices if device["mount"] == "/boot")
    boot_loader_devices = [
        device for device in devices if device["file_system"] == ("efi" if efi else "biosboot")
    ]
    assert (
        boot["disks"]
        == sorted(disk for device in boot_loader_devices for disk in device["disks"])
        == disks
    )
    if len(disks) > 1:
        assert boot["level"] == "raid1"
        # RAID metadata 1.0 is at the end, so the firmware sees a plain FAT on each member.
        assert not efi or (boot_loader_devices[0]["level"], boot_loader_devices[0]["metadata"]) == (
            "raid1",
            "1.0",
        )


def assert_volumes_fit(plan, group, disks):
    """Assert that a volume group's volumes are planned as site.yml declares, on ``disks``.

    DRBD volumes are created later by %post, so the plan must leave space for them, but little more.
    """
    planned = {volume_plan["name"]: volume_plan for volume_plan in plan["volumes"]}
    free_bytes = plan["groups"][group.name]
    for name, volume in group.volumes.items():
        min_bytes = (size_mib(volume) or MIN_REST_MIB) * MIB
        if volume.purpose is VolumePurpose.DRBD:
            free_bytes -= min_bytes
            continue
        actual = planned[name]
        free_bytes -= actual["bytes"]
        assert actual["bytes"] >= min_bytes and (actual["disks"], actual["mount"]) == (
            disks,
            volume.mount,
        )
        assert (actual["options"] or "") == ",".join(volume.options)
    assert 0 <= free_bytes < 128 * MIB, "%post needs room for DRBD, and one volume takes the rest"
