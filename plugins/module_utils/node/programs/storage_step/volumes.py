"""Complete what the drivers ``fs_lvm`` and ``fs_lvm_ssh`` do with a disk's logical volume."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ...machines import read_machine
from ...storage_drivers import is_thin
from ...user_text import text_of
from .step import Step, StepError, location, oned, run_on

_DISK_RESIZE_UNDEPLOYED = 64


def _volume(disk: Path) -> str:
    """Return the volume of a disk with the path ``…/DATASTORE/VM/disk.NUMBER``."""
    return f"vg-one-{disk.parent.parent.name}/lv-one-{disk.parent.name}-{disk.suffix[1:]}"


@contextmanager
def activated(host: str, disk: Path) -> "Iterator[None]":
    """Let the volume of a disk that no VM uses be active on a host."""
    run_on(host, "sudo", "-n", "lvchange", "-K", "-ay", _volume(disk))
    try:
        yield
    finally:
        with suppress(StepError):  # the step may have removed it
            run_on(host, "sudo", "-n", "lvchange", "-an", _volume(disk))


def resize(step: Step) -> int:
    """Run ``resize``, which cannot zero the added space of an inactive volume."""
    host, disk = location(step.arguments[0])
    vm = read_machine(oned(), int(step.arguments[2]))
    if vm.lcm != _DISK_RESIZE_UNDEPLOYED:
        return step.run()
    with activated(host, disk):
        return step.run()


def clone(step: Step) -> int:
    """Run ``clone`` or ``ln`` of fs_lvm_ssh, and zero what it has left of older volumes.

    It copies the image's file unconverted, but zeroes only from the size in the file's header on.
    """
    code = step.run()
    image = location(step.arguments[0])[1]
    host, disk = location(step.arguments[1])
    if code or _is_raw(image):
        return code
    vm = read_machine(oned(), int(step.arguments[2]))
    disks = {text_of(entry, "DISK_ID"): entry for entry in vm.element.findall("TEMPLATE/DISK")}
    if not is_thin(disks[disk.suffix[1:]]):
        start = image.stat().st_size
        count = int(run_on(host, "blockdev", "--getsize64", disk)) - start
        flags = ("bs=1M", "iflag=count_bytes", "oflag=seek_bytes", "conv=notrunc,fsync")
        run_on(host, "dd", "if=/dev/zero", f"of={disk}", f"seek={start}", f"count={count}", *flags)
    return 0


def _is_raw(image: Path) -> bool:
    done = subprocess.run(
        ["qemu-img", "info", "--output=json", str(image)],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        check=False,
    )
    return done.returncode == 0 and json.loads(done.stdout.decode())["format"] == "raw"
