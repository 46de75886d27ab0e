"""Read a machine from an OVA, or from its disk files, and convert its disks to qcow2."""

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
from b2ct.image.desktop.headers import damaged, disk_format
from b2ct.image.desktop.limits import too_large
from b2ct.image.desktop.ova import Ova
from b2ct.image.desktop.ovf import Hardware
from b2ct.image.desktop.scratch import Scratch, blocks, fill
from b2ct.image.desktop.tar import listed_archive
from iso_builder.progress import Progress


@dataclass(frozen=True)
class DesktopMachine:
    """A machine that boots from its first disk. ``notes`` say what was left out."""

    hardware: Hardware
    disks: Sequence[Disk]
    notes: Sequence[str]


def read_machine(paths: Sequence[Path], scratch: Scratch, progress: Progress) -> DesktopMachine:
    """Return the machine in one OVA, or the one that has these disks.

    :raises B2ctError: a file is damaged, is of another kind, or refers to other files.
    """

    def converted(disk: Disk) -> Disk:
        with disk.file:
            return disk.convert(scratch(), "disk.qcow2", progress)

    require_qemu_img()
    if not any(path.suffix.lower() == ".ova" for path in paths):
        disks = [converted(_copy(path, scratch, progress)) for path in paths]
        hardware = Hardware()
        notes = []
    elif len(paths) > 1:
        raise B2ctError("an OVA is a whole VM", "name one OVA, or the disks of one VM")
    else:
        with _reading(paths[0]), listed_archive(paths[0]) as archive:
            ova = Ova(archive, str(paths[0]), progress)
            disks = [converted(ova.disk(disk, scratch)) for disk in ova.description.disks]
        hardware = ova.description.hardware
        notes = ova.notes
    if hardware.uefi is None:
        hardware = replace(hardware, uefi=disks[0].needs_uefi())
    return DesktopMachine(hardware, disks, notes)


def _copy(path: Path, scratch: Scratch, progress: Progress) -> Disk:
    """Return a copy: the file's owner could change it between the check and the conversion."""
    with _reading(path), path.open("rb") as file:
        disk_format(file, str(path))
        before = os.fstat(file.fileno())
        copy = fill(scratch(), blocks(file, f"reading {path.name}", before.st_size, progress))
        if os.fstat(file.fileno()).st_mtime_ns != before.st_mtime_ns:
            raise damaged(str(path), "it was changed while it was read")
    return Disk.checked(copy, str(path))


@contextlib.contextmanager
def _reading(path: Path) -> Iterator[None]:
    try:
        if not path.is_file():
            raise B2ctError(f"{path} is not a regular file", "copy the VM to a file")
        yield
    except MemoryError:  # a later part of an xz file can ask for more than its first one
        raise too_large(str(path), "unpacking it needs too much memory") from None
    except (OSError, EOFError, tarfile.TarError, zlib.error, lzma.LZMAError) as error:
        if isinstance(error, OSError) and error.strerror:
            raise B2ctError(f"cannot read {path}: {error.strerror}") from None
        raise damaged(str(path), str(error)) from None
