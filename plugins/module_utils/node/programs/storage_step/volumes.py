"""Create, grow and copy logical volumes in retryable steps, without exposing old data."""

from pathlib import Path

from ...storage_drivers import is_thin, locked_group
from ...vms import size_of
from .attempts import creating_volume
from .hosts import StepError, call_helper, run_on
from .image_files import is_luks
from .lvm import MIB, Volume, volume_of
from .step import Step, split_location


def create(step: Step) -> int:
    """Run an LVM driver's ``clone``, ``ln``, ``mkimage`` or ``mkswap`` on zeroed storage.

    A new thick volume would expose the LUN's old data. So it is created and zeroed here, and the
    script's own ``lvcreate`` is overridden. The third argument from the end is the disk's
    ``HOST:PATH``.
    """
    host, path = split_location(step.arguments[-3])
    if step.driver == "lvm":
        call_helper(host, "unlink_disk", path)  # the script's ln -s would fail on an old link
        if step.action == "ln":
            return step.run()
    volume = volume_of(step, host, path)
    if volume.name.startswith("img-"):
        # The script would fail, and then remove the image.
        raise StepError("the driver lvm cannot copy an image to a read-only disk. Remove READONLY")
    is_copy = step.action in ("clone", "ln")
    with creating_volume(step, volume, path):
        if step.driver == "lvm" or (step.driver == "fs_lvm" and is_copy):
            exit_code = step.run()  # a thin pool or qemu-img provides the zeros
        elif is_thin(step.disk(path)):
            exit_code = step.run()
            if exit_code == 0 and not volume.is_thin():
                raise StepError("this driver has no thin volumes. Remove LVM_THIN_ENABLE")
        else:
            # The scripts skip an image's holes, and ignore a failure to zero a volatile disk.
            volume.create(_size_for_image(step, path) if is_copy else int(step.arguments[0]) * MIB)
            volume.zero()
            exit_code = step.run(commands={"LVCREATE": "lvscan; :"})
        if exit_code:
            raise StepError(f"the driver could not create {volume}")
    return 0


def _size_for_image(step: Step, path: Path) -> int:
    """Return the size in bytes that ``fs_lvm_ssh/clone`` gives a volume.

    That is the disk's ``SIZE``, plus 4 MiB for the header of a LUKS image. It is at least the image
    file's size, rounded up to a whole MiB.
    """
    image = split_location(step.arguments[0])[1]
    header_mib = 4 if is_luks(image) else 0
    file_mib = -(-image.stat().st_size // MIB)
    return max(size_of(step.disk(path), "SIZE") + header_mib, file_mib) * MIB


def resize(step: Step) -> int:
    """Run ``resize``. For a thick volume, zero the new extents before adding them.

    The scripts grow a thick volume first and zero it later. After an interruption, the guest would
    see the LUN's old data, and a retry could not tell that from the guest's own data.
    """
    volume = volume_of(step, *split_location(step.arguments[0]))
    size_bytes = int(step.arguments[1]) * MIB
    extra_bytes = size_bytes - volume.size()
    if extra_bytes <= 0:
        return 0
    if volume.is_thin():
        return step.run()
    scratch_volume = volume.with_suffix("_grow")
    scratch_volume.remove()
    scratch_volume.create(extra_bytes)
    scratch_volume.zero()
    with locked_group(volume.group):
        extents = scratch_volume.field("seg_pe_ranges").split()
        volume.lvm("lvremove", "-y", scratch_volume)
        volume.lvm("lvextend", f"-L{size_bytes}B", volume, *extents)
    return 0


def copy_to_group(step: Step, source: Volume, target: Volume, path: Path) -> None:
    """Copy a thick volume including its zero blocks, which ``fs_lvm_ssh/mv`` would skip."""
    with creating_volume(step, target, path), source.temporarily_active(step.notes):
        target.create(source.size())
        run_on(
            target.host, "dd", f"if={source.device}", f"of={target.device}", "bs=1M", "conv=fsync"
        )
