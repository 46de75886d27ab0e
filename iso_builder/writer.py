"""Write an image to a USB key, and refuse every other disk.

The admin selects the USB key by its stable name, and confirms it by model and serial number. Any
disk that might not be an unused USB key is refused. The written data is read back from the device
itself. The first MiB, which holds the partition table, is cleared first and written last, so that
an interrupted write leaves a USB key that looks empty and does not boot.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import mmap
import os
import stat
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from iso_builder.copying import write_all
from iso_builder.devices import BlockDevice, Host, list_devices, resolve_name
from iso_builder.errors import MediaError
from iso_builder.progress import Progress, silent

#: The usual maximum size of USB keys, in bytes; disks that hold data are often larger.
SIZE_LIMIT = 256 * 10**9
_HEAD_BYTES = 1 << 20
_CHUNK_BYTES = 4 << 20
_BLKRRPART = 0x125F
_UNPLUGGED_ERRNOS = {errno.EIO, errno.ENODEV, errno.ENXIO, errno.ENOMEDIUM, errno.EREMOTEIO}
_MAX_LISTED_SECTORS = 5

Confirm = Callable[[BlockDevice], bool]


@dataclass(frozen=True)
class ExpectedImage:
    """The size in bytes and the SHA256 that an image had when it was built, from ``manifest``."""

    manifest: Path
    size: int
    sha256: str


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
    """Return the USB key that ``target`` names, or refuse it with all reasons.

    ``target`` must be a link in ``/dev/disk/by-id`` or ``by-path``: ``/dev/sdX`` may be another
    disk when it is plugged in the next time.
    """
    host = host or Host()
    devices = list_devices(host)
    device = _resolve_target(target, devices, host)
    reasons = list(_refusal_reasons(device, image_size, size_limit))
    if reasons:
        raise MediaError(
            f"will not write to {target.name} ({describe(device)}):\n  " + "\n  ".join(reasons),
            "b2ct usb list shows the USB keys that can be written to",
        )
    return device


def describe(device: BlockDevice) -> str:
    """Return one line about a device: vendor, model, serial number, size and path."""
    product = " ".join(part for part in (device.vendor, device.model) if part) or "unknown model"
    serial = f", serial {device.serial}" if device.serial else ""
    return f"{product}{serial}, {device.size / 1e9:.1f} GB, {device.path}"


def refusals(device: BlockDevice) -> tuple[str, ...]:
    """Return the reasons why no image can be written to a device; none for a usable USB key."""
    return tuple(_refusal_reasons(device, 0, SIZE_LIMIT))


def write_image(
    image: Path,
    target: Path,
    *,
    confirm: Confirm,
    expected: ExpectedImage | None = None,
    progress: Progress = silent,
    dry_run: bool = False,
    size_limit: int = SIZE_LIMIT,
    host: Host | None = None,
) -> WriteResult:
    """Write ``image`` to the USB key ``target``, and verify it by reading it back.

    ``target`` is a link in ``/dev/disk/by-id`` or ``/dev/disk/by-path``. ``confirm`` is called
    once, after all checks and before anything is opened for writing. With ``dry_run``, all checks
    and the confirmation run, but the USB key is opened only for reading.

    :raises MediaError: if the image is not the ``expected`` one, the USB key is refused or not
    confirmed, writing fails, or the data read back differs from what was written.
    """
    host = host or Host()
    image_fd, size = _open_image(image)
    try:
        device = choose_target(target, size, size_limit=size_limit, host=host)
        if expected:
            _check_image(image, image_fd, size, expected, progress)
        if not confirm(device):
            raise MediaError("not confirmed: nothing was written", "type model and serial exactly")
        device_fd = _open_device(target, device, size, size_limit, host, dry_run=dry_run)
        try:
            if dry_run:
                return WriteResult(device, 0, 0.0, 0.0, partitions_reread=False)
            return _write_and_verify(image_fd, size, device_fd, device, progress)
        finally:
            os.close(device_fd)
    finally:
        os.close(image_fd)


def _resolve_target(target: Path, devices: tuple[BlockDevice, ...], host: Host) -> BlockDevice:
    """Return the disk that ``target`` links to; refuse partitions and unreliable names."""
    name = resolve_name(host, target)
    matches = (device for device in devices if name == device.name or name in device.partitions)
    disk = next(matches, None)
    if disk is None:
        raise MediaError(
            f"{target} is not a disk of this workstation",
            "plug in the USB key; b2ct usb list shows its name",
        )
    name_hint = f"use {disk.stable_name}" if disk.stable_name else "it has no name in /dev/disk"
    if target.parent not in {host.by_id, host.by_path}:
        raise MediaError(
            f"{target} is not a stable name: it may be another disk tomorrow",
            f"{name_hint} ({describe(disk)})",
        )
    if disk.twins and target.parent == host.by_id:
        twins = [device for device in devices if device.name in {disk.name, *disk.twins}]
        twin_list = "".join(f"\n  {device.stable_name}: {describe(device)}" for device in twins)
        raise MediaError(
            f"{target} may be any of {len(twins)} USB keys that have the same serial "
            f"number:{twin_list}",
            "name the USB key by its port, as above, or unplug the others",
        )
    if name != disk.name:
        raise MediaError(f"{target} is a partition, an image takes a whole USB key", name_hint)
    return disk


def _refusal_reasons(device: BlockDevice, image_size: int, size_limit: int) -> Iterator[str]:
    """Yield each reason why an image of this size must not be written to the device."""
    if device.system_mounts:
        yield f"it holds the running system ({', '.join(device.system_mounts)})"
    other_mounts = [mount for mount in device.mounts if mount not in device.system_mounts]
    if other_mounts:
        yield f"it is mounted at {', '.join(other_mounts)}: unmount it first"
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
    """Open a disk image for reading; return its file descriptor and its size in bytes."""
    try:
        image_fd = os.open(image, os.O_RDONLY)
    except OSError as error:
        message = f"cannot read {image}: {error.strerror}"
        raise MediaError(message, "name an image that b2ct built, or an ISO") from error
    status = os.fstat(image_fd)
    if not stat.S_ISREG(status.st_mode) or not status.st_size or status.st_size % 512:
        os.close(image_fd)
        raise MediaError(
            f"{image} is not a disk image: it is not a regular file of whole sectors",
            "name an image that b2ct built, or an ISO",
        )
    return image_fd, status.st_size


def _check_image(
    image: Path, image_fd: int, size: int, expected: ExpectedImage, progress: Progress
) -> None:
    """Refuse an open image that has changed since it was built."""
    hint = "copy or build it again, with its manifest; nothing was written"
    if size != expected.size:
        raise MediaError(
            f"{image} is damaged: it has {size} bytes; {expected.manifest} says {expected.size}",
            hint,
        )
    digest = hashlib.sha256()
    try:
        for offset in range(0, size, _CHUNK_BYTES):
            digest.update(os.pread(image_fd, _CHUNK_BYTES, offset))
            progress("check image", min(offset + _CHUNK_BYTES, size), size)
    except OSError as error:
        raise MediaError(f"cannot read {image}: {error.strerror}", hint) from error
    if digest.hexdigest() != expected.sha256:
        raise MediaError(
            f"{image} is damaged: its SHA256 is not the one in {expected.manifest}", hint
        )


def _open_device(
    target: Path, device: BlockDevice, size: int, size_limit: int, host: Host, *, dry_run: bool
) -> int:
    """Open the USB key exclusively, then check that it is still the confirmed device."""
    mode = os.O_RDONLY if dry_run else os.O_RDWR
    flags = mode | os.O_EXCL | os.O_CLOEXEC
    try:
        try:
            device_fd = os.open(target, flags | os.O_DIRECT)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            device_fd = os.open(target, flags)  # the driver does not support O_DIRECT
    except OSError as error:
        hints = {
            errno.EACCES: "run it as root, or as a member of the group that owns the device",
            errno.EBUSY: "something uses it: unmount it, and close file managers",
            errno.EROFS: "move its write-protection switch",
        }
        hint = hints.get(error.errno or 0, "plug it in again")
        raise MediaError(f"cannot open {target}: {error.strerror}", hint) from error
    try:
        status = os.fstat(device_fd)
        current_device = choose_target(target, size, size_limit=size_limit, host=host)
        major_minor = (os.major(status.st_rdev), os.minor(status.st_rdev))
        is_same_device = stat.S_ISBLK(status.st_mode) and major_minor == device.number
        if (
            not is_same_device
            or current_device.identity != device.identity
            or os.lseek(device_fd, 0, os.SEEK_END) != device.size
        ):
            raise MediaError(
                f"{target} is no longer the device that was confirmed",
                "leave the USB key plugged in, and start again",
            )
    except BaseException:
        os.close(device_fd)
        raise
    return device_fd


def _write_and_verify(
    image_fd: int, size: int, device_fd: int, device: BlockDevice, progress: Progress
) -> WriteResult:
    """Write and verify the image, its first MiB last; return the result with the timings.

    That MiB (the head) holds the partition table. It is cleared first, so that an interrupted write
    leaves a USB key that looks empty and does not boot.
    """
    writer = _UsbKeyWriter(image_fd, size, device_fd, device.logical_block)
    try:
        started_at = time.monotonic()
        writer.clear_head()
        writer.copy(writer.head, size, progress)
        written_at = time.monotonic()
        writer.verify(writer.head, size, progress)
        writer.copy(0, writer.head)
        writer.verify(0, writer.head)
        ended_at = time.monotonic()
    except KeyboardInterrupt:
        message = f"interrupted: {device.path} is incomplete and will not boot"
        raise MediaError(message, "write it again") from None
    except OSError as error:
        unplugged_hint = "was it unplugged? " if error.errno in _UNPLUGGED_ERRNOS else ""
        raise MediaError(
            f"writing to {device.path} failed: {error.strerror}; the USB key is incomplete and"
            " will not boot",
            f"{unplugged_hint}plug it in again and repeat, or use another USB key",
        ) from error
    return WriteResult(
        device,
        written=size,
        write_s=written_at - started_at,
        verify_s=ended_at - written_at,
        partitions_reread=writer.reread_partitions(),
    )


class _UsbKeyWriter:
    """Copy an open image to an open USB key, and verify the copy.

    O_DIRECT needs buffers, offsets and lengths aligned to whole blocks. So the buffers are
    anonymous maps, which are page-aligned, and a partial last block is padded with zeros.
    """

    def __init__(self, image_fd: int, size: int, device_fd: int, block_bytes: int) -> None:
        self._image_fd = image_fd
        self.head = min(_HEAD_BYTES, size)  #: bytes that are cleared first and written last
        self._device_fd = device_fd
        self._block_bytes = block_bytes
        self._is_direct = bool(fcntl.fcntl(device_fd, fcntl.F_GETFL) & os.O_DIRECT)
        self._expected = mmap.mmap(-1, _CHUNK_BYTES)
        self._actual = mmap.mmap(-1, _CHUNK_BYTES)

    def clear_head(self) -> None:
        """Overwrite the start of the USB key with zeros, which removes its partition table."""
        zeros = mmap.mmap(-1, self._round_up_to_block(self.head))
        write_all(self._device_fd, memoryview(zeros), 0)
        os.fsync(self._device_fd)

    def copy(self, start: int, end: int, progress: Progress | None = None) -> None:
        """Write the image's bytes from ``start`` to ``end`` and flush them to the device."""
        for offset, length in self._load_image_chunks(start, end):
            chunk = memoryview(self._expected)[: self._round_up_to_block(length)]
            write_all(self._device_fd, chunk, offset)
            if not self._is_direct:
                os.fdatasync(self._device_fd)  # otherwise progress would only track the page cache
            if progress:
                progress("writing", offset + length - start, end - start)
        os.fsync(self._device_fd)

    def verify(self, start: int, end: int, progress: Progress | None = None) -> None:
        """Compare a range of the device itself, not the page cache, with the image.

        If they differ, the partition table is cleared so that the USB key cannot boot, and
        MediaError is raised.
        """
        if not self._is_direct:
            os.posix_fadvise(self._device_fd, 0, 0, os.POSIX_FADV_DONTNEED)
        bad_sector_count = 0
        first_bad_sectors: list[int] = []
        for offset, length in self._load_image_chunks(start, end):
            self._read_device(self._round_up_to_block(length), offset)
            if self._actual[:length] != self._expected[:length]:
                for sector in self._differing_sectors(offset, length):
                    bad_sector_count += 1
                    if len(first_bad_sectors) < _MAX_LISTED_SECTORS:
                        first_bad_sectors.append(sector)
            if progress:
                progress("verifying", offset + length - start, end - start)
        if bad_sector_count:
            sector_list = ", ".join(f"{sector:,}" for sector in first_bad_sectors)
            self.clear_head()
            raise MediaError(
                f"the data read back differs from what was written: {bad_sector_count:,} sectors"
                f" of 512 bytes differ (the first: {sector_list});"
                " the USB key is incomplete and will not boot",
                "the USB key is defective or smaller than it claims: use another one",
            )

    def reread_partitions(self) -> bool:
        """Make the kernel reread the partitions; False if the USB key must be replugged."""
        try:
            fcntl.ioctl(self._device_fd, _BLKRRPART)
        except OSError:
            return False
        return True

    def _load_image_chunks(self, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Read the image piece by piece into ``_expected``; yield offset and length."""
        offset = start
        while offset < end:
            length = min(_CHUNK_BYTES, end - offset)
            view = memoryview(self._expected)
            filled = 0
            while filled < length:
                count = os.preadv(self._image_fd, [view[filled:length]], offset + filled)
                if count == 0:
                    raise MediaError(
                        "the image became shorter while it was written; the USB key is incomplete"
                        " and will not boot",
                        "build the image again, then write it",
                    )
                filled += count
            padded_length = self._round_up_to_block(length)
            if length < padded_length:
                view[length:padded_length] = bytes(padded_length - length)
            yield offset, length
            offset += length

    def _round_up_to_block(self, length: int) -> int:
        return -(-length // self._block_bytes) * self._block_bytes

    def _read_device(self, length: int, offset: int) -> None:
        """Read exactly ``length`` bytes of the device into ``_actual``."""
        view = memoryview(self._actual)
        bytes_read = 0
        while bytes_read < length:
            count = os.preadv(self._device_fd, [view[bytes_read:length]], offset + bytes_read)
            if count == 0:
                raise OSError(errno.EIO, "the device ended early")
            bytes_read += count

    def _differing_sectors(self, offset: int, length: int) -> Iterator[int]:
        """Yield the numbers of the 512-byte sectors in which the two buffers differ."""
        for position in range(0, length, 512):
            sector = slice(position, position + 512)
            if self._actual[sector] != self._expected[sector]:
                yield (offset + position) // 512
