"""A hybrid ISO from single files: it boots with BIOS and UEFI, as a CD and as a disk.

xorriso plans the volume, with the large files at its end. Only the beginning is taken from it: the
large files are then copied into their places, which is several times faster than xorriso writes.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from iso_builder import syslinux
from iso_builder.atomic import medium_output
from iso_builder.bootconfig import Dialect, MenuEntry, read_entries
from iso_builder.clock import media_time
from iso_builder.copying import copy_range, write_all
from iso_builder.errors import MediaError
from iso_builder.fat import FatTree, choose_geometry, write_volume
from iso_builder.image import BLOCK, SECTOR, Image
from iso_builder.mbr import partition_entry
from iso_builder.plan import MediaPlan
from iso_builder.plancheck import check_plan
from iso_builder.programs import run_limited
from iso_builder.progress import Progress, silent
from iso_builder.sources import Data, Source, whole_file
from iso_builder.usb import grub_menu
from iso_builder.volume import VolumeFile, read_volume

_EFI_IMAGE: Final = "/EFI/efiboot.img"
_TYPE_EFI: Final = 0xEF
#: Where the second entry of the MBR's table is, and the number of blocks of the volume.
_SECOND_PARTITION: Final = 446 + 16
_VOLUME_BLOCKS: Final = 16 * BLOCK + 80
#: More than descriptors, folders and the boot catalogue need.
_STRUCTURES: Final = 1 << 20
_PIECE: Final = 8 << 20
#: Preseeds hold password hashes: the image is for its owner only.
_MODE: Final = 0o600


def build_iso_from_files(
    files: Mapping[str, Path],
    loaders: Mapping[str, Path],
    out: Path,
    plan: MediaPlan,
    *,
    kernel: str,
    initrd: str,
    grub_config: str,
    arguments: str = "",
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build the ISO, and return its menu.

    :param files: absolute path on the ISO -> local file; among them ``kernel`` and ``initrd``.
    :param loaders: the same for the UEFI loaders, such as ``/EFI/BOOT/BOOTX64.EFI``.
    :param grub_config: path where the UEFI loader looks for its configuration.
    :param arguments: kernel arguments of every entry, before those of the plan's entries.
    :raises MediaError: for a plan that the boot loaders cannot take, a missing file or program, or
        an output that cannot be written.
    """
    check_plan(plan, files)
    for file in files.values():
        whole_file(file)  # raises a clearer error than xorriso
    menu = grub_menu(plan, kernel, initrd, arguments, plain_entry=False)
    entries = read_entries(menu, Dialect.GRUB2)
    mbr, bios = syslinux.cd_files(plan, entries)
    # Started from a CD, GRUB reads its configuration in the ISO's tree; from a disk, in the FAT.
    efi: dict[str, Source] = {path: whole_file(file) for path, file in loaders.items()}
    efi[grub_config] = Data(menu.encode("ascii"))
    small = {**plan.files, **bios, grub_config: menu.encode("ascii")}
    with medium_output(out, mode=_MODE) as part, part.open("r+b") as handle:
        target = handle.fileno()
        head = _beginning(plan.label, mbr, small, FatTree(efi), files)
        write_all(target, head, 0)
        block_count_field = head[_VOLUME_BLOCKS : _VOLUME_BLOCKS + 4]
        blocks = int.from_bytes(block_count_field, "little")
        os.truncate(target, blocks * BLOCK)
        with Image(part) as image:
            placed = read_volume(image).files
        late = [path for path, file in placed.items() if file.offset + file.size > len(head)]
        assert set(late) <= set(files), "xorriso has put a small file behind the large ones"
        # As with isohybrid --uefi, partition 1 is the whole volume, and 2 the EFI image in it.
        boot = placed[_EFI_IMAGE]
        start = boot.offset // SECTOR
        sectors = boot.size // SECTOR
        entry = partition_entry(kind=_TYPE_EFI, start=start, sectors=sectors, active=False)
        write_all(target, entry, _SECOND_PARTITION)
        _fill(target, {placed[path]: files[path] for path in late}, progress)
    return entries


def _beginning(
    label: str, mbr: Path, small: Mapping[str, bytes], efi: FatTree, large: Mapping[str, Path]
) -> bytes:
    """Return the ISO as xorriso writes it, up to a place behind the small files."""
    with tempfile.TemporaryDirectory(prefix="b2ct-iso-") as name:
        tree = Path(name)
        for path, content in {**small, _EFI_IMAGE: b""}.items():
            place = tree / path.lstrip("/")
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(content)
        length = _write_fat(tree / _EFI_IMAGE.lstrip("/"), efi)
        length += sum(len(content) + BLOCK for content in small.values()) + _STRUCTURES
        moment = datetime.fromtimestamp(media_time(), UTC).strftime("%Y%m%d%H%M%S00")
        argv = [
            "xorriso", "-as", "mkisofs", "-quiet", "-r", "-iso-level", "3", "-V", label,
            "--set_all_file_dates", moment, "-graft-points", "-o", "-",
            "-isohybrid-mbr", str(mbr), "-iso_mbr_part_type", "0x00",
            "-partition_cyl_align", "off", "-c", f"{syslinux.CD_FOLDER}/boot.cat",
            "-b", syslinux.CD_LOADER, "-no-emul-boot", "-boot-load-size", "4", "-boot-info-table",
            "-eltorito-alt-boot", "-e", _EFI_IMAGE, "-no-emul-boot", f"/={_escaped(tree)}",
        ]  # fmt: skip
        for path, file in large.items():
            argv += [f"{path}={_escaped(file.resolve())}", "--sort-weight", "-1", path]
        return run_limited(argv, {"SOURCE_DATE_EPOCH": str(media_time())}, length)


def _escaped(path: Path) -> str:
    """Write a local path as ``-graft-points`` reads it."""
    return str(path).replace("\\", "\\\\").replace("=", "\\=")


def _write_fat(file: Path, tree: FatTree) -> int:
    """Write the EFI boot image, and return its length."""
    geometry = choose_geometry(tree, slack=0)
    with file.open("r+b") as handle:
        handle.truncate(geometry.total_sectors * SECTOR)
        # Not the label of the ISO, by which boot loader and installer find their files.
        write_volume(
            handle.fileno(), 0, tree, geometry, label="EFIBOOT", serial=1, timestamp=media_time()
        )
    return geometry.total_sectors * SECTOR


def _fill(target: int, places: Mapping[VolumeFile, Path], progress: Progress) -> None:
    """Copy files into their extents; one of 4 GiB or more has several."""
    done = 0
    total = sum(place.size for place in places)

    for place, file in places.items():
        with file.open("rb") as source:
            at = 0
            for extent in place.extents:
                end = extent.offset + extent.size
                for start in range(extent.offset, end, _PIECE):
                    size = min(_PIECE, end - start)
                    at += copy_range(source.fileno(), at, target, start, size)
                    # This starts the writing to the disk, so that little is left for the sync.
                    os.posix_fadvise(target, start, size, os.POSIX_FADV_DONTNEED)
                    progress("writing the ISO", done + at, total)
        done += at
        if at != place.size:
            raise MediaError(f"{file} has changed while it was copied", "build the ISO again")
