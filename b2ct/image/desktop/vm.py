"""Read a VM from an OVA or from its disk files, and convert its disks to qcow2."""

from __future__ import annotations

import contextlib
import lzma
import os
import tarfile
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.image.desktop.disks import Disk, require_qemu_img
from b2ct.image.desktop.headers import damaged_error, disk_format
from b2ct.image.desktop.limits import too_large_error
from b2ct.image.desktop.ova import Ova
from b2ct.image.desktop.ovf import Hardware
from b2ct.image.desktop.scratch import ScratchFactory, read_blocks, write_sparse
from b2ct.image.desktop.tar import open_untrusted_tar
from iso_builder.progress import Progress


@dataclass(frozen=True)
class DesktopVm:
    """An imported VM, which boots from its first disk. ``notes`` say what was left out."""

    hardware: Hardware
    disks: Sequence[Disk]
    notes: Sequence[str]


def read_desktop_vm(
    paths: Sequence[Path], scratch: ScratchFactory, progress: Progress
) -> DesktopVm:
    """Return the VM in one OVA, or a VM made of the given disk files, with qcow2 disks.

    :raises B2ctError: a file is damaged, is of another kind, or refers to other files.
    """

    def to_qcow2(disk: Disk) -> Disk:
        with disk.file:
            return disk.convert(scratch(), "disk.qcow2", progress)

    require_qemu_img()
    if not any(path.suffix.lower() == ".ova" for path in paths):
        disks = [to_qcow2(_checked_copy(path, scratch, progress)) for path in paths]
        hardware = Hardware()
        notes = []
    elif len(paths) > 1:
        raise B2ctError("an OVA is a whole VM", "name one OVA, or the disks of one VM")
    else:
        with _translate_read_errors(paths[0]), open_untrusted_tar(paths[0]) as archive:
            ova = Ova(archive, str(paths[0]), progress)
            disks = [to_qcow2(ova.disk(disk, scratch)) for disk in ova.description.disks]
        hardware = ova.description.hardware
        notes = ova.notes
    if hardware.uefi is None:
        hardware = replace(hardware, uefi=disks[0].needs_uefi())
    return DesktopVm(hardware, disks, notes)


def _checked_copy(path: Path, scratch: ScratchFactory, progress: Progress) -> Disk:
    """Copy a disk file to a scratch file, and validate the copy.

    The owner of the original could change it between the check and the conversion.
    """
    with _translate_read_errors(path), path.open("rb") as file:
        disk_format(file, str(path))
        stat_before = os.fstat(file.fileno())
        copy = write_sparse(
            scratch(), read_blocks(file, f"reading {path.name}", stat_before.st_size, progress)
        )
        if os.fstat(file.fileno()).st_mtime_ns != stat_before.st_mtime_ns:
            raise damaged_error(str(path), "it was changed while it was read")
    return Disk.checked(copy, str(path))


@contextlib.contextmanager
def _translate_read_errors(path: Path) -> Iterator[None]:
    """Require a regular file, and turn errors from reading it into :class:`B2ctError`."""
    try:
        if not path.is_file():
            raise B2ctError(f"{path} is not a regular file", "copy the VM to a file")
        yield
    except MemoryError:  # later xz blocks can need more memory than the first
        raise too_large_error(str(path), "unpacking it needs too much memory") from None
    except (OSError, EOFError, tarfile.TarError, zlib.error, lzma.LZMAError) as error:
        if isinstance(error, OSError) and error.strerror:
            raise B2ctError(f"cannot read {path}: {error.strerror}") from None
        raise damaged_error(str(path), str(error)) from None
