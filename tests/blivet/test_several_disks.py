"""blivet plans mirrors and further disks as site.yml says, on the smallest disks possible."""

from __future__ import annotations

import copy

import pytest

from b2ct.model import Site, VolumePurpose
from b2ct.render import NoHashes, render_node
from b2ct.render.el.facts import FACTS
from b2ct.render.el.storage import needed_mib
from b2ct.render.parts import MIB, MIN_REST_MIB, disk_rows, size_mib
from tests.blivet.environment import ENVIRONMENTS
from tests.blivet.layouts import Disk, layout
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
#: The number of disks and the RAID level, of the system and of the data; and whether it has UEFI.
SHAPES = [
    ((2, 1), (1, "none"), True),
    ((2, 1), (2, 1), False),
    ((3, 1), (2, 0), True),
    ((1, "none"), (3, 5), True),
    ((1, "none"), (5, 6), False),
    ((2, 1), (4, 10), False),
]


def prepared(folder, major, shape):
    """Run %pre; return the node, the disks of each group, and the layout."""
    *kinds, efi = shape
    names = iter(f"sd{letter}" for letter in "hgfedcba")
    disks = [sorted(next(names) for _ in range(number)) for number, _ in kinds]
    system, data = (
        {"serial": its[0]}
        if level == "none"
        else {"raid": level, "members": [{"serial": name} for name in its]}
        for its, (_, level) in zip(disks, kinds, strict=True)
    )
    raw = copy.deepcopy(example_values())
    raw["install"]["release"] = f"almalinux-{major}"
    raw["nodes"]["control1"].pop("disk", None)
    raw["hardware"]["control"] |= {"disk": system, "disks": {"data": data}, "volumes": VOLUMES}
    site = Site.model_validate(raw)
    node = site.resolved["control1"]
    rows = disk_rows(node, needed_mib(FACTS[major], node.groups[0].volumes))
    machine = FakeServer(folder)
    try:
        if efi:
            (folder / "sys/firmware/efi").mkdir(parents=True)
        machine.nic("eno1", "52:54:00:20:00:11")
        machine.nic("eno2", "52:54:00:20:00:12")
        for row in rows:
            _, _, _, mib, *_, name = row.split(",")
            machine.disk(name, int(mib) / 1024, serial=name)
        machine.start(script(render_node(site, node, NoHashes()), "%pre"), "dash")
        assert machine.finish() == 0, machine.log()
    finally:
        machine.close()
    files = [Disk(folder / "dev" / name) for its in disks for name in its]
    return node, disks, layout(machine.written("storage.ks"), major, efi=efi, disks=files)


@pytest.mark.parametrize("major", [9, 10], ids=["blivet-3.6", "blivet-3.13"])
def test_several_disks_are_laid_out_as_site_yml_says(tmp_path, major):
    cases = [prepared(tmp_path / str(number), major, one) for number, one in enumerate(SHAPES)]
    plans = ENVIRONMENTS[major].plan([made for _, _, made in cases])
    for (node, disks, made), plan in zip(cases, plans, strict=True):
        assert "refusal" not in plan, (disks, plan)
        assert plan["again"] | {"again": plan["again"]} == plan
        assert plan["label"] == "gpt"
        every_system_disk_starts(plan, disks[0], efi=made["efi"])
        for group, its in zip(node.groups, disks, strict=True):
            levels = [one["level"] for one in plan["arrays"] if one["name"] == f"pv_{group.name}"]
            assert levels == ([] if group.raid is None else [f"raid{group.raid}"])
            volumes_fit(plan, group, its)


def every_system_disk_starts(plan, disks, *, efi):
    devices = plan["partitions"] + plan["arrays"]
    (boot,) = (one for one in devices if one["mount"] == "/boot")
    loaders = [one for one in devices if one["file_system"] == ("efi" if efi else "biosboot")]
    assert boot["disks"] == sorted(disk for one in loaders for disk in one["disks"]) == disks
    if len(disks) > 1:
        assert boot["level"] == "raid1"
        # With metadata at the end, the firmware sees a plain FAT on each member.
        assert not efi or (loaders[0]["level"], loaders[0]["metadata"]) == ("raid1", "1.0")


def volumes_fit(plan, group, disks):
    planned = {one["name"]: one for one in plan["volumes"]}
    free = plan["groups"][group.name]
    for name, volume in group.volumes.items():
        least = (size_mib(volume) or MIN_REST_MIB) * MIB
        if volume.purpose is VolumePurpose.DRBD:
            free -= least
            continue
        made = planned[name]
        free -= made["bytes"]
        assert made["bytes"] >= least and (made["disks"], made["mount"]) == (disks, volume.mount)
        assert (made["options"] or "") == ",".join(volume.options)
    assert 0 <= free < 128 * MIB, "%post needs room for DRBD, and one volume takes the rest"
