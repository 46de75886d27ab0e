"""Thin volumes, with the real LVM and thin tools on loop devices, but without the device mapper.

So pools are written with vgcfgrestore and thin_restore, and a file replaces an active volume.
"""

from __future__ import annotations

import io
import json
import os
import random
import re
import subprocess
import tarfile
import uuid
from pathlib import Path
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.maintain.backups import backup, backup_listing
from b2ct.node.programs import volumes
from b2ct.node.programs.volumes import extents, thin
from b2ct.node.vms import Vm
from tests.support.clusters.san_disks import san  # noqa: F401 - a fixture
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned import images
from tests.support.maintain.backup import restic  # noqa: F401 - a fixture
from tests.support.maintain.dated_restores import run_restore, take_backup  # noqa: F401 - a fixture
from tests.support.maintain.nightly_backups import backup_site  # noqa: F401 - a fixture
from tests.support.maintain.restore import restore_site  # noqa: F401 - a fixture
from tests.support.maintain.san_backups import add_san, add_stored_vm
from tests.support.maintain.volume_backups import MIB, VolumeGroup

# ruff: noqa: F811 - the fixtures are imported

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]
BLOCK = 64 << 10
GROUP = "vg-one-1"
POOL = "vm-one-1-pool"


class ThinGroup(VolumeGroup):
    def __init__(self, san):
        super().__init__(san, GROUP)
        self.folder = san.folder

    def declare(self, name, size, **fields):
        file = self.folder / "group"
        self.lvm("vgcfgbackup", "-f", file, GROUP)
        settings = "\n".join(f"{key} = {json.dumps(value)}" for key, value in fields.items())
        section = f"""logical_volumes {{ {name} {{
            id = "{uuid.uuid4().hex}" status = ["READ", "WRITE", "VISIBLE"] flags = []
            segment_count = 1 segment1 {{
            start_extent = 0 extent_count = {size} transaction_id = 0 {settings} }} }}"""
        text = file.read_text().replace("logical_volumes {", section)
        # lvcreate refuses the names of a pool's hidden volumes.
        text = re.sub(r'((?:META|DATA) \{[^}]*), "VISIBLE"', r"\1", text)
        file.write_text(text.replace("META", f"{POOL}_tmeta").replace("DATA", f"{POOL}_tdata"))
        subprocess.run(["vgcfgrestore", "--force", "-f", file, GROUP], check=True)

    def add_thin(self, name, size, number, **fields):
        self.declare(name, size, type="thin", thin_pool=POOL, device_id=number, **fields)

    def add_pool(self, *block_maps):
        """Create a pool of 2 MiB on both LUNs, with devices from 1 on, and return its data."""
        self.lvm("lvcreate", "-an", "-Zn", "-l2", "-n", "META", GROUP, f"{self.luns[0]}:20-21")
        self.create("DATA", (1, 9, b"-"), (0, 7, b"-"))
        data = random.Random(1).randbytes(MIB).hex().encode()
        self.write(1, 9, data[:MIB])
        self.write(0, 7, data[MIB:])
        self.write(0, 20, self._metadata(block_maps))
        self.declare(POOL, 2, type="thin-pool", metadata="META", pool="DATA", chunk_size=128)
        return data

    def _metadata(self, block_maps):
        xml = '<superblock uuid="" time="0" transaction="0" data_block_size="128"'
        xml += ' nr_data_blocks="32">'
        for number, blocks in enumerate(block_maps, 1):
            xml += f'<device dev_id="{number}" mapped_blocks="{len(blocks)}" transaction="0"'
            xml += ' creation_time="0" snap_time="0">'
            for own, pooled in sorted(blocks.items()):
                xml += f'<single_mapping origin_block="{own}" data_block="{pooled}" time="0"/>'
            xml += "</device>"
        source = self.folder / "metadata.xml"
        binary = self.folder / "metadata"
        source.write_text(f"{xml}</superblock>")
        binary.write_bytes(bytes(2 * MIB))
        subprocess.run(["thin_restore", "-q", "-i", source, "-o", binary], check=True)
        return binary.read_bytes()

    def write(self, lun, extent, data):
        with Path(self.luns[lun]).open("r+b") as file:
            file.seek((1 + extent) * MIB)
            file.write(data)
            os.fsync(file.fileno())

    def names(self):
        return set(self.lvm("lvs", "--noheadings", "-o", "lv_name").split())

    def save(self, *names):
        return self.program("save", "".join(f"/dev/{GROUP}/{name}\0" for name in names).encode())


@pytest.fixture
def group(san):
    return ThinGroup(san)


def contents(archive):
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {
            Path(member.name).name: (member.gname, tar.extractfile(member).read()) for member in tar
        }


def overlaid(base, data, blocks):
    content = bytearray(base)
    for own, pooled in blocks.items():
        content[own * BLOCK : (own + 1) * BLOCK] = data[pooled * BLOCK : (pooled + 1) * BLOCK]
    return bytes(content)


def test_a_volume_is_saved_as_the_vm_sees_it(group):
    image = group.create("img-one-1", (1, 2, b"i"), (0, 1, b"j")) + bytes(MIB)
    group.lvm("lvchange", "-pr", f"{GROUP}/img-one-1")
    clone = {0: 31, 3: 15, 4: 16, 5: 17, 40: 2}
    reverted = {0: 31, 47: 5}
    volatile = {7: 0}
    data = group.add_pool(clone, reverted, volatile, {})
    group.add_thin("clone", 3, 1, external_origin="img-one-1")
    group.add_thin("reverted", 3, 2, external_origin="img-one-1", origin="clone")
    group.add_thin("volatile", 1, 3)
    group.add_thin("empty", 5, 4)
    before = [Path(lun).read_bytes() for lun in group.luns]
    done = group.save("clone", "reverted", "volatile", "empty")
    assert done.returncode == 0, done.stderr
    assert contents(done.stdout) == {
        "clone": (POOL, overlaid(image, data, clone)),
        "reverted": (POOL, overlaid(image, data, reverted)),
        "volatile": (POOL, overlaid(bytes(MIB), data, volatile)),
        "empty": (POOL, bytes(5 * MIB)),
    }
    assert [Path(lun).read_bytes() for lun in group.luns] == before
    group.write(1, 9, b"n" * BLOCK)
    compared = json.loads(group.program("restore", done.stdout).stdout)
    assert compared["differ"] == [f"/dev/{GROUP}/volatile"]


@pytest.mark.parametrize("is_damaged", [True, False])
def test_a_volume_without_a_block_map_is_reported_and_the_others_are_saved(group, is_damaged):
    image = group.create("img-one-1", (1, 2, b"i"))
    group.add_pool({0: 0})
    group.add_thin("disk", 1, 1 if is_damaged else 2)
    if is_damaged:
        group.write(0, 20, bytes(BLOCK))
    done = group.save("disk", "img-one-1")
    assert done.returncode == 1
    assert f"\ntar: dev/{GROUP}/disk: " in f"\n{done.stderr.decode()}"
    assert contents(done.stdout) == {"img-one-1": ("", image)}


@pytest.fixture
def restorer(group, monkeypatch):
    """Restore one thin volume. The commands that need the device mapper are mocked."""
    device = group.folder / GROUP / extents.UNFINISHED_LV
    device.parent.mkdir()
    active = set()
    extensions = []

    def lvm(verb, *args):
        if verb == "lvcreate" and "-Zy" in args:
            group.add_pool({})
        elif verb == "lvcreate":
            group.add_thin(extents.UNFINISHED_LV, 9, 9)
        elif verb == "lvextend":
            extensions.append(args[0])
        elif "-ay" in args:
            device.write_bytes(bytes(9 * MIB))
            active.add(args[-1])
        elif "-an" in args:
            active.discard(args[-1])
        elif verb == "lvremove":
            # It removes the volume, and then fails to tell the kernel.
            subprocess.run([verb, *args], check=False)
        else:
            extents.lvm(verb, *args)

    def restore(content, *busy_pools):
        member = tarfile.TarInfo(f"dev/{GROUP}/disk")
        member.size = 9 * MIB
        member.gname = POOL
        stream = io.BytesIO(member.tobuf() + content + bytes(1024))
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(stream))
        volumes.restore(GROUP, *busy_pools)

    monkeypatch.setattr(thin, "lvm", lvm)
    monkeypatch.setattr(volumes, "lvm", lvm)
    monkeypatch.setattr(thin, "_DEVICES", group.folder)
    return SimpleNamespace(restore=restore, device=device, active=active, extensions=extensions)


@pytest.mark.parametrize("has_pool", [False, True])
def test_a_failed_restore_leaves_nothing_and_the_next_one_succeeds(group, restorer, has_pool):
    if has_pool:
        group.add_pool({})
        group.add_thin("survivor", 2, 1)
    before = group.names()
    content = b"a" * MIB + bytes(7 * MIB) + b"z" * MIB
    with pytest.raises(tarfile.ReadError):
        restorer.restore(content[: 5 * MIB])
    assert group.names() == before
    restorer.restore(content)
    assert group.names() == before | {POOL, "disk"}
    assert restorer.device.read_bytes() == content
    assert not restorer.active
    assert set(restorer.extensions) == ({f"--size={11 * MIB}b"} if has_pool else set())


def test_a_pool_that_is_too_full_for_a_volume_does_not_stay_active(group, restorer, monkeypatch):
    group.add_pool({})
    lvm = thin.lvm

    def refuse_new_volumes(verb, *args):
        if verb == "lvcreate":
            # It activates the pool to measure it, and leaves it so (lib/metadata/lv_manip.c).
            restorer.active.add(args[-1])
            raise extents.VolumeError("free space in thin pool reached threshold")
        lvm(verb, *args)

    monkeypatch.setattr(thin, "lvm", refuse_new_volumes)
    with pytest.raises(extents.VolumeError):
        restorer.restore(bytes(9 * MIB))
    assert not restorer.active
    assert group.names() == {POOL}


def test_a_pool_that_does_not_fit_into_the_group_changes_nothing(group):
    group.add_pool({})
    group.add_thin("survivor", 2, 1)
    group.lvm("lvcreate", "-an", "-Zn", "-l100%FREE", "-n", "newer", GROUP)
    before = group.volumes()
    member = tarfile.TarInfo(f"dev/{GROUP}/disk")
    member.size = MIB
    member.gname = "lost-pool"
    done = group.program("restore", member.tobuf() + bytes(MIB + 1024))
    assert group.volumes() == before
    assert done.returncode == 3
    assert re.search(r"(?is)insufficient free.*not restored \(1\): disk;", done.stderr.decode())


def test_an_unfinished_volume_stays_in_a_pool_that_another_host_has_active(group, restorer):
    group.add_pool({})
    group.add_thin(extents.UNFINISHED_LV, 1, 1)
    with pytest.raises(extents.VolumeError, match="another host"):
        restorer.restore(bytes(9 * MIB), POOL)
    assert group.names() == {POOL, extents.UNFINISHED_LV}


def use_lvm(bench):
    (bench.nodes / "node1/var/tmp").mkdir(parents=True, exist_ok=True)
    add_san(bench, "lvm", driver="lvm", volume_group=GROUP)
    at.put(bench.oned.world.get("datastore", 1)["template"], "DS_MAD", "lvm")


def add_image(bench, name, persistent="YES"):
    text = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=lv\nPERSISTENT={persistent}"
    return images.image_allocate(bench.oned, bench.stage.admin, text, 1)


def test_disks_and_persistent_images_are_saved_unless_a_vm_uses_them(
    backup_site, bench, group, monkeypatch
):
    use_lvm(bench)
    base = add_image(bench, "base", "NO")
    attached, unused, taken = (add_image(bench, name) for name in "abc")
    vm = add_stored_vm(
        bench, "lvm", f"DISK=[IMAGE_ID={base}]\nDISK=[IMAGE_ID={attached},PERSISTENT=YES]"
    )
    names = [f"vm-one-{vm}-0", *(f"img-one-{image}" for image in (base, attached, unused, taken))]
    group.add_pool(*[{}] * len(names))
    for number, name in enumerate(names, 1):
        group.add_thin(name, 1, number)
    read = backup.from_script

    def read_and_attach(*arguments):
        yield from read(*arguments)
        if f"/dev/{GROUP}/img-one-{taken}" in arguments[-1]:
            add_stored_vm(bench, "lvm", f"DISK=[IMAGE_ID={taken}]", "running")

    monkeypatch.setattr(backup, "from_script", read_and_attach)
    with bench.running() as running:
        backup.backup(running, backup_site.restic, lambda *_: None, create=False).perform()
    assert set(backup_site.saved_files("volumes")) == {f"dev/{GROUP}/{name}" for name in names[:-1]}
    missing = "\n".join(backup_site.complete_backups()[-1].about.missing)
    assert f"the image {taken} is not saved: a VM used it" in missing
    assert "disk 1" not in missing


def test_images_that_are_used_while_another_is_read_cost_no_second_pass(
    backup_site, bench, group, monkeypatch
):
    use_lvm(bench)
    earlier, current, later = numbers = [add_image(bench, name) for name in "abc"]
    group.add_pool({}, {}, {})
    for thin_id, image in enumerate(numbers, 1):
        group.add_thin(f"img-one-{image}", 1, thin_id)
    read = backup.from_script

    def read_and_attach(*arguments):
        yield from read(*arguments)
        if f"/dev/{GROUP}/img-one-{current}" in arguments[-1]:
            for image in (earlier, later):
                add_stored_vm(bench, "lvm", f"DISK=[IMAGE_ID={image}]", "running")

    monkeypatch.setattr(backup, "from_script", read_and_attach)
    with bench.running() as running:
        backup.backup(running, backup_site.restic, lambda *_: None, create=False).perform()
    # oned's order decides which of the two was read before it was attached.
    saved = set(backup_site.saved_files("volumes"))
    assert len(saved) == 2 and f"dev/{GROUP}/img-one-{current}" in saved


def test_a_pool_that_another_host_has_active_is_left_alone(
    restore_site, take_backup, group, monkeypatch
):
    use_lvm(restore_site.bench)
    name = f"img-one-{add_image(restore_site.bench, 'thin')}"
    group.add_pool({})
    group.add_thin(name, 1, 1)
    take_backup()
    group.lvm("lvrename", GROUP, name, "aside")
    restore_site.bench.put("node3", "etc/one/devices", "vg--one--1-vm--one--1--pool_tmeta\n")
    listing = "cat /etc/one/devices; true"
    monkeypatch.setattr("b2ct.maintain.backups.volumes._ACTIVE_DEVICES", listing)
    assert f"their thin pool active: /dev/{GROUP}/{name}" in run_restore(
        restore_site, "--only", "volumes"
    )
    assert group.names() == {POOL, "aside"}


def test_snapshots_are_named():
    snapshots = "<SNAPSHOTS><DISK_ID>1</DISK_ID><SNAPSHOT/></SNAPSHOTS>"
    disks = "".join(f"<DISK><DISK_ID>{n}</DISK_ID><TM_MAD>lvm</TM_MAD></DISK>" for n in (0, 1))
    vm = Vm(fromstring(f"<VM><ID>4</ID><TEMPLATE>{disks}</TEMPLATE>{snapshots}</VM>"))
    listed = backup_listing.PartListing()
    backup_listing._add_volumes(listed, GROUP, vm)
    assert listed.left_out() == ["the snapshots of disk 1 of machine 4 are not saved"]
