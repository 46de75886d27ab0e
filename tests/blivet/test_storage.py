"""The installers' blivet versions plan the disk that %pre selected as site.yml says."""

from __future__ import annotations

import copy
import math
import os
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Site, Volume, VolumePurpose
from b2ct.render import render_node
from b2ct.render.el.facts import FACTS, ReleaseFacts
from b2ct.render.el.storage import needed_mib
from b2ct.render.environment import raw
from b2ct.render.fragments import fragment_sets, kept_lines
from b2ct.render.parts import MIB, MIN_REST_MIB, size_mib
from tests.blivet.environment import ENVIRONMENTS
from tests.blivet.layouts import Disk, layout_from_kickstart
from tests.support.doubles.fake_server import GIB, FakeServer, script
from tests.support.installers.cases import example_values

pytestmark = pytest.mark.slow

RELEASES = {8: "almalinux-8", 9: "almalinux-9", 10: "almalinux-10"}
ROOT = {"size": "20GiB", "mount": "/"}
SWAP = {"purpose": "swap", "size": "4GiB"}
VOLUMES = {
    "control node of the example": example_values()["hardware"]["control"]["volumes"],
    "hypervisor of the example": example_values()["hardware"]["hypervisor"]["volumes"],
    "nothing takes the rest": {"root": ROOT, "swap": SWAP},
    "DRBD takes the rest": {
        "root": ROOT,
        "database": {"purpose": "drbd", "size": "2GB"},
        "shared": {"purpose": "drbd", "size": "rest"},
    },
    # Sizes that are not multiples of the LVM extent size.
    "every purpose, in GB": {
        "root": {"size": "10GB", "mount": "/", "filesystem": "ext4"},
        "swap": {"purpose": "swap", "size": "1GB"},
        "log": {"size": "300MiB", "mount": "/var/log", "filesystem": "xfs"},
        "images": {"purpose": "datastore", "size": "rest", "mount": "/var/lib/one"},
        "home": {"purpose": "data", "size": "2GB", "mount": "/home", "filesystem": "ext4"},
        **{f"drbd{number}": {"purpose": "drbd", "size": "1GB"} for number in range(5)},
    },
}


@dataclass(frozen=True)
class Hardware:
    """The disk that site.yml selects; ``gb=None`` means the smallest size that %pre accepts.

    ``others`` are additional disks; ``paths`` are the paths of ``disk`` if it is a multipath
    device.
    """

    disk: str
    gb: float | None
    volumes: str
    sector: int = 512
    others: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()


HARDWARE = {
    "SATA": Hardware("sda", 480, "control node of the example"),
    "SAS with sectors of 4096 bytes": Hardware("sda", 960, "every purpose, in GB", sector=4096),
    "NVMe": Hardware("nvme0n1", 960, "hypervisor of the example"),
    "virtio": Hardware("vda", 40, "nothing takes the rest"),
    "two identical disks": Hardware("sdb", 480, "every purpose, in GB", others=("sda",)),
    "two paths": Hardware("mpatha", 960, "every purpose, in GB", paths=("sda", "sdb")),
    "16 TB": Hardware("sda", 16000, "DRBD takes the rest"),
    **{f"smallest disk, {name}": Hardware("sda", None, name) for name in VOLUMES},
}


@dataclass
class StorageCase:
    """A fake server with its release, firmware and hardware, and its volumes from site.yml."""

    name: str
    facts: ReleaseFacts
    efi: bool
    hardware: Hardware
    volumes: dict[str, Volume]
    server: FakeServer

    def disks(self) -> list[Disk]:
        """Return the server's disks for blivet; a multipath device and its paths are one disk."""
        dev_folder = self.server.root / "dev"
        disks = [
            Disk(dev_folder / path.name, self.hardware.sector)
            for path in sorted((self.server.root / "sys/block").iterdir())
            if path.name not in self.hardware.paths and not (path / "dm").exists()
        ]
        if self.hardware.paths:
            members = tuple(str(dev_folder / name) for name in self.hardware.paths)
            disks.append(Disk(dev_folder / "mapper" / self.hardware.disk, members=members))
        return disks

    def layout(self) -> dict:
        """Return the layout of the storage commands that %pre wrote for this server."""
        text = self.server.written("storage.ks")
        return layout_from_kickstart(text, self.facts.major, efi=self.efi, disks=self.disks())


@cache
def render_pre_script(major: int, volumes_name: str) -> tuple[str, dict[str, Volume]]:
    """Return the %pre script of a node with a named set of volumes, and those volumes."""
    site_data = copy.deepcopy(example_values())
    site_data["install"]["release"] = RELEASES[major]
    site_data["nodes"]["control1"]["disk"] = {"serial": "CHOSEN"}
    site_data["hardware"]["control"]["volumes"] = VOLUMES[volumes_name]
    site = Site.model_validate(site_data)
    node = site.resolved["control1"]
    return script(render_node(site, node, Secrets("site")), "%pre"), dict(node.volumes)


def start_pre_script(folder: Path, major: int, *, efi: bool, hardware_name: str) -> StorageCase:
    """Start %pre on a fake server with the named hardware, and return the case.

    ``major`` is the EL release. site.yml selects the disk with the serial number CHOSEN.
    """
    hardware = HARDWARE[hardware_name]
    facts = FACTS[major]
    pre_script, volumes = render_pre_script(major, hardware.volumes)
    gib = hardware.gb * 10**9 / GIB if hardware.gb else needed_mib(facts, volumes) / 1024
    server = FakeServer(folder / f"{major}-{efi}-{hardware_name}")
    if efi:
        (server.root / "sys/firmware/efi").mkdir(parents=True)
    server.nic("eno1", "52:54:00:20:00:11")
    server.nic("eno2", "52:54:00:20:00:12")
    server.key()
    if hardware.paths:
        server.multipath_disk(*hardware.paths, gib=gib, serial="CHOSEN")
    else:
        server.disk(hardware.disk, gib, serial="CHOSEN")
    for other in hardware.others:
        server.disk(other, gib, serial=f"NOT-{other}")
    server.start(pre_script, "dash")
    title = f"EL {major}, {'UEFI' if efi else 'BIOS'}, {hardware_name}"
    return StorageCase(title, facts, efi, hardware, volumes, server)


def plan_differences(case: StorageCase, plan: dict) -> list[str]:
    """Return a message for each way in which blivet's plan is wrong for the case.

    The plan must match site.yml, and be the same on a reinstallation (``again``). Outside LVM,
    there may be only /boot and the firmware's partition: an EFI partition of 200 to 600 MiB, or on
    GPT with BIOS a 1 MiB biosboot partition.
    """
    if "refusal" in plan:
        return [f"blivet refuses it: {plan['refusal']}"]
    mismatches = []
    if plan["sector"] != case.hardware.sector:
        mismatches.append(f"sectors of {plan['sector']} bytes")
    if plan["again"] | {"again": plan["again"]} != plan:
        mismatches.append("a second installation lays the disk out in another way")
    non_lvm_partitions = {
        (part["mount"], part["file_system"]): part["bytes"] / MIB
        for part in plan["partitions"]
        if part["file_system"] != "lvmpv"
    }
    boot_mib = non_lvm_partitions.pop(("/boot", case.facts.file_system), None)
    if boot_mib != case.facts.boot_mib:
        mismatches.append(f"/boot has {boot_mib} MiB")
    if case.efi:
        if (
            plan["label"] != "gpt"
            or not 200 <= non_lvm_partitions.pop(("/boot/efi", "efi"), 0) <= 600
        ):
            mismatches.append("the firmware finds no EFI partition")
    elif plan["label"] == "gpt" and non_lvm_partitions.pop((None, "biosboot"), 0) != 1:
        mismatches.append("GRUB has no place on this GPT disk")
    if non_lvm_partitions:
        mismatches.append(f"more partitions: {non_lvm_partitions}")
    return mismatches + volume_differences(case, plan)


def volume_differences(case: StorageCase, plan: dict) -> list[str]:
    """Return how the planned logical volumes and free space differ from site.yml.

    DRBD volumes are created later by %post, so the plan must leave extents free for them. A volume
    of size ``rest`` may exceed its minimum, and must leave at most one further extent free.
    """
    extent_bytes = plan["extent_bytes"]
    planned = {volume["name"]: volume for volume in plan["volumes"]}
    free_extents = plan["group_bytes"] // extent_bytes
    mismatches = []
    for name, volume in case.volumes.items():
        min_bytes = (size_mib(volume) or MIN_REST_MIB) * MIB
        if volume.purpose is VolumePurpose.DRBD:
            free_extents -= math.ceil(min_bytes / extent_bytes)
            continue
        actual = planned.pop(name)
        free_extents -= math.ceil(actual["bytes"] / extent_bytes)
        if actual["bytes"] != min_bytes and (volume.size != "rest" or actual["bytes"] < min_bytes):
            mismatches.append(f"{name} has {actual['bytes']} bytes, not {min_bytes}")
        is_swap = volume.purpose is VolumePurpose.SWAP
        expected = "swap" if is_swap else volume.filesystem or case.facts.file_system
        if (actual["file_system"], actual["mount"]) != (expected, volume.mount):
            mismatches.append(f"{name} is {actual['file_system']} on {actual['mount']}")
    if planned:
        mismatches.append(f"more volumes: {', '.join(planned)}")
    if free_extents < 0:
        mismatches.append(f"{-free_extents} extents are missing for the volumes that %post makes")
    has_growing_volume = any(
        volume.size == "rest" and volume.purpose is not VolumePurpose.DRBD
        for volume in case.volumes.values()
    )
    if has_growing_volume and free_extents > 1:
        mismatches.append(f"{free_extents} extents are left although a volume takes the rest")
    return mismatches


@pytest.fixture
def start_case(tmp_path):
    """A function that starts %pre on a fake server; the servers are closed after the test."""
    cases = []

    def start_server(major: int, *, efi: bool, name: str) -> StorageCase:
        cases.append(start_pre_script(tmp_path, major, efi=efi, hardware_name=name))
        return cases[-1]

    yield start_server
    for case in cases:
        case.server.close()


def wait_for_success(*cases: StorageCase) -> None:
    """Wait for the %pre script of each case, and assert that it succeeded."""
    for case in cases:
        assert case.server.finish() == 0, f"{case.name}: {case.server.log()}"


@pytest.mark.parametrize("majors", [(8, 9), (10,)], ids=["blivet-3.6", "blivet-3.13"])
def test_blivet_plans_selected_disk_as_in_site_yml(start_case, majors):
    """For each hardware and firmware, blivet turns the output of %pre into the declared layout.

    ``majors`` are the EL releases that share a blivet version.
    """
    cases = []
    for major in majors:
        for efi in (False, True):
            # Run them in batches, since each case is a shell process.
            batch = [start_case(major, efi=efi, name=name) for name in HARDWARE]
            wait_for_success(*batch)
            cases += batch
    plans = ENVIRONMENTS[majors[0]].plan([case.layout() for case in cases])
    mismatches_by_case = {
        case.name: mismatches
        for case, plan in zip(cases, plans, strict=True)
        if (mismatches := plan_differences(case, plan))
    }
    assert not mismatches_by_case, "\n".join(
        f"{name}: {'; '.join(messages)}" for name, messages in mismatches_by_case.items()
    )


@pytest.mark.parametrize("major", [9, 10])
def test_blivet_refuses_too_small_disk_and_duplicate_group_name(start_case, major):
    """The server changes after %pre has accepted it: a disk shrinks, or gains a volume group.

    blivet refuses the shrunken disk, and a group named b2ct on the other disk. A group of another
    name, or on the target disk, is harmless. The last assertion shows that ``plan_differences``
    does detect a wrong size.
    """
    two_disks = start_case(major, efi=True, name="two identical disks")
    small_disk = start_case(major, efi=True, name="virtio")
    wait_for_success(two_disks, small_disk)
    os.truncate(small_disk.server.root / "dev/vda", 20 * GIB)
    layouts = [small_disk.layout()]
    # The second disk is the target, so a volume group on it is erased with it.
    for index, group in ((0, "b2ct"), (0, "other"), (1, "b2ct")):
        layouts.append(two_disks.layout())
        layouts[-1]["disks"][index]["group"] = group
    too_small, name_taken, other_name, own_group = ENVIRONMENTS[major].plan(layouts)
    assert "too large to fit in free space" in too_small["refusal"]
    assert "name 'b2ct' is already in use" in name_taken["refusal"]
    assert not plan_differences(two_disks, other_name) and not plan_differences(
        two_disks, own_group
    )
    larger_home = two_disks.volumes["home"].model_copy(update={"size": 3 * GIB})
    assert "home has" in " ".join(
        plan_differences(
            replace(two_disks, volumes=two_disks.volumes | {"home": larger_home}), other_name
        )
    )


@pytest.mark.parametrize("major", [9, 10])
def test_worker_root_is_last_partition_so_cloud_init_can_grow_it(tmp_path, major):
    """Only the last partition of a disk can grow."""
    disk = tmp_path / "sda"  # the linter's sample name
    disk.touch()
    os.truncate(disk, 8 * GIB)
    (fragment_set,) = fragment_sets(raw("partials/pre/worker.sh").splitlines())
    lines = kept_lines(fragment_set.fragments["storage.ks"], frozenset())
    storage_commands = "\n".join(line.text for line in lines)
    layouts = [
        layout_from_kickstart(storage_commands, major, efi=efi, disks=[Disk(disk)])
        for efi in (False, True)
    ]
    for plan in ENVIRONMENTS[major].plan(layouts):
        last_partition = max(plan["partitions"], key=lambda part: part["name"])
        assert (last_partition["mount"], last_partition["file_system"]) == ("/", "xfs"), plan
        assert last_partition["bytes"] > 7 * GIB
