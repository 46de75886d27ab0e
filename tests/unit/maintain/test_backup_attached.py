"""A backup has each persistent image that a VM uses, or fails and names it."""

from __future__ import annotations

import io
import subprocess
import tarfile

import pytest

from b2ct.model.services.backup import BACKUP_NOTE, backup_problem
from tests.support.doubles.oned import attributes as attrs
from tests.support.maintain.backup import restic
from tests.support.maintain.fixtures import bench
from tests.support.maintain.nightly_backups import DATASTORES, backup_site
from tests.support.maintain.san_backups import add_san, add_stored_vm
from tests.support.waiting import until

__all__ = ["backup_site", "bench", "restic"]  # for pytest

pytestmark = pytest.mark.slow

MIB = 1 << 20
DOMAIN = """<domain type="qemu"><name>one-0</name><memory unit="MiB">32</memory>
<os><type arch="x86_64">hvm</type></os><devices>{disks}</devices></domain>"""
DISK = """<disk type="file"><driver type="{}"/><source file="{}"/><target dev="{}"/></disk>"""
QEMU_CONF = """user = "root"\ngroup = "root"\ndynamic_ownership = 0\nsecurity_driver = "none"
stdio_handler = "file"\nnamespaces = []\ncgroup_controllers = []\nremember_owner = 0\n"""


def add_vm(site, state, *formats):
    """Create VM 0 on node1 with a persistent image of each format; return its disks' files."""
    world = site.bench.oned.world
    template = ""
    for index, image_format in enumerate(formats):
        image_id = site.add_image(f"data{index}")
        world.get("image", image_id).update(persistent=True, format=image_format)
        template += f"DISK=[IMAGE_ID={image_id},DRIVER={image_format},TARGET=vd{'ab'[index]}]\n"
    add_stored_vm(site.bench, "local", template, state)
    site.bench.put("node1", "guests", "")
    folder = site.bench.nodes / "node1" / DATASTORES / "0/0"
    folder.mkdir(parents=True)
    disks = [folder / f"disk.{index}" for index in range(len(formats))]
    for disk, image_format in zip(disks, formats, strict=True):
        subprocess.run(["qemu-img", "create", "-qf", image_format, disk, "4M"], check=True)
    return disks


def saved_members(site, part="images"):
    """Return each member of the last backup's part with its data, read as a restore does."""
    snapshot = site.complete_backups()[-1].snapshots[part]
    data = b"".join(site.restic.read(snapshot, f"/{part}.tar"))
    with tarfile.open(fileobj=io.BytesIO(data), mode="r|") as tar:
        return [(member, tar.extractfile(member).read()) for member in tar]


def guest_view(data, image_format, folder):
    """Return what a guest would read from an image file with this content."""
    (folder / "saved").write_bytes(data)
    convert = ["qemu-img", "convert", "-f", image_format, "-O", "raw", "saved", "view"]
    subprocess.run(convert, cwd=folder, check=True)
    return (folder / "view").read_bytes()


def status_problem(site):
    note = (site.control / BACKUP_NOTE[1:]).read_text()
    with site.bench.running() as running:
        return backup_problem(running.site.backup, 0, note)


def leftovers(site):
    return list((site.bench.nodes / "node1" / DATASTORES).glob("0/.b2ct*"))


@pytest.fixture
def virsh(bench):
    """Run the real libvirt on node1, and return a function that calls its virsh."""
    bench.put("node1", "etc/libvirt/qemu.conf", QEMU_CONF)
    bench.put("node1", "etc/libvirt/libvirtd.conf", 'auth_unix_rw = "none"\n')
    for folder in ("qemu/autostart", "secrets", "nwfilter", "storage/autostart"):
        (bench.nodes / "node1/etc/libvirt" / folder).mkdir(parents=True)
    # Without its packages' system accounts, libvirt needs a user of this name.
    bench.put("node1", "etc/passwd", "root:x:0:0::/:/bin/sh\nlibvirt-qemu:x:1:1::/:/bin/false\n")
    bench.put("node1", "etc/group", "root:x:0:\nlibvirt-qemu:x:1:\nkvm:x:2:\n")
    bench.program(bench.nodes / "node1/bin/virsh", '#!/bin/sh\nexec /usr/bin/virsh "$@"\n')
    (bench.nodes / "node1/var/run").symlink_to("/run")
    daemon = "exec unshare --net --pid --fork --kill-child --mount-proc libvirtd"
    with subprocess.Popen(["ssh", "node1", daemon]) as process:
        try:
            until("libvirt listens", (bench.nodes / "node1/run/libvirt/libvirt-sock").exists)
            yield lambda words: subprocess.check_output(
                ["ssh", "node1", f"virsh {words}"], text=True
            )
        finally:
            process.kill()


def test_running_vm_is_saved_as_it_was_at_one_instant(backup_site, bench, virsh, tmp_path):
    """The guest overwrites both disks whenever the copy of one begins."""
    formats = ("raw", "qcow2")
    add_vm(backup_site, "running", *formats)
    disks = "".join(
        DISK.format(formats[index], f"/{DATASTORES}/0/0/disk.{index}", target)
        for index, target in enumerate(("vda", "vdb"))
    )
    bench.put("node1", "run/domain.xml", DOMAIN.format(disks=disks))
    bench.program(
        bench.nodes / "node1/bin/guest-writes",
        "#!/bin/sh\nfor n in 0 1; do virsh qemu-monitor-command one-0 --hmp"
        ' "qemu-io -d /machine/peripheral/virtio-disk$n/virtio-backend \\"write -P $1 0 1M\\""\n'
        "done >&2\n",
    )
    bench.program(
        bench.nodes / "node1/bin/qemu-img",
        '#!/bin/sh\n[ $1 != convert ] || guest-writes 2\nexec /usr/bin/qemu-img "$@"\n',
    )
    virsh("create --paused /run/domain.xml; guest-writes 1")
    for byte in (b"\1", b"\2"):
        backup_site.backup()
        saved = sorted(saved_members(backup_site), key=lambda pair: pair[0].name)
        assert [member.name for member, _ in saved] == [f"{DATASTORES}/1/data{n}" for n in (0, 1)]
        for (_, data), image_format in zip(saved, formats, strict=True):
            assert guest_view(data, image_format, tmp_path) == (byte * MIB).ljust(4 * MIB, b"\0")
        assert "None" in virsh("domjobinfo one-0") and not leftovers(backup_site)
    # The next backup ends the job of a killed one.
    killer = '#!/bin/sh\n[ $1 != convert ] || kill -9 $PPID\nexec /usr/bin/qemu-img "$@"\n'
    bench.program(bench.nodes / "node1/bin/qemu-img", killer)
    assert "has the copy of" in backup_site.backup(code=1)
    assert "Backup" in virsh("domjobinfo one-0")
    (bench.nodes / "node1/bin/qemu-img").unlink()
    backup_site.backup()
    assert "None" in virsh("domjobinfo one-0") and not leftovers(backup_site)


def test_powered_off_vm_is_saved_from_its_host_and_no_format_is_guessed(backup_site, tmp_path):
    """The guest has written a qcow2 image onto its raw disk. The other disk has a snapshot."""
    raw, chained = add_vm(backup_site, "off", "raw", "qcow2")
    raw.write_bytes(chained.read_bytes().ljust(MIB, b"\0"))
    base = chained.with_name("base")
    base.write_bytes(b"b" * MIB)
    create = ["qemu-img", "create", "-qf", "qcow2", "-b", "base", "-F", "raw", chained]
    subprocess.run(create, check=True)
    backup_site.backup()
    saved = {member.name.rpartition("/")[2]: data for member, data in saved_members(backup_site)}
    assert saved["data0"] == raw.read_bytes()
    assert guest_view(saved["data1"], "qcow2", tmp_path) == base.read_bytes()
    assert not status_problem(backup_site) and not leftovers(backup_site)
    # Give the header extension with the backing file's format an unknown type.
    chained.write_bytes(chained.read_bytes().replace(b"\xe2\x79\x2a\xca", b"\1\1\1\1"))
    assert "base is not stated as raw or qcow2" in backup_site.backup(code=1)


def test_image_on_an_unreachable_host_fails_the_backup_and_status_names_it(backup_site, bench):
    (disk,) = add_vm(backup_site, "off", "raw")
    disk.write_bytes(b"n" * MIB)
    backup_site.backup()
    bench.put("node1", "down")
    assert "the image 0 (data0) is not saved: node1" in backup_site.backup(code=1)
    assert backup_site.saved_files("images") == {"1/data0": "n" * MIB}
    assert "the image 0 (data0) is not saved" in status_problem(backup_site)
    assert "the last backup is incomplete: the image 0" in bench.b2ct("status", code=1).output
    (bench.nodes / "node1/down").unlink()
    backup_site.backup()
    assert not status_problem(backup_site)


def test_copy_stops_before_it_fills_the_hosts_disk(backup_site, bench):
    add_vm(backup_site, "off", "raw")
    (bench.nodes / "node1/run/data").write_bytes(b"d" * 3 * MIB)
    folder = f"/{DATASTORES}/0"
    bench.program(
        bench.nodes / "node1/bin/runuser",
        f"#!/bin/sh\nmount -t tmpfs -o size=3100k none {folder}; mkdir {folder}/0\n"
        f'cp /run/data {folder}/0/disk.0; shift 3; exec "$@"\n',
    )
    assert "has no room for a temporary copy" in backup_site.backup(code=1)


def test_vm_that_starts_during_the_copy_is_not_saved_torn(backup_site, bench, monkeypatch):
    add_vm(backup_site, "off", "raw")
    monkeypatch.setattr("b2ct.maintain.backups.backup_attached.is_still_stored", lambda *_: False)
    assert "was started during the backup" in backup_site.backup(code=1)
    assert backup_site.saved_files("images") == {}


def test_powered_off_vm_on_shared_storage_is_saved_in_place_with_snapshots(backup_site, bench):
    attrs.put(bench.oned.world.get("datastore", 1)["template"], "TM_MAD", "qcow2")
    add_vm(backup_site, "off", "qcow2")
    bench.put("control1", f"{DATASTORES}/1/data0.snap/1", "later")
    backup_site.backup()
    assert backup_site.saved_files("images") == {
        "1/data0": "data of data0",
        "1/data0.snap/1": "later",
    }


def test_image_of_the_lvm_driver_is_saved_as_a_thin_volume(backup_site, bench, monkeypatch):
    add_san(bench, "lvm", driver="lvm", volume_group="vg-one-1")
    (disk,) = add_vm(backup_site, "off", "raw")
    datastore = bench.oned.world.get("datastore", 1)
    attrs.put(datastore["template"], "DS_MAD", "lvm")
    datastore["ds_mad"] = "lvm"
    bench.program(bench.nodes / "bin/lvm", "#!/bin/sh\n")
    # Read it from the host, as for a running VM.
    monkeypatch.setattr("b2ct.maintain.backups.backup_listing._resting_vm", lambda *_: None)
    disk.write_bytes(bytes(MIB) + b"v" * MIB + bytes(MIB))
    backup_site.backup()
    ((member, data),) = saved_members(backup_site, "volumes")
    assert (member.name, member.gname) == ("dev/vg-one-1/img-one-0", "img-one-0-pool")
    assert data == disk.read_bytes()


def test_persistent_image_on_ceph_fails_the_backup_unless_it_is_omitted(backup_site, bench):
    add_vm(backup_site, "running", "raw")
    datastore = bench.oned.world.get("datastore", 1)
    attrs.put(datastore["template"], "DS_MAD", "ceph")
    datastore["ds_mad"] = "ceph"
    assert "(data0) is not saved: b2ct cannot read the datastore" in backup_site.backup(code=1)
    assert "(data0)" in status_problem(backup_site)
    backup_site.configure(omit_datastores=["default"])
    backup_site.backup()
    assert not status_problem(backup_site)


@pytest.mark.parametrize("driver", ["local", "fs_lvm_ssh"])
def test_undeployed_vms_image_does_not_count_without_its_newer_copy(backup_site, bench, driver):
    """The VM's folder is missing, and so is a SAN for its volume."""
    attrs.put(bench.oned.world.get("datastore", 1)["template"], "TM_MAD", driver)
    add_vm(backup_site, "undeployed", "raw")
    bench.oned.world.get("vm", 0)["history"][-1]["TM_MAD"] = driver
    backup_site.backup(code=1)
    assert "machine 0" in status_problem(backup_site)
