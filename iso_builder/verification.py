"""Compare a built ISO with its base: only the intended changes are allowed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from iso_builder.eltorito import InfoTable, info_table
from iso_builder.fatread import FatFile
from iso_builder.image import Extent, Image
from iso_builder.layouts import Layout, Medium, read_medium
from iso_builder.partitions import BASIC_DATA, GptPartition, Mbr
from iso_builder.progress import Progress, silent
from iso_builder.volume import VolumeFile, read_volume

_CHUNK_BYTES = 1 << 20
#: Length of the MBR's boot code up to the field that stores the block of the BIOS boot image.
_MBR_CODE_BYTES = 432
#: The boot info table, and the field in which GRUB 2's boot image stores its own block.
_INFO_TABLE = Extent(8, 56)
_GRUB2_INFO = Extent(2548, 8)


class Change(StrEnum):
    """How a file has changed."""

    ADDED = "added"
    CONFIG = "menu changed"
    BOOT = "boot table updated"
    DAMAGED = "changed"
    REMOVED = "gone"


@dataclass(frozen=True)
class FileChange:
    """A file that differs from the base. ``in_fat`` means that it is in the EFI boot image."""

    path: str
    in_fat: bool
    change: Change
    size: int

    @property
    def is_expected(self) -> bool:
        """Whether a build is expected to change the file this way."""
        return self.change not in (Change.DAMAGED, Change.REMOVED)


@dataclass(frozen=True)
class VerifyReport:
    """How an ISO differs from its base. ``problems`` is empty if all changes are expected."""

    iso: Path
    base: Path
    layout: Layout
    label: str
    base_label: str
    changes: tuple[FileChange, ...]
    unchanged: int  #: files that are byte for byte those of the base
    problems: tuple[str, ...]

    @property
    def is_sound(self) -> bool:
        """Whether all changes are expected."""
        return not self.problems


def _read_chunks(image: Image, file: VolumeFile | FatFile) -> Iterator[bytes]:
    """Yield the content of a file in chunks of equal size, wherever its extents end."""
    pending = b""
    for extent in file.extents:
        for block in image.chunks(extent, _CHUNK_BYTES):
            pending += block
            if len(pending) >= _CHUNK_BYTES:
                yield pending[:_CHUNK_BYTES]
                pending = pending[_CHUNK_BYTES:]
    yield pending


def _masked(block: bytes, masks: tuple[Extent, ...]) -> bytes:
    """Return the block with the bytes in ``masks`` set to zero."""
    content = bytearray(block)
    for mask in masks:
        mask_end = min(mask.end, len(content))
        if mask.offset < mask_end:
            content[mask.offset : mask_end] = bytes(mask_end - mask.offset)
    return bytes(content)


class _IsoComparison:
    """A comparison of a built ISO (``new``) with its base (``old``), and its findings."""

    def __init__(self, iso: Image, base: Image, progress: Progress) -> None:
        self.iso = iso
        self.base = base
        self.new = read_medium(iso)
        self.old = read_medium(base)
        self.changes: list[FileChange] = []
        self.problems: list[str] = []
        self.unchanged = 0
        self._progress = progress
        self._equality_cache: dict[tuple[tuple[Extent, ...], tuple[Extent, ...]], bool] = {}
        self._total_bytes = sum(file.size for file in self.old.volume.files.values())
        self._compared_bytes = 0

    def _has_same_content(self, new: VolumeFile | FatFile, old: VolumeFile | FatFile) -> bool:
        """Return whether a file of the built ISO and a file of the base have the same bytes."""
        if new.size != old.size:
            return False
        key = (new.extents, old.extents)
        if key not in self._equality_cache:  # hard links are compared once
            pairs = zip(_read_chunks(self.iso, new), _read_chunks(self.base, old), strict=True)
            self._equality_cache[key] = all(left == right for left, right in pairs)
        return self._equality_cache[key]

    def _classify_change(self, medium: Medium, path: str) -> Change:
        """Return what it means if this file of the ISO tree differs from the base.

        A build edits the menus and the EFI boot image, and xorriso updates the boot catalogue and
        the BIOS boot image. A difference in any other file is damage.
        """
        file = medium.volume.files[path]
        if any(config.path == path and not config.in_fat for config in medium.configs):
            return Change.CONFIG
        if medium.catalog.offset == file.offset:
            return Change.BOOT
        if medium.uefi.offset == file.offset:
            return Change.CONFIG  # the files in the EFI boot image are compared separately
        if medium.bios.offset == file.offset:
            return Change.BOOT
        return Change.DAMAGED

    def compare_files(self) -> None:
        """Compare the files and symbolic links of both ISO trees, and record each change."""
        for path, old in self.old.volume.files.items():
            new = self.new.volume.files.get(path)
            if new is None:
                self.changes.append(FileChange(path, in_fat=False, change=Change.REMOVED, size=0))
            elif self._has_same_content(new, old):
                self.unchanged += 1
            else:
                kind = self._classify_change(self.old, path)
                is_bios = old.offset == self.old.bios.offset
                if is_bios and not self._is_relocated(new, old):
                    kind = Change.DAMAGED
                self.changes.append(FileChange(path, in_fat=False, change=kind, size=new.size))
            self._compared_bytes += old.size
            self._progress("comparing with the base", self._compared_bytes, self._total_bytes)
        for path, new in self.new.volume.files.items():
            if path not in self.old.volume.files:
                self.changes.append(
                    FileChange(path, in_fat=False, change=Change.ADDED, size=new.size)
                )
        if self.old.volume.symlinks.items() - self.new.volume.symlinks.items():
            self.problems.append("symbolic links are gone or changed")

    def _is_relocated(self, new: VolumeFile, old: VolumeFile) -> bool:
        """Return whether the BIOS boot image differs only in the fields that store its position."""
        if new.size != old.size:
            return False
        masks = (_INFO_TABLE, _GRUB2_INFO) if self.old.layout is Layout.EL10 else (_INFO_TABLE,)
        new_chunks = _read_chunks(self.iso, new)
        old_chunks = _read_chunks(self.base, old)
        if _masked(next(new_chunks), masks) != _masked(next(old_chunks), masks):
            return False
        return all(left == right for left, right in zip(new_chunks, old_chunks, strict=True))

    def compare_efi_files(self) -> None:
        """Compare the files in the EFI boot images."""
        menus = {config.path for config in self.old.configs if config.in_fat}
        for path, old in self.old.fat.files.items():
            new = self.new.fat.files.get(path)
            if new is None:
                self.changes.append(FileChange(path, in_fat=True, change=Change.REMOVED, size=0))
            elif self._has_same_content(new, old):
                self.unchanged += 1
            else:
                kind = Change.CONFIG if path in menus else Change.DAMAGED
                self.changes.append(FileChange(path, in_fat=True, change=kind, size=new.size))
        for path, new in self.new.fat.files.items():
            if path not in self.old.fat.files:
                self.changes.append(
                    FileChange(path, in_fat=True, change=Change.ADDED, size=new.size)
                )
        if self.new.fat.label != self.old.fat.label:
            self.problems.append("the label of the EFI boot image changed")

    def compare_boot_structures(self) -> None:
        """Compare the structures that firmware reads: catalogue, MBR, GPT."""
        if self.new.layout is not self.old.layout:
            self.problems.append(f"the layout was {self.old.layout} and is {self.new.layout}")

        def catalog_entries(medium: Medium) -> list[tuple[object, ...]]:
            return [
                (image.platform, image.bootable, image.emulation, image.load_segment, image.sectors)
                for image in medium.catalog.images
            ]

        if catalog_entries(self.new) != catalog_entries(self.old):
            self.problems.append("the boot catalogue has other entries")
        if info_table(self.iso, self.new.bios) is not InfoTable.VALID:
            self.problems.append("the boot info table of the BIOS boot image is wrong")
        if self.iso.read(0, _MBR_CODE_BYTES) != self.base.read(0, _MBR_CODE_BYTES):
            self.problems.append("the boot code in the MBR changed")
        for name, old, new in (
            ("MBR", self.old.mbr, self.new.mbr),
            ("GPT", self.old.gpt, self.new.gpt),
        ):
            if (old is None) != (new is None):
                self.problems.append(f"the {name} is {'gone' if new is None else 'new'}")
        if (
            self.old.mbr
            and self.new.mbr
            and _mbr_summary(self.old.mbr) != _mbr_summary(self.new.mbr)
        ):
            self.problems.append("the MBR has other partitions")
        if self.old.gpt and self.new.gpt:
            self.problems += self.new.gpt.problems
            if _gpt_summary(self.old.gpt.partitions) != _gpt_summary(self.new.gpt.partitions):
                self.problems.append("the GPT has other partitions")
            if self.new.layout.has_appended_partition:
                self._check_second_tree()

    def _check_second_tree(self) -> None:
        """Record a problem unless partition 1 has the same label and files as the ISO (EL 10)."""
        partition = self.new.gpt.partition(1) if self.new.gpt else None
        if partition is None:
            return
        tree = read_volume(self.iso, partition.extent.offset)
        if tree.label != self.new.volume.label or tree.files != self.new.volume.files:
            self.problems.append("partition 1 does not show what the ISO has")


def _mbr_summary(mbr: Mbr) -> list[tuple[object, ...]]:
    """Return number, active flag and type of each MBR partition, for comparison."""
    return [(partition.number, partition.active, partition.kind) for partition in mbr.partitions]


def _gpt_summary(partitions: tuple[GptPartition, ...]) -> list[tuple[object, ...]]:
    """Return number and type of each GPT partition, without xorriso's ``Gap`` fillers."""
    return [
        (partition.number, partition.kind)
        for partition in partitions
        if not (partition.kind == BASIC_DATA and partition.name.startswith("Gap"))
    ]


def verify_against_base(iso: Path, base: Path, *, progress: Progress = silent) -> VerifyReport:
    """Compare a built ISO with its base, byte by byte.

    Raises :class:`~iso_builder.errors.MediaError` if one of them is not an install ISO.
    """
    with Image(iso) as new, Image(base) as old:
        comparison = _IsoComparison(new, old, progress)
        comparison.compare_files()
        comparison.compare_efi_files()
        comparison.compare_boot_structures()
        for change in comparison.changes:
            if not change.is_expected:
                where = "in the EFI boot image " if change.in_fat else ""
                comparison.problems.append(f"{change.path} {where}is {change.change}")
        return VerifyReport(
            iso=iso,
            base=base,
            layout=comparison.new.layout,
            label=comparison.new.volume.label,
            base_label=comparison.old.volume.label,
            changes=tuple(
                sorted(comparison.changes, key=lambda change: (change.in_fat, change.path))
            ),
            unchanged=comparison.unchanged,
            problems=tuple(comparison.problems),
        )
