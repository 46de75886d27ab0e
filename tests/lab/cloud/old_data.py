"""The stage in which new disks lie on old data, and the guest must not see it."""

from __future__ import annotations

from tests.lab import marker
from tests.lab.cloud.cloud import Cloud, until
from tests.lab.cloud.variants import HOSTS, TEMPLATE, WWID
from tests.lab.cloud.vm import DONE, RUNNING, Vm
from tests.lab.marker import MARKER

_LUN = f"/dev/disk/by-id/dm-uuid-mpath-{WWID}"
_FILE = "/var/tmp/sparse.raw"
_TEXT = "new"
#: As large as the other disks together, which take its place in the second VM.
_PERSISTENT_MIB = 28
_RESIZED_MIB = 8


def no_old_data(cloud: Cloud) -> None:
    cloud.await_hosts()
    _assert_used_lun(cloud)
    _mark_free_extents(cloud)
    # It ends within an extent.
    cloud.said(cloud.front_end(), f"echo {_TEXT} >{_FILE}; truncate -s 3M {_FILE}")
    sparse = cloud.create_image("sparse", f"PATH={_FILE}")
    datablock = cloud.create_image("datablock", "SIZE=4\nFORMAT=raw")
    persistent = cloud.create_image("used", f"SIZE={_PERSISTENT_MIB}\nFORMAT=raw\nPERSISTENT=YES")
    disks = {
        "sparse": f"IMAGE_ID={sparse}",
        "datablock": f"IMAGE_ID={datablock}",
        "grown": f"IMAGE_ID={sparse},SIZE={_RESIZED_MIB}",
        "volatile": "TYPE=fs,FORMAT=raw,SIZE=4",
    }

    first = _start_with_clean_disks(cloud, {"persistent": f"IMAGE_ID={persistent}"} | disks)
    first.shell(f"yes {MARKER} | head -c {1 << 20} >/run/marker")
    first.shell(f"for _ in $(seq {_PERSISTENT_MIB}); do cat /run/marker; done >/dev/vdb; sync")
    assert MARKER in _content(first, "vdb")
    first.act("terminate-hard", DONE)
    cloud.await_image(persistent)
    cloud.delete_image(persistent)

    second = _start_with_clean_disks(cloud, disks)
    second.act("terminate-hard", DONE)
    for image in (sparse, datablock):
        cloud.delete_image(image)


def _assert_used_lun(cloud: Cloud) -> None:
    """The last MiB lies behind the last extent, so it is still as the lab has created it."""
    (lun,) = marker.luns(cloud.lab)
    last_sector = lun.stat().st_size // 512 - 1
    for host in HOSTS:
        assert MARKER in cloud.said(host, f"dd if={_LUN} skip={last_sector} iflag=direct")


def _mark_free_extents(cloud: Cloud) -> None:
    """The drivers have zeroed the volumes of earlier stages, and LVM reuses their extents first."""
    (lun,) = marker.luns(cloud.lab)
    segments = cloud.said(
        HOSTS[0],
        f"pvs {_LUN} --segments --select segtype=free --noheadings --nosuffix --units b"
        " --options pe_start,vg_extent_size,pvseg_start,pvseg_size",
    )
    for segment in segments.splitlines():
        offset, extent_size, first_extent, extents = map(int, segment.split())
        start = offset + first_extent * extent_size
        marker.fill(lun, start, start + extents * extent_size)


def _start_with_clean_disks(cloud: Cloud, disks: dict[str, str]) -> Vm:
    """Start a VM, and enlarge its datablock. Each disk must hold its image's text and zeros."""
    devices = {name: f"vd{letter}" for name, letter in zip(disks, "bcdef", strict=False)}
    lines = [f"DISK=[{disks[name]},TARGET={device}]" for name, device in devices.items()]
    vm = Vm.start(cloud, "new-disks", "\n".join([f"DISK=[IMAGE={TEMPLATE}]", *lines]))
    assert _size_mib(vm, devices["grown"]) == _RESIZED_MIB
    _resize(vm, devices["datablock"])
    contents = {name: _content(vm, device) for name, device in devices.items()}
    assert contents == dict.fromkeys(disks, "") | {"sparse": _TEXT, "grown": _TEXT}, contents
    return vm


def _resize(vm: Vm, device: str) -> None:
    disk = int(vm.shown(f"TEMPLATE/DISK[TARGET='{device}']/DISK_ID"))
    vm.cloud.call("vm.diskresize", vm.id, disk, str(_RESIZED_MIB))
    vm.await_state(RUNNING)
    assert vm.shown("USER_TEMPLATE/ERROR") == ""
    until("the guest sees the new size", lambda: _size_mib(vm, device) == _RESIZED_MIB)


def _size_mib(vm: Vm, device: str) -> int:
    return int(vm.shell(f"cat /sys/block/{device}/size")) // 2048


def _content(vm: Vm, device: str) -> str:
    """Return the first bytes of a disk that are not zero."""
    return vm.shell(f"test -b /dev/{device} && tr -d '\\0' </dev/{device} | head -c 40")
