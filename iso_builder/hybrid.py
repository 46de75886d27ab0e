"""Build a hybrid ISO from loose files. It boots with BIOS and UEFI, as a CD and as a disk.

xorriso lays out the volume, with the large files at its end. Only the start of xorriso's output is
used. The large files are then copied directly to their extents, which is several times faster than
letting xorriso write them.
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
#: Byte offsets of the MBR's second partition entry, and of the ISO volume's block count field.
_MBR_ENTRY_2_OFFSET: Final = 446 + 16
_BLOCK_COUNT_OFFSET: Final = 16 * BLOCK + 80
#: An upper bound for the size of the volume descriptors, directories and boot catalogue.
_METADATA_BYTES: Final = 1 << 20
_CHUNK_BYTES: Final = 8 << 20
#: Preseeds hold password hashes: the image is for its owner only.
_IMAGE_MODE: Final = 0o600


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
    """Build the hybrid ISO ``out``, and return the entries of its boot menu.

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
    mbr, bios_files = syslinux.cd_files(plan, entries)
    # Booted from a CD, GRUB reads its configuration from the ISO tree; from a disk, from the FAT.
    efi_files: dict[str, Source] = {path: whole_file(file) for path, file in loaders.items()}
    efi_files[grub_config] = Data(menu.encode("ascii"))
    small_files = {**plan.files, **bios_files, grub_config: menu.encode("ascii")}
    with medium_output(out, mode=_IMAGE_MODE) as part, part.open("r+b") as handle:
        target = handle.fileno()
        head = _build_iso_head(plan.label, mbr, small_files, FatTree(efi_files), files)
        write_all(target, head, 0)
        block_count_field = head[_BLOCK_COUNT_OFFSET : _BLOCK_COUNT_OFFSET + 4]
        blocks = int.from_bytes(block_count_field, "little")
        os.truncate(target, blocks * BLOCK)
        with Image(part) as image:
            iso_files = read_volume(image).files
        paths_after_head = [
            path for path, file in iso_files.items() if file.offset + file.size > len(head)
        ]
        assert set(paths_after_head) <= set(files), (
            "xorriso has put a small file behind the large ones"
        )
        # As with isohybrid --uefi, partition 1 is the whole volume, and partition 2 its EFI image.
        efi_image = iso_files[_EFI_IMAGE]
        start = efi_image.offset // SECTOR
        sectors = efi_image.size // SECTOR
        entry = partition_entry(kind=_TYPE_EFI, start=start, sectors=sectors, active=False)
        write_all(target, entry, _MBR_ENTRY_2_OFFSET)
        _copy_large_files(
            target, {iso_files[path]: files[path] for path in paths_after_head}, progress
        )
    return entries


def _build_iso_head(
    label: str,
    mbr: Path,
    small_files: Mapping[str, bytes],
    efi_tree: FatTree,
    large_files: Mapping[str, Path],
) -> bytes:
    """Return the start of the ISO as xorriso writes it, long enough to hold all small files.

    xorriso places the ``large_files`` at the end, and is stopped early. The caller copies them into
    place itself, which is several times faster.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-iso-") as temp_dir:
        tree = Path(temp_dir)
        for path, content in {**small_files, _EFI_IMAGE: b""}.items():
            local_path = tree / path.lstrip("/")
            local_path.parent.mkdir(parents=True, exist_ok=True)
            local_path.write_bytes(content)
        head_bytes = _write_fat(tree / _EFI_IMAGE.lstrip("/"), efi_tree)
        head_bytes += (
            sum(len(content) + BLOCK for content in small_files.values()) + _METADATA_BYTES
        )
        file_date = datetime.fromtimestamp(media_time(), UTC).strftime("%Y%m%d%H%M%S00")
        argv = [
            "xorriso", "-as", "mkisofs", "-quiet", "-r", "-iso-level", "3", "-V", label,
            "--set_all_file_dates", file_date, "-graft-points", "-o", "-",
            "-isohybrid-mbr", str(mbr), "-iso_mbr_part_type", "0x00",
            "-partition_cyl_align", "off", "-c", f"{syslinux.CD_FOLDER}/boot.cat",
            "-b", syslinux.CD_LOADER, "-no-emul-boot", "-boot-load-size", "4", "-boot-info-table",
            "-eltorito-alt-boot", "-e", _EFI_IMAGE, "-no-emul-boot",
            f"/={_escape_graft_point(tree)}",
        ]  # fmt: skip
        for path, file in large_files.items():
            argv += [f"{path}={_escape_graft_point(file.resolve())}", "--sort-weight", "-1", path]
        return run_limited(argv, {"SOURCE_DATE_EPOCH": str(media_time())}, head_bytes)


def _escape_graft_point(path: Path) -> str:
    """Escape a local path for xorriso's ``-graft-points`` syntax."""
    return str(path).replace("\\", "\\\\").replace("=", "\\=")


def _write_fat(file: Path, tree: FatTree) -> int:
    """Write ``tree`` to ``file`` as the FAT-formatted EFI boot image; return its size in bytes."""
    geometry = choose_geometry(tree, slack=0)
    with file.open("r+b") as handle:
        handle.truncate(geometry.total_sectors * SECTOR)
        # Avoid the ISO's label: boot loader and installer find their files by that label.
        write_volume(
            handle.fileno(), 0, tree, geometry, label="EFIBOOT", serial=1, timestamp=media_time()
        )
    return geometry.total_sectors * SECTOR


def _copy_large_files(
    target: int, source_by_iso_file: Mapping[VolumeFile, Path], progress: Progress
) -> None:
    """Copy local files into their extents in the ISO; a file of 4 GiB or more has several."""
    finished_bytes = 0
    total_bytes = sum(iso_file.size for iso_file in source_by_iso_file)

    for iso_file, local_path in source_by_iso_file.items():
        with local_path.open("rb") as source:
            copied_bytes = 0
            for extent in iso_file.extents:
                end = extent.offset + extent.size
                for start in range(extent.offset, end, _CHUNK_BYTES):
                    size = min(_CHUNK_BYTES, end - start)
                    copied_bytes += copy_range(source.fileno(), copied_bytes, target, start, size)
                    # This starts writeback to the disk, so that the final sync has little left to
                    # do.
                    os.posix_fadvise(target, start, size, os.POSIX_FADV_DONTNEED)
                    progress("writing the ISO", finished_bytes + copied_bytes, total_bytes)
        finished_bytes += copied_bytes
        if copied_bytes != iso_file.size:
            raise MediaError(f"{local_path} has changed while it was copied", "build the ISO again")
