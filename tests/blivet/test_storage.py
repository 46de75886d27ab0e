"""blivet, as the installers have it, plans the disk that %pre has chosen as site.yml says."""

from __future__ import annotations

import copy
import math
import os
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import pytest

from b2ct.model import Site, Volume, VolumePurpose
from b2ct.render import NoHashes, render_node
from b2ct.render.el.facts import FACTS, ReleaseFacts
from b2ct.render.el.storage import needed_mib
from b2ct.render.environment import raw
from b2ct.render.fragments import fragment_sets, kept_lines
from b2ct.render.parts import MIB, MIN_REST_MIB, size_mib
from tests.blivet.environment import ENVIRONMENTS
from tests.blivet.layouts import Disk, layout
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
    # Sizes that are no whole extents of LVM.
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
    """The disk that the site file names; ``gb`` None is the smallest that %pre takes.

    ``others`` are further disks; ``paths`` are those of ``disk`` if multipath has joined them.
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
class Case:
    """One machine with its release and firmware, and what site.yml says of its volumes."""

    name: str
    facts: ReleaseFacts
    efi: bool
    hardware: Hardware
    volumes: dict[str, Volume]
    machine: FakeServer

    def disks(self) -> list[Disk]:
        nodes = self.machine.root / "dev"
        found = [
            Disk(nodes / path.name, self.hardware.sector)
            for path in sorted((self.machine.root / "sys/block").iterdir())
            if path.name not in self.hardware.paths and not (path / "dm").exists()
        ]
        if self.hardware.paths:
            members = tuple(str(nodes / name) for name in self.hardware.paths)
            found.append(Disk(nodes / "mapper" / self.hardware.disk, members=members))
        return found

    def layout(self) -> dict:
        """What %pre has written for this machine."""
        text = self.machine.written("storage.ks")
        return layout(text, self.facts.major, efi=self.efi, disks=self.disks())


@cache
def rendered(major: int, volumes: str) -> tuple[str, dict[str, Volume]]:
    """Return %pre of a node with these volumes, and the volumes."""
    raw = copy.deepcopy(example_values())
    raw["install"]["release"] = RELEASES[major]
    raw["nodes"]["control1"]["disk"] = {"serial": "CHOSEN"}
    raw["hardware"]["control"]["volumes"] = VOLUMES[volumes]
    site = Site.model_validate(raw)
    node = site.resolved["control1"]
    return script(render_node(site, node, NoHashes()), "%pre"), dict(node.volumes)


def started(folder: Path, major: int, *, efi: bool, name: str) -> Case:
    """Start %pre on a machine with this hardware."""
    hardware = HARDWARE[name]
    facts = FACTS[major]
    pre, volumes = rendered(major, hardware.volumes)
    gib = hardware.gb * 10**9 / GIB if hardware.gb else needed_mib(facts, volumes) / 1024
    machine = FakeServer(folder / f"{major}-{efi}-{name}")
    if efi:
        (machine.root / "sys/firmware/efi").mkdir(parents=True)
    machine.nic("eno1", "52:54:00:20:00:11")
    machine.nic("eno2", "52:54:00:20:00:12")
    machine.key()
    if hardware.paths:
        machine.multipath_disk(*hardware.paths, gib=gib, serial="CHOSEN")
    else:
        machine.disk(hardware.disk, gib, serial="CHOSEN")
    for other in hardware.others:
        machine.disk(other, gib, serial=f"NOT-{other}")
    machine.start(pre, "dash")
    title = f"EL {major}, {'UEFI' if efi else 'BIOS'}, {name}"
    return Case(title, facts, efi, hardware, volumes, machine)


def differences(case: Case, plan: dict) -> list[str]:
    """Compare a plan with the site file, and with what the firmware needs."""
    if "refusal" in plan:
        return [f"blivet refuses it: {plan['refusal']}"]
    found = []
    if plan["sector"] != case.hardware.sector:
        found.append(f"sectors of {plan['sector']} bytes")
    if plan["again"] | {"again": plan["again"]} != plan:
        found.append("a second installation lays the disk out in another way")
    special = {
        (part["mount"], part["file_system"]): part["bytes"] / MIB
        for part in plan["partitions"]
        if part["file_system"] != "lvmpv"
    }
    boot = special.pop(("/boot", case.facts.file_system), None)
    if boot != case.facts.boot_mib:
        found.append(f"/boot has {boot} MiB")
    if case.efi:
        if plan["label"] != "gpt" or not 200 <= special.pop(("/boot/efi", "efi"), 0) <= 600:
            found.append("the firmware finds no EFI partition")
    elif plan["label"] == "gpt" and special.pop((None, "biosboot"), 0) != 1:
        found.append("GRUB has no place on this GPT disk")
    if special:
        found.append(f"more partitions: {special}")
    return found + volume_differences(case, plan)


def volume_differences(case: Case, plan: dict) -> list[str]:
    extent = plan["extent_bytes"]
    planned = {volume["name"]: volume for volume in plan["volumes"]}
    free = plan["group_bytes"] // extent
    found = []
    for name, volume in case.volumes.items():
        least = (size_mib(volume) or MIN_REST_MIB) * MIB
        if volume.purpose is VolumePurpose.DRBD:
            free -= math.ceil(least / extent)
            continue
        made = planned.pop(name)
        free -= math.ceil(made["bytes"] / extent)
        if made["bytes"] != least and (volume.size != "rest" or made["bytes"] < least):
            found.append(f"{name} has {made['bytes']} bytes, not {least}")
        swap = volume.purpose is VolumePurpose.SWAP
        expected = "swap" if swap else volume.filesystem or case.facts.file_system
        if (made["file_system"], made["mount"]) != (expected, volume.mount):
            found.append(f"{name} is {made['file_system']} on {made['mount']}")
    if planned:
        found.append(f"more volumes: {', '.join(planned)}")
    if free < 0:
        found.append(f"{-free} extents are missing for the volumes that %post makes")
    grows = any(
        volume.size == "rest" and volume.purpose is not VolumePurpose.DRBD
        for volume in case.volumes.values()
    )
    if grows and free > 1:
        found.append(f"{free} extents are left although a volume takes the rest")
    return found


@pytest.fixture
def start(tmp_path):
    """Start %pre on machines; all are closed in the end."""
    cases = []

    def start(major: int, *, efi: bool, name: str) -> Case:
        cases.append(started(tmp_path, major, efi=efi, name=name))
        return cases[-1]

    yield start
    for case in cases:
        case.machine.close()


def finish(*cases: Case) -> None:
    for case in cases:
        assert case.machine.finish() == 0, f"{case.name}: {case.machine.log()}"


@pytest.mark.parametrize("majors", [(8, 9), (10,)], ids=["blivet-3.6", "blivet-3.13"])
def test_the_disk_is_laid_out_as_site_yml_says(start, majors):
    cases = []
    for major in majors:
        for efi in (False, True):
            # Some at a time: each is a shell.
            some = [start(major, efi=efi, name=name) for name in HARDWARE]
            finish(*some)
            cases += some
    plans = ENVIRONMENTS[majors[0]].plan([case.layout() for case in cases])
    found = {
        case.name: different
        for case, plan in zip(cases, plans, strict=True)
        if (different := differences(case, plan))
    }
    assert not found, "\n".join(f"{name}: {'; '.join(told)}" for name, told in found.items())


@pytest.mark.parametrize("major", [9, 10])
def test_what_cannot_be_installed_is_refused(start, major):
    """Layouts that %pre lets through only because the machine changes behind its back."""
    case = start(major, efi=True, name="two identical disks")
    small = start(major, efi=True, name="virtio")
    finish(case, small)
    os.truncate(small.machine.root / "dev/vda", 20 * GIB)
    layouts = [small.layout()]
    # The second disk is the one to install on: its own group is erased with it.
    for index, group in ((0, "b2ct"), (0, "other"), (1, "b2ct")):
        layouts.append(case.layout())
        layouts[-1]["disks"][index]["group"] = group
    too_small, taken, free, own = ENVIRONMENTS[major].plan(layouts)
    assert "too large to fit in free space" in too_small["refusal"]
    assert "name 'b2ct' is already in use" in taken["refusal"]
    assert not differences(case, free) and not differences(case, own)
    larger = case.volumes["home"].model_copy(update={"size": 3 * GIB})
    assert "home has" in " ".join(
        differences(replace(case, volumes=case.volumes | {"home": larger}), free)
    )


@pytest.mark.parametrize("major", [9, 10])
def test_cloud_init_can_enlarge_the_root_of_virtual_workers(tmp_path, major):
    """Only the last partition of a disk can grow."""
    disk = tmp_path / "sda"  # the linter's sample name
    disk.touch()
    os.truncate(disk, 8 * GIB)
    (found,) = fragment_sets(raw("partials/pre/worker.sh").splitlines())
    lines = kept_lines(found.fragments["storage.ks"], frozenset())
    text = "\n".join(line.text for line in lines)
    layouts = [layout(text, major, efi=efi, disks=[Disk(disk)]) for efi in (False, True)]
    for plan in ENVIRONMENTS[major].plan(layouts):
        last = max(plan["partitions"], key=lambda part: part["name"])
        assert (last["mount"], last["file_system"]) == ("/", "xfs"), plan
        assert last["bytes"] > 7 * GIB
