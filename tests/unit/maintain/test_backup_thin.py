"""Test backup and restore of thin volumes, with real LVM and thin tools on loop devices.

There is no device mapper, so pools are written with vgcfgrestore and thin_restore, and a file
stands for an active volume.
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
from b2ct.shared.node.programs import volumes
from b2ct.shared.node.programs.volumes import extents, thin
from b2ct.shared.node.vms import Vm
from tests.support.clusters.san_disks import san  # noqa: F401 - a fixture
from tests.support.doubles.oned import attributes as attrs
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
BLOCK_SIZE = 64 << 10
GROUP = "vg-one-1"
POOL = "vm-one-1-pool"


class ThinGroup(VolumeGroup):
    """A real volume group whose thin pool and volumes are written directly into its metadata."""

    def __init__(self, san):
        super().__init__(san, GROUP)
        self.folder = san.folder

    def declare_volume(self, name, size, **fields):
        """Add a volume of ``size`` extents with these segment fields by editing the metadata."""
        metadata_file = self.folder / "group"
        self.lvm("vgcfgbackup", "-f", metadata_file, GROUP)
        settings = "\n".join(f"{key} = {json.dumps(value)}" for key, value in fields.items())
        section = f"""logical_volumes {{ {name} {{
            id = "{uuid.uuid4().hex}" status = ["READ", "WRITE", "VISIBLE"] flags = []
            segment_count = 1 segment1 {{
            start_extent = 0 extent_count = {size} transaction_id = 0 {settings} }} }}"""
        text = metadata_file.read_text().replace("logical_volumes {", section)
        # lvcreate rejects the reserved names of a pool's hidden volumes, so rename them here.
        text = re.sub(r'((?:META|DATA) \{[^}]*), "VISIBLE"', r"\1", text)
        metadata_file.write_text(
            text.replace("META", f"{POOL}_tmeta").replace("DATA", f"{POOL}_tdata")
        )
        subprocess.run(["vgcfgrestore", "--force", "-f", metadata_file, GROUP], check=True)

    def add_thin(self, name, size, device_id, **fields):
        self.declare_volume(name, size, type="thin", thin_pool=POOL, device_id=device_id, **fields)

    def add_pool(self, *block_maps):
        """Create a 2 MiB pool across both LUNs, one device per block map; return its data.

        The thin devices get IDs from 1. Each map is {volume block: pool block}.
        """
        self.lvm("lvcreate", "-an", "-Zn", "-l2", "-n", "META", GROUP, f"{self.luns[0]}:20-21")
        self.create("DATA", (1, 9, b"-"), (0, 7, b"-"))
        data = random.Random(1).randbytes(MIB).hex().encode()
        self.write(1, 9, data[:MIB])
        self.write(0, 7, data[MIB:])
        self.write(0, 20, self._pool_metadata(block_maps))
        self.declare_volume(POOL, 2, type="thin-pool", metadata="META", pool="DATA", chunk_size=128)
        return data

    def _pool_metadata(self, block_maps):
        """Return binary thin metadata for these {volume block: pool block} maps, IDs from 1."""
        xml = '<superblock uuid="" time="0" transaction="0" data_block_size="128"'
        xml += ' nr_data_blocks="32">'
        for device_id, blocks in enumerate(block_maps, 1):
            xml += f'<device dev_id="{device_id}" mapped_blocks="{len(blocks)}" transaction="0"'
            xml += ' creation_time="0" snap_time="0">'
            for volume_block, pool_block in sorted(blocks.items()):
                xml += (
                    f'<single_mapping origin_block="{volume_block}"'
                    f' data_block="{pool_block}" time="0"/>'
                )
            xml += "</device>"
        source = self.folder / "metadata.xml"
        binary = self.folder / "metadata"
        source.write_text(f"{xml}</superblock>")
        binary.write_bytes(bytes(2 * MIB))
        subprocess.run(["thin_restore", "-q", "-i", source, "-o", binary], check=True)
        return binary.read_bytes()

    def write(self, lun, extent, data):
        """Write ``data`` at a 1 MiB extent of a LUN, after the MiB that LVM's metadata takes."""
        with Path(self.luns[lun]).open("r+b") as file:
            file.seek((1 + extent) * MIB)
            file.write(data)
            os.fsync(file.fileno())

    def volume_names(self):
        return set(self.lvm("lvs", "--noheadings", "-o", "lv_name").split())

    def save_volumes(self, *names):
        """Run the node program's ``save`` on these volumes; its stdout is the tar archive."""
        return self.program("save", "".join(f"/dev/{GROUP}/{name}\0" for name in names).encode())


@pytest.fixture
def thin_group(san):
    return ThinGroup(san)


def archive_members(archive):
    """Return {volume name: (pool name, content)} for the members of a tar archive."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {
            Path(member.name).name: (member.gname, tar.extractfile(member).read()) for member in tar
        }


def overlay_blocks(base, pool_data, block_map):
    """Return ``base`` with each mapped block replaced by its block of ``pool_data``."""
    content = bytearray(base)
    for volume_block, pool_block in block_map.items():
        content[volume_block * BLOCK_SIZE : (volume_block + 1) * BLOCK_SIZE] = pool_data[
            pool_block * BLOCK_SIZE : (pool_block + 1) * BLOCK_SIZE
        ]
    return bytes(content)


def test_thin_volume_is_saved_merged_with_its_external_origin(thin_group):
    """A saved thin volume is its origin image (or zeros), overlaid with its pool blocks.

    The maps are {volume block: pool block}. Saving does not write to the LUNs. After pool block 0
    is changed, a restore reports the one volume that uses it.
    """
    image = thin_group.create("img-one-1", (1, 2, b"i"), (0, 1, b"j")) + bytes(MIB)
    thin_group.lvm("lvchange", "-pr", f"{GROUP}/img-one-1")
    clone_map = {0: 31, 3: 15, 4: 16, 5: 17, 40: 2}
    reverted_map = {0: 31, 47: 5}
    volatile_map = {7: 0}
    pool_data = thin_group.add_pool(clone_map, reverted_map, volatile_map, {})
    thin_group.add_thin("clone", 3, 1, external_origin="img-one-1")
    thin_group.add_thin("reverted", 3, 2, external_origin="img-one-1", origin="clone")
    thin_group.add_thin("volatile", 1, 3)
    thin_group.add_thin("empty", 5, 4)
    luns_before = [Path(lun).read_bytes() for lun in thin_group.luns]
    result = thin_group.save_volumes("clone", "reverted", "volatile", "empty")
    assert result.returncode == 0, result.stderr
    assert archive_members(result.stdout) == {
        "clone": (POOL, overlay_blocks(image, pool_data, clone_map)),
        "reverted": (POOL, overlay_blocks(image, pool_data, reverted_map)),
        "volatile": (POOL, overlay_blocks(bytes(MIB), pool_data, volatile_map)),
        "empty": (POOL, bytes(5 * MIB)),
    }
    assert [Path(lun).read_bytes() for lun in thin_group.luns] == luns_before
    thin_group.write(1, 9, b"n" * BLOCK_SIZE)
    restore_report = json.loads(thin_group.program("restore", result.stdout).stdout)
    assert restore_report["differ"] == [f"/dev/{GROUP}/volatile"]


@pytest.mark.parametrize("is_damaged", [True, False])
def test_volume_without_block_map_is_reported_and_others_saved(thin_group, is_damaged):
    """The pool's metadata is either zeroed, or has no thin device with the volume's ID (2)."""
    image = thin_group.create("img-one-1", (1, 2, b"i"))
    thin_group.add_pool({0: 0})
    thin_group.add_thin("disk", 1, 1 if is_damaged else 2)
    if is_damaged:
        thin_group.write(0, 20, bytes(BLOCK_SIZE))
    result = thin_group.save_volumes("disk", "img-one-1")
    assert result.returncode == 1
    assert f"\ntar: dev/{GROUP}/disk: " in f"\n{result.stderr.decode()}"
    assert archive_members(result.stdout) == {"img-one-1": ("", image)}


@pytest.fixture
def restorer(thin_group, monkeypatch):
    """Return a helper that restores one thin volume; device mapper commands are mocked.

    ``device`` is the file that stands for the new volume. ``active`` holds the names of the active
    volumes, and ``extensions`` the size arguments of lvextend.
    """
    device = thin_group.folder / GROUP / extents.UNFINISHED_LV
    device.parent.mkdir()
    active_volumes = set()
    lvextend_sizes = []

    def fake_lvm(verb, *args):
        """Imitate the LVM commands that need the device mapper, and run the others for real."""
        if verb == "lvcreate" and "-Zy" in args:
            thin_group.add_pool({})
        elif verb == "lvcreate":
            thin_group.add_thin(extents.UNFINISHED_LV, 9, 9)
        elif verb == "lvextend":
            lvextend_sizes.append(args[0])
        elif "-ay" in args:
            device.write_bytes(bytes(9 * MIB))
            active_volumes.add(args[-1])
        elif "-an" in args:
            active_volumes.discard(args[-1])
        elif verb == "lvremove":
            # lvremove removes the volume, and then fails because it cannot reach the device mapper.
            subprocess.run([verb, *args], check=False)
        else:
            extents.lvm(verb, *args)

    def restore(content, *busy_pools):
        """Restore a 9 MiB volume "disk"; ``busy_pools`` are active on other hosts."""
        member = tarfile.TarInfo(f"dev/{GROUP}/disk")
        member.size = 9 * MIB
        member.gname = POOL
        stream = io.BytesIO(member.tobuf() + content + bytes(1024))
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(stream))
        volumes.restore(GROUP, *busy_pools)

    monkeypatch.setattr(thin, "lvm", fake_lvm)
    monkeypatch.setattr(volumes, "lvm", fake_lvm)
    monkeypatch.setattr(thin, "_DEVICES", thin_group.folder)
    return SimpleNamespace(
        restore=restore, device=device, active=active_volumes, extensions=lvextend_sizes
    )


@pytest.mark.parametrize("has_pool", [False, True])
def test_truncated_restore_leaves_no_volume_and_retry_succeeds(thin_group, restorer, has_pool):
    """An existing 2 MiB pool is extended by the volume's 9 MiB; a missing one is created."""
    if has_pool:
        thin_group.add_pool({})
        thin_group.add_thin("survivor", 2, 1)
    before = thin_group.volume_names()
    content = b"a" * MIB + bytes(7 * MIB) + b"z" * MIB
    with pytest.raises(tarfile.ReadError):
        restorer.restore(content[: 5 * MIB])
    assert thin_group.volume_names() == before
    restorer.restore(content)
    assert thin_group.volume_names() == before | {POOL, "disk"}
    assert restorer.device.read_bytes() == content
    assert not restorer.active
    assert set(restorer.extensions) == ({f"--size={11 * MIB}b"} if has_pool else set())


def test_full_pool_is_deactivated_after_failed_restore(thin_group, restorer, monkeypatch):
    thin_group.add_pool({})
    mocked_lvm = thin.lvm

    def refuse_new_volumes(verb, *args):
        if verb == "lvcreate":
            # lvcreate activates the pool to measure it and leaves it active
            # (lib/metadata/lv_manip.c).
            restorer.active.add(args[-1])
            raise extents.VolumeError("free space in thin pool reached threshold")
        mocked_lvm(verb, *args)

    monkeypatch.setattr(thin, "lvm", refuse_new_volumes)
    with pytest.raises(extents.VolumeError):
        restorer.restore(bytes(9 * MIB))
    assert not restorer.active
    assert thin_group.volume_names() == {POOL}


def test_restore_changes_nothing_if_new_pool_does_not_fit(thin_group):
    """The volume group is full, and the archive's volume needs a pool (``gname``) that is gone."""
    thin_group.add_pool({})
    thin_group.add_thin("survivor", 2, 1)
    thin_group.lvm("lvcreate", "-an", "-Zn", "-l100%FREE", "-n", "newer", GROUP)
    before = thin_group.volumes()
    member = tarfile.TarInfo(f"dev/{GROUP}/disk")
    member.size = MIB
    member.gname = "lost-pool"
    result = thin_group.program("restore", member.tobuf() + bytes(MIB + 1024))
    assert thin_group.volumes() == before
    assert result.returncode == 3
    assert re.search(r"(?is)insufficient free.*not restored \(1\): disk;", result.stderr.decode())


def test_unfinished_volume_is_kept_if_pool_is_active_elsewhere(thin_group, restorer):
    """The leftover of a killed restore must not be removed while another host uses its pool."""
    thin_group.add_pool({})
    thin_group.add_thin(extents.UNFINISHED_LV, 1, 1)
    with pytest.raises(extents.VolumeError, match="another host"):
        restorer.restore(bytes(9 * MIB), POOL)
    assert thin_group.volume_names() == {POOL, extents.UNFINISHED_LV}


def use_lvm_datastore(bench):
    (bench.nodes / "node1/var/tmp").mkdir(parents=True, exist_ok=True)
    add_san(bench, "lvm", driver="lvm", volume_group=GROUP)
    attrs.put(bench.oned.world.get("datastore", 1)["template"], "DS_MAD", "lvm")


def add_image(bench, name, persistent="YES"):
    text = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=lv\nPERSISTENT={persistent}"
    return images.image_allocate(bench.oned, bench.stage.admin, text, 1)


def test_thin_disks_and_images_are_saved_unless_a_vm_uses_them(
    backup_site, bench, thin_group, monkeypatch
):
    """A running VM gets the last image just after it was read, and its host cannot copy it."""
    use_lvm_datastore(bench)
    base = add_image(bench, "base", "NO")
    attached, unused, used_later = (add_image(bench, name) for name in "abc")
    vm = add_stored_vm(
        bench, "lvm", f"DISK=[IMAGE_ID={base}]\nDISK=[IMAGE_ID={attached},PERSISTENT=YES]"
    )
    names = [
        f"vm-one-{vm}-0",
        *(f"img-one-{image}" for image in (base, attached, unused, used_later)),
    ]
    thin_group.add_pool(*[{}] * len(names))
    for device_id, name in enumerate(names, 1):
        thin_group.add_thin(name, 1, device_id)
    real_from_script = backup.from_script

    def read_and_attach(*arguments):
        yield from real_from_script(*arguments)
        if f"/dev/{GROUP}/img-one-{used_later}" in arguments[-1]:
            add_stored_vm(bench, "lvm", f"DISK=[IMAGE_ID={used_later}]", "running")

    monkeypatch.setattr(backup, "from_script", read_and_attach)
    with bench.running() as running_site:
        backup.backup(running_site, backup_site.restic, lambda *_: None, create=False).perform()
    assert set(backup_site.saved_files("volumes")) == {f"dev/{GROUP}/{name}" for name in names[:-1]}
    missing = "\n".join(backup_site.complete_backups()[-1].about.missing)
    assert f"the image {used_later} (c) is not saved: node1: cannot read" in missing
    assert "disk 1" not in missing


def test_attaching_other_images_mid_backup_keeps_those_read(
    backup_site, bench, thin_group, monkeypatch
):
    """After the second of three images is read, VMs start to use the first and the third."""
    use_lvm_datastore(bench)
    earlier, current, later = image_ids = [add_image(bench, name) for name in "abc"]
    thin_group.add_pool({}, {}, {})
    for thin_id, image in enumerate(image_ids, 1):
        thin_group.add_thin(f"img-one-{image}", 1, thin_id)
    real_from_script = backup.from_script

    def read_and_attach(*arguments):
        yield from real_from_script(*arguments)
        if f"/dev/{GROUP}/img-one-{current}" in arguments[-1]:
            for image in (earlier, later):
                add_stored_vm(bench, "lvm", f"DISK=[IMAGE_ID={image}]", "running")

    monkeypatch.setattr(backup, "from_script", read_and_attach)
    with bench.running() as running_site:
        backup.backup(running_site, backup_site.restic, lambda *_: None, create=False).perform()
    # oned's order decides which of the other two images was read before it was attached.
    saved = set(backup_site.saved_files("volumes"))
    assert len(saved) == 2 and f"dev/{GROUP}/img-one-{current}" in saved


def test_restore_skips_pool_that_is_active_on_another_host(
    restore_site, take_backup, thin_group, monkeypatch
):
    """The volume is renamed to look lost, and node3 lists the pool among its active devices."""
    use_lvm_datastore(restore_site.bench)
    name = f"img-one-{add_image(restore_site.bench, 'thin')}"
    thin_group.add_pool({})
    thin_group.add_thin(name, 1, 1)
    take_backup()
    thin_group.lvm("lvrename", GROUP, name, "aside")
    restore_site.bench.put("node3", "etc/one/devices", "vg--one--1-vm--one--1--pool_tmeta\n")
    list_command = "cat /etc/one/devices; true"
    monkeypatch.setattr("b2ct.maintain.backups.volumes._ACTIVE_DEVICES", list_command)
    assert f"their thin pool active: /dev/{GROUP}/{name}" in run_restore(
        restore_site, "--only", "volumes"
    )
    assert thin_group.volume_names() == {POOL, "aside"}


def test_disk_snapshots_are_reported_as_not_saved():
    snapshots = "<SNAPSHOTS><DISK_ID>1</DISK_ID><SNAPSHOT/></SNAPSHOTS>"
    disks = "".join(f"<DISK><DISK_ID>{n}</DISK_ID><TM_MAD>lvm</TM_MAD></DISK>" for n in (0, 1))
    vm = Vm(fromstring(f"<VM><ID>4</ID><TEMPLATE>{disks}</TEMPLATE>{snapshots}</VM>"))
    listing = backup_listing.PartListing()
    backup_listing._add_volumes(listing, GROUP, vm)
    assert listing.left_out() == ["the snapshots of disk 1 of machine 4 are not saved"]
