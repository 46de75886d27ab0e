"""Write an image to a USB stick, and to nothing else.

The admin names the stick by its stable name, and confirms it by model and serial number. A disk
that may not be a free USB stick is refused. The written data is read back from the device itself.
The first MiB, which holds the partition table, is cleared first and written last: so a stick looks
empty, and is not bootable, if writing was interrupted.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import stat
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from iso_builder.copying import write_all
from iso_builder.devices import BlockDevice, Host, list_devices, resolve_name
from iso_builder.errors import MediaError
from iso_builder.progress import Progress, silent

#: The usual maximum size of sticks; disks with data are often larger.
SIZE_LIMIT = 256 * 10**9
_HEAD = 1 << 20
_CHUNK = 4 << 20
_BLKGETSIZE64 = 0x80081272
_BLKRRPART = 0x125F
_UNPLUGGED = {errno.EIO, errno.ENODEV, errno.ENXIO, errno.ENOMEDIUM, errno.EREMOTEIO}
_SHOWN = 5

Confirm = Callable[[BlockDevice], bool]


@dataclass(frozen=True)
class WriteResult:
    """The result of writing. ``written`` is in bytes and 0 for a dry run; times are in seconds."""

    device: BlockDevice
    written: int
    write_s: float
    verify_s: float
    partitions_reread: bool


def choose_target(
    target: Path, image_size: int, *, size_limit: int = SIZE_LIMIT, host: Host | None = None
) -> BlockDevice:
    """Return the stick that ``target`` names, or refuse it with all reasons.

    ``target`` must be a link in ``/dev/disk/by-id`` or ``by-path``: ``/dev/sdX`` may be another
    disk when it is plugged in the next time.
    """
    host = host or Host()
    devices = list_devices(host)
    device = _named(target, devices, host)
    reasons = list(_reasons(device, image_size, size_limit))
    if reasons:
        raise MediaError(
            f"will not write to {target.name} ({describe(device)}):\n  " + "\n  ".join(reasons),
            "b2ct usb list shows the USB keys that can be written to",
        )
    return device


def describe(device: BlockDevice) -> str:
    """Return a text about a device: vendor, model, serial number, size and path."""
    what = " ".join(part for part in (device.vendor, device.model) if part) or "unknown model"
    serial = f", serial {device.serial}" if device.serial else ""
    return f"{what}{serial}, {device.size / 1e9:.1f} GB, {device.path}"


def refusals(device: BlockDevice) -> tuple[str, ...]:
    """Return the reasons why no image can be written to a device; empty for a usable stick."""
    return tuple(_reasons(device, 0, SIZE_LIMIT))


def write_image(
    image: Path,
    target: Path,
    *,
    confirm: Confirm,
    progress: Progress = silent,
    dry_run: bool = False,
    size_limit: int = SIZE_LIMIT,
    host: Host | None = None,
) -> WriteResult:
    """Write ``image`` to the stick ``target`` and verify it by reading it back.

    :param target: a link in ``/dev/disk/by-id`` or ``/dev/disk/by-path``.
    :param confirm: is called once, after all checks and before anything is opened for writing.
    :param dry_run: do all checks and confirm, but open the stick only for reading.
    :raises MediaError: if the stick is refused or not confirmed, writing fails, or the stick
    returns other
        data than was written.
    """
    host = host or Host()
    source, size = _open_image(image)
    try:
        device = choose_target(target, size, size_limit=size_limit, host=host)
        if not confirm(device):
            raise MediaError("not confirmed: nothing was written", "type model and serial exactly")
        handle = _open_device(target, device, size, size_limit, host, dry_run=dry_run)
        try:
            if dry_run:
                return WriteResult(device, 0, 0.0, 0.0, partitions_reread=False)
            return _write(source, size, handle, device, progress)
        finally:
            os.close(handle)
    finally:
        os.close(source)


def _named(target: Path, devices: tuple[BlockDevice, ...], host: Host) -> BlockDevice:
    name = resolve_name(host, target)
    matches = (device for device in devices if name == device.name or name in device.partitions)
    whole = next(matches, None)
    if whole is None:
        raise MediaError(
            f"{target} is not a disk of this workstation",
            "plug in the USB key; b2ct usb list shows its name",
        )
    stable = f"use {whole.stable_name}" if whole.stable_name else "it has no name in /dev/disk"
    if target.parent not in {host.by_id, host.by_path}:
        raise MediaError(
            f"{target} is not a stable name: it may be another disk tomorrow",
            f"{stable} ({describe(whole)})",
        )
    if whole.twins and target.parent == host.by_id:
        alike = [device for device in devices if device.name in {whole.name, *whole.twins}]
        listed = "".join(f"\n  {device.stable_name}: {describe(device)}" for device in alike)
        raise MediaError(
            f"{target} may be any of {len(alike)} USB keys that have the same serial "
            f"number:{listed}",
            "name the USB key by its port, as above, or unplug the others",
        )
    if name != whole.name:
        raise MediaError(f"{target} is a partition, an image takes a whole USB key", stable)
    return whole


def _reasons(device: BlockDevice, image_size: int, size_limit: int) -> Iterator[str]:
    if device.system_mounts:
        yield f"it holds the running system ({', '.join(device.system_mounts)})"
    others = [mount for mount in device.mounts if mount not in device.system_mounts]
    if others:
        yield f"it is mounted at {', '.join(others)}: unmount it first"
    if device.swaps:
        yield f"it is used as swap ({', '.join(device.swaps)})"
    if device.holders:
        yield f"it is part of {', '.join(device.holders)} (LVM, RAID, encryption or btrfs)"
    if device.bus != "usb":
        yield f"it is not a USB device (bus: {device.bus or 'unknown'})"
    if not device.removable:
        yield "it is a fixed disk, not a removable medium"
    if device.size == 0:
        yield "it has no medium"
    elif device.size < image_size:
        yield f"it has {device.size} bytes, the image has {image_size}"
    if device.size > size_limit:
        yield (
            f"it has {device.size / 1e9:.0f} GB, more than {size_limit / 1e9:.0f} GB, which is"
            " large for a USB key: raise the limit if it really is one"
        )
    if device.read_only:
        yield "it is write-protected"
    if not device.phrase:
        yield "it reports neither model nor serial number, so it cannot be confirmed"


def _open_image(image: Path) -> tuple[int, int]:
    try:
        handle = os.open(image, os.O_RDONLY)
    except OSError as error:
        message = f"cannot read {image}: {error.strerror}"
        raise MediaError(message, "name an image that b2ct built, or an ISO") from error
    status = os.fstat(handle)
    if not stat.S_ISREG(status.st_mode) or not status.st_size or status.st_size % 512:
        os.close(handle)
        raise MediaError(
            f"{image} is not a disk image: it is not a regular file of whole sectors",
            "name an image that b2ct built, or an ISO",
        )
    return handle, status.st_size


def _open_device(
    target: Path, device: BlockDevice, size: int, size_limit: int, host: Host, *, dry_run: bool
) -> int:
    """Open the stick exclusively, then check that it is still the confirmed one."""
    mode = os.O_RDONLY if dry_run else os.O_RDWR
    flags = mode | os.O_EXCL | os.O_CLOEXEC
    try:
        try:
            handle = os.open(target, flags | os.O_DIRECT)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            handle = os.open(target, flags)  # a driver without direct access
    except OSError as error:
        hints = {
            errno.EACCES: "run it as root, or as a member of the group that owns the device",
            errno.EBUSY: "something uses it: unmount it, and close file managers",
            errno.EROFS: "move its write-protection switch",
        }
        hint = hints.get(error.errno or 0, "plug it in again")
        raise MediaError(f"cannot open {target}: {error.strerror}", hint) from error
    try:
        status = os.fstat(handle)
        now = choose_target(target, size, size_limit=size_limit, host=host)
        number = (os.major(status.st_rdev), os.minor(status.st_rdev))
        same = stat.S_ISBLK(status.st_mode) and number == device.number
        if not same or now.identity != device.identity or _length(handle) != device.size:
            raise MediaError(
                f"{target} is no longer the device that was confirmed",
                "leave the USB key plugged in, and start again",
            )
    except BaseException:
        os.close(handle)
        raise
    return handle


def _length(handle: int) -> int:
    buffer = bytearray(8)
    fcntl.ioctl(handle, _BLKGETSIZE64, buffer)
    length: int = struct.unpack("=Q", buffer)[0]
    return length


def _write(
    source: int, size: int, handle: int, device: BlockDevice, progress: Progress
) -> WriteResult:
    stick = _Stick(source, size, handle, device.logical_block)
    try:
        begun = time.monotonic()
        stick.empty_head()
        stick.copy(stick.head, size, progress)
        written = time.monotonic()
        stick.verify(stick.head, size, progress)
        stick.copy(0, stick.head)
        stick.verify(0, stick.head)
        ended = time.monotonic()
    except KeyboardInterrupt:
        message = f"interrupted: {device.path} is incomplete and will not boot"
        raise MediaError(message, "write it again") from None
    except OSError as error:
        gone = "was it unplugged? " if error.errno in _UNPLUGGED else ""
        raise MediaError(
            f"writing to {device.path} failed: {error.strerror}; the USB key is incomplete and"
            " will not boot",
            f"{gone}plug it in again and repeat, or use another USB key",
        ) from error
    return WriteResult(
        device,
        written=size,
        write_s=written - begun,
        verify_s=ended - written,
        partitions_reread=stick.reread_partitions(),
    )


class _Stick:
    """The open stick and the open image.

    Direct access needs memory, offsets and lengths in whole blocks: an anonymous map is
    page-aligned, and a last half block is filled up with zeros.
    """

    def __init__(self, source: int, size: int, handle: int, block: int) -> None:
        self._source = source
        self.head = min(_HEAD, size)  #: bytes that are emptied first and written last
        self._handle = handle
        self._block = block
        self._direct = bool(fcntl.fcntl(handle, fcntl.F_GETFL) & os.O_DIRECT)
        self._expected = mmap.mmap(-1, _CHUNK)
        self._actual = mmap.mmap(-1, _CHUNK)

    def empty_head(self) -> None:
        """Remove the old partition table."""
        zeros = mmap.mmap(-1, self._whole(self.head))
        write_all(self._handle, memoryview(zeros), 0)
        os.fsync(self._handle)

    def copy(self, start: int, end: int, progress: Progress | None = None) -> None:
        """Write the image's bytes from ``start`` to ``end`` and flush them to the device."""
        for offset, length in self._chunks(start, end):
            chunk = memoryview(self._expected)[: self._whole(length)]
            write_all(self._handle, chunk, offset)
            if not self._direct:
                os.fdatasync(self._handle)  # otherwise the progress would be that of the cache
            if progress:
                progress("writing", offset + length - start, end - start)
        os.fsync(self._handle)

    def verify(self, start: int, end: int, progress: Progress | None = None) -> None:
        """Read the device, not the cache, and compare it with the image."""
        if not self._direct:
            os.posix_fadvise(self._handle, 0, 0, os.POSIX_FADV_DONTNEED)
        wrong = 0
        first: list[int] = []
        for offset, length in self._chunks(start, end):
            self._read(self._whole(length), offset)
            if self._actual[:length] != self._expected[:length]:
                for sector in self._differing(offset, length):
                    wrong += 1
                    if len(first) < _SHOWN:
                        first.append(sector)
            if progress:
                progress("verifying", offset + length - start, end - start)
        if wrong:
            shown = ", ".join(f"{sector:,}" for sector in first)
            self.empty_head()
            raise MediaError(
                f"the data read back differs from what was written: {wrong:,} sectors"
                f" of 512 bytes differ (the first: {shown});"
                " the USB key is incomplete and will not boot",
                "the USB key is defective or smaller than it claims: use another one",
            )

    def reread_partitions(self) -> bool:
        """Let the kernel read the new partitions; False if the stick must be plugged in again."""
        try:
            fcntl.ioctl(self._handle, _BLKRRPART)
        except OSError:
            return False
        return True

    def _chunks(self, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Read the image piece by piece into ``_expected``; yield offset and length."""
        offset = start
        while offset < end:
            length = min(_CHUNK, end - offset)
            view = memoryview(self._expected)
            filled = 0
            while filled < length:
                count = os.preadv(self._source, [view[filled:length]], offset + filled)
                if count == 0:
                    raise MediaError(
                        "the image became shorter while it was written; the USB key is incomplete"
                        " and will not boot",
                        "build the image again, then write it",
                    )
                filled += count
            padded_length = self._whole(length)
            if length < padded_length:
                view[length:padded_length] = bytes(padded_length - length)
            yield offset, length
            offset += length

    def _whole(self, length: int) -> int:
        return -(-length // self._block) * self._block

    def _read(self, length: int, offset: int) -> None:
        view = memoryview(self._actual)
        done = 0
        while done < length:
            count = os.preadv(self._handle, [view[done:length]], offset + done)
            if count == 0:
                raise OSError(errno.EIO, "the device ended early")
            done += count

    def _differing(self, offset: int, length: int) -> Iterator[int]:
        for at in range(0, length, 512):
            sector = slice(at, at + 512)
            if self._actual[sector] != self._expected[sector]:
                yield (offset + at) // 512
