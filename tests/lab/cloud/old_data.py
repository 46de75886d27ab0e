"""The stage that places new disks on used storage, and checks that guests see no old data."""

from __future__ import annotations

from tests.lab import marker
from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.variants import HOSTS, TEMPLATE, WWID
from tests.lab.cloud.vm import DONE, RUNNING, Vm
from tests.lab.marker import MARKER

_LUN = f"/dev/disk/by-id/dm-uuid-mpath-{WWID}"
_SPARSE_FILE = "/var/tmp/sparse.raw"
_IMAGE_TEXT = "new"
#: As large as all other disks together, which reuse its space in the second VM.
_PERSISTENT_MIB = 28
_RESIZED_MIB = 8


def no_old_data(cloud: LabCloud) -> None:
    """New disks contain neither old data of the LUN nor data of a deleted VM.

    The free space is first filled with ``MARKER``. The first VM also fills a persistent disk with
    it, and the second VM's disks reuse that space.
    """
    cloud.await_hosts()
    _assert_used_lun(cloud)
    _mark_free_extents(cloud)
    # A size of 3 MiB ends in the middle of an extent.
    cloud.output_of(
        cloud.front_end(), f"echo {_IMAGE_TEXT} >{_SPARSE_FILE}; truncate -s 3M {_SPARSE_FILE}"
    )
    sparse_id = cloud.create_image("sparse", f"PATH={_SPARSE_FILE}")
    datablock_id = cloud.create_image("datablock", "SIZE=4\nFORMAT=raw")
    persistent_id = cloud.create_image(
        "used", f"SIZE={_PERSISTENT_MIB}\nFORMAT=raw\nPERSISTENT=YES"
    )
    disks = {
        "sparse": f"IMAGE_ID={sparse_id}",
        "datablock": f"IMAGE_ID={datablock_id}",
        "grown": f"IMAGE_ID={sparse_id},SIZE={_RESIZED_MIB}",
        "volatile": "TYPE=fs,FORMAT=raw,SIZE=4",
    }

    first_vm = _start_with_clean_disks(cloud, {"persistent": f"IMAGE_ID={persistent_id}"} | disks)
    first_vm.shell(f"yes {MARKER} | head -c {1 << 20} >/run/marker")
    first_vm.shell(f"for _ in $(seq {_PERSISTENT_MIB}); do cat /run/marker; done >/dev/vdb; sync")
    assert MARKER in _nonzero_content(first_vm, "vdb")
    first_vm.act("terminate-hard", DONE)
    cloud.await_image(persistent_id)
    cloud.delete_image(persistent_id)

    second_vm = _start_with_clean_disks(cloud, disks)
    second_vm.act("terminate-hard", DONE)
    for image_id in (sparse_id, datablock_id):
        cloud.delete_image(image_id)


def _assert_used_lun(cloud: LabCloud) -> None:
    """Assert that the LUN started with old data; LVM never touches its last MiB."""
    (lun,) = marker.luns(cloud.lab)
    last_sector = lun.stat().st_size // 512 - 1
    for host in HOSTS:
        assert MARKER in cloud.output_of(host, f"dd if={_LUN} skip={last_sector} iflag=direct")


def _mark_free_extents(cloud: LabCloud) -> None:
    """Fill the free LVM extents with the marker again.

    The drivers have zeroed the volumes of earlier stages, and LVM reuses their extents first.
    """
    (lun,) = marker.luns(cloud.lab)
    segments = cloud.output_of(
        HOSTS[0],
        f"pvs {_LUN} --segments --select segtype=free --noheadings --nosuffix --units b"
        " --options pe_start,vg_extent_size,pvseg_start,pvseg_size",
    )
    for segment in segments.splitlines():
        offset, extent_size, first_extent, extents = map(int, segment.split())
        start = offset + first_extent * extent_size
        marker.fill(lun, start, start + extents * extent_size)


def _start_with_clean_disks(cloud: LabCloud, disks: dict[str, str]) -> Vm:
    """Start a VM with these disks, grow its datablock, and assert that none shows old data.

    ``disks`` maps a name to the disk's attributes. Each disk must hold only zeros, apart from the
    text of the image behind "sparse" and "grown".
    """
    devices = {name: f"vd{letter}" for name, letter in zip(disks, "bcdef", strict=False)}
    lines = [f"DISK=[{disks[name]},TARGET={device}]" for name, device in devices.items()]
    vm = Vm.start(cloud, "new-disks", "\n".join([f"DISK=[IMAGE={TEMPLATE}]", *lines]))
    assert _size_mib(vm, devices["grown"]) == _RESIZED_MIB
    _resize(vm, devices["datablock"])
    contents = {name: _nonzero_content(vm, device) for name, device in devices.items()}
    assert contents == dict.fromkeys(disks, "") | {"sparse": _IMAGE_TEXT, "grown": _IMAGE_TEXT}, (
        contents
    )
    return vm


def _resize(vm: Vm, device: str) -> None:
    """Grow a disk of a running VM, and wait until the guest sees the new size."""
    disk_id = int(vm.info_text(f"TEMPLATE/DISK[TARGET='{device}']/DISK_ID"))
    vm.cloud.call("vm.diskresize", vm.id, disk_id, str(_RESIZED_MIB))
    vm.await_state(RUNNING)
    assert vm.info_text("USER_TEMPLATE/ERROR") == ""
    until("the guest sees the new size", lambda: _size_mib(vm, device) == _RESIZED_MIB)


def _size_mib(vm: Vm, device: str) -> int:
    return int(vm.shell(f"cat /sys/block/{device}/size")) // 2048


def _nonzero_content(vm: Vm, device: str) -> str:
    """Return the first 40 non-zero bytes of a disk."""
    return vm.shell(f"test -b /dev/{device} && tr -d '\\0' </dev/{device} | head -c 40")
