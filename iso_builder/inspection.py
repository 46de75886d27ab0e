"""Inspect an ISO without changing it: how it can boot, and which parts are inconsistent."""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass
from pathlib import Path

from iso_builder import bootconfig
from iso_builder.bootconfig import commandline
from iso_builder.eltorito import (
    BootCatalog,
    BootImage,
    InfoTable,
    Platform,
    info_table,
    read_catalog,
)
from iso_builder.errors import MediaError
from iso_builder.fatread import FatVolume, read_fat
from iso_builder.image import SECTOR, Image
from iso_builder.layouts import (
    ConfigFile,
    Layout,
    appended_partition,
    check_is_iso,
    check_is_whole,
    read_configs,
    read_file,
    read_medium,
    read_release,
)
from iso_builder.mediacheck import CheckState, check_medium, read_implant
from iso_builder.partitions import EFI_SYSTEM, Gpt, GptPartition, Mbr, read_gpt, read_mbr
from iso_builder.pe import EfiProgram, read_program
from iso_builder.progress import Progress, silent
from iso_builder.volume import Volume, read_volume

_MAX_PROGRAM_BYTES = 16 << 20
_MAX_KICKSTART_BYTES = 4 << 20
_EFI_MBR_TYPE = 0xEF
#: Arguments that locate the installer itself: with a wrong label, it does not start.
_INSTALLER_SOURCE_ARGUMENTS = ("search", "inst.stage2", "root", "inst.repo", "repo", "method")
_KICKSTART_ARGUMENTS = ("inst.ks", "ks")
_VOLUME_LOCATION = re.compile(r"(?:hd:(?:LABEL=(?P<label>[^:\s]+))|cdrom)(?::(?P<path>/\S*))?$")


@dataclass(frozen=True)
class BootImageReport:
    """An El Torito boot image. ``block`` counts 2048-byte and ``sectors`` 512-byte units."""

    platform: Platform
    bootable: bool
    emulation: bool
    load_segment: int
    block: int
    sectors: int
    info_table: InfoTable


@dataclass(frozen=True)
class ProgramReport:
    """A UEFI program. ``in_fat`` means that it is in the EFI boot image, which firmware reads."""

    path: str
    in_fat: bool
    program: EfiProgram


@dataclass(frozen=True)
class CommandLine:
    """A kernel command line in one of the boot menu files."""

    file: str
    line: int  #: 1-based
    title: str
    text: str
    is_default: bool


@dataclass(frozen=True)
class LabelUse:
    """A boot menu's reference to a volume label. ``fits`` means that it is this ISO's label."""

    file: str
    line: int
    where: str
    label: str
    fits: bool


@dataclass(frozen=True)
class KickstartUse:
    """A kickstart that command lines name. ``sha256`` is None if it is not on the medium."""

    path: str
    label: str
    titles: tuple[str, ...]
    sha256: str | None


@dataclass(frozen=True)
class BootMethod:
    """One way to boot: BIOS or UEFI, from CD or USB. ``reason`` says why it is not possible."""

    name: str
    possible: bool
    reason: str


@dataclass(frozen=True)
class IsoReport:
    """The properties of an ISO. Sizes are in bytes; ``problems`` is empty for a sound medium.

    ``layout`` is None for a medium that cannot be remastered, ``layout_reason`` says why.
    """

    path: Path
    size: int
    layout: Layout | None
    layout_reason: str
    release: str
    label: str
    volume_size: int
    second_tree: str | None  #: label of the ISO 9660 tree in partition 1 (EL 10)
    boot_images: tuple[BootImageReport, ...]
    mbr: Mbr | None
    gpt: Gpt | None
    appended_partition: GptPartition | None
    efi_label: str | None
    programs: tuple[ProgramReport, ...]
    command_lines: tuple[CommandLine, ...]
    labels: tuple[LabelUse, ...]
    kickstarts: tuple[KickstartUse, ...]
    media_check: CheckState
    media_check_md5: str | None
    boot_methods: tuple[BootMethod, ...]
    problems: tuple[str, ...]


def command_lines(config: ConfigFile, text: str | None = None) -> tuple[CommandLine, ...]:
    """Return every kernel command line of a boot menu file, or of its edited ``text``.

    A file of unknown syntax, or one that no boot loader reads (``is_dead``), has none.
    """
    if config.dialect is None or config.is_dead:
        return ()
    entries = bootconfig.read_entries(config.text if text is None else text, config.dialect)
    return tuple(
        CommandLine(config.name, entry.line, entry.title, entry.command_line, entry.is_default)
        for entry in entries
        if entry.kernel
    )


def _label_uses(configs: tuple[ConfigFile, ...], volume: Volume) -> tuple[LabelUse, ...]:
    """Return each label reference in the boot menus, and whether it names this volume."""
    uses = []
    for config in configs:
        if config.dialect is None:
            continue
        for reference in bootconfig.label_references(config.text, config.dialect):
            fits = reference.label == volume.label
            uses.append(
                LabelUse(config.name, reference.line, reference.where, reference.label, fits)
            )
    return tuple(uses)


def _kickstart_uses(
    image: Image, volume: Volume, lines: tuple[CommandLine, ...]
) -> tuple[KickstartUse, ...]:
    """Return the kickstarts that the command lines name, with a SHA256 if on this volume."""
    titles_by_kickstart: dict[tuple[str, str], list[str]] = {}
    for line in lines:
        for argument in commandline.words(line.text):
            _, _, location = argument.text.partition("=")
            match = _VOLUME_LOCATION.match(location)
            if argument.name not in _KICKSTART_ARGUMENTS or not match:
                continue
            label = commandline.unescape(match["label"] or volume.label)
            key = (match["path"] or "/ks.cfg", label)
            if line.title not in titles_by_kickstart.setdefault(key, []):
                titles_by_kickstart[key].append(line.title)
    uses = []
    for (path, label), entry_titles in titles_by_kickstart.items():
        file = volume.files.get(path) if label == volume.label else None
        digest = None
        if file is not None:
            digest = hashlib.sha256(read_file(image, file, _MAX_KICKSTART_BYTES)).hexdigest()
        uses.append(KickstartUse(path, label, tuple(entry_titles), digest))
    return tuple(uses)


def _efi_programs(image: Image, volume: Volume, fat: FatVolume | None) -> tuple[ProgramReport, ...]:
    """Return a report on each ``.efi`` file in the EFI boot image and in the ISO tree."""
    reports = []
    for path, fat_file in sorted(fat.files.items() if fat else ()):
        if path.casefold().endswith(".efi"):
            program = read_program(read_file(image, fat_file, _MAX_PROGRAM_BYTES))
            reports.append(ProgramReport(path, in_fat=True, program=program))
    for path, file in sorted(volume.files.items()):
        if path.casefold().endswith(".efi"):
            program = read_program(read_file(image, file, _MAX_PROGRAM_BYTES))
            reports.append(ProgramReport(path, in_fat=False, program=program))
    return tuple(reports)


@dataclass(frozen=True)
class _BootParts:
    """The parts of an image that decide how it can be booted."""

    catalog: BootCatalog | None
    images: tuple[BootImageReport, ...]
    mbr: Mbr | None
    gpt: Gpt | None
    fat: FatVolume | None
    fat_error: str

    def boot_image(self, platform: Platform) -> BootImage | None:
        return self.catalog.image(platform) if self.catalog else None


def _boot_methods(parts: _BootParts) -> tuple[BootMethod, ...]:
    """Decide for BIOS and UEFI, from CD and from USB, whether the image boots and why not."""
    bios = parts.boot_image(Platform.BIOS)
    uefi = parts.boot_image(Platform.UEFI)
    loader = parts.fat.find("/EFI/BOOT/BOOTX64.EFI") if parts.fat else None
    # Each problem is the reason why booting fails, or empty.
    loader_problem = ""
    if not loader:
        loader_problem = parts.fat_error or "no EFI/BOOT/BOOTX64.EFI in the boot image"
    has_wrong_table = any(
        image.platform is Platform.BIOS and image.info_table is InfoTable.WRONG
        for image in parts.images
    )
    table_problem = "the boot info table is wrong" if has_wrong_table else ""
    bios_cd_problem = table_problem if bios else "no El Torito entry for BIOS"
    uefi_cd_problem = loader_problem if uefi else "no El Torito entry for UEFI"

    if not (parts.mbr and parts.mbr.has_code):
        bios_usb_problem = "no boot code in the MBR"
    elif not bios:
        bios_usb_problem = "no boot image for BIOS"
    else:
        bios_usb_problem = table_problem

    partition_offsets: set[int] = set()
    if parts.gpt:
        partition_offsets |= {partition.extent.offset for partition in parts.gpt.partitions}
    if parts.mbr:
        partition_offsets |= {
            partition.start * SECTOR
            for partition in parts.mbr.partitions
            if partition.kind == _EFI_MBR_TYPE
        }
    if parts.gpt and parts.gpt.problems:
        uefi_usb_problem = parts.gpt.problems[0]
    elif uefi and uefi.offset in partition_offsets:
        uefi_usb_problem = loader_problem
    else:
        uefi_usb_problem = "no partition is the EFI boot image"

    reasons = (
        ("BIOS, as CD", bios_cd_problem),
        ("UEFI, as CD", uefi_cd_problem),
        ("BIOS, as USB stick", bios_usb_problem),
        ("UEFI, as USB stick", uefi_usb_problem),
    )
    return tuple(BootMethod(name, not reason, reason) for name, reason in reasons)


def _read_efi_image(image: Image, uefi_entry: BootImage | None) -> tuple[FatVolume | None, str]:
    """Return (FAT volume, error message) for the ISO's EFI boot image.

    The volume is None if the image cannot be read. Without a UEFI boot entry, the result is
    ``(None, "")``.
    """
    if uefi_entry is None:
        return None, ""
    try:
        return read_fat(image, uefi_entry.offset), ""
    except MediaError as error:
        return None, error.message


def _second_tree_label(
    image: Image, gpt: Gpt | None, volume: Volume, problems: list[str]
) -> str | None:
    """Return the label of the second ISO 9660 tree that EL 10 has in partition 1, or None.

    That tree must have the label and files of the main ``volume``. Mismatches are appended to
    ``problems``.
    """
    partition = gpt.partition(1) if gpt else None
    if partition is None or partition.extent.offset == 0 or partition.kind == EFI_SYSTEM:
        return None
    try:
        tree = read_volume(image, partition.extent.offset)
    except MediaError as error:
        problems.append(f"partition 1 shows no volume: {error.message}")
        return None
    if tree.label != volume.label:
        problems.append(f"partition 1 is labelled {tree.label!r}, the ISO {volume.label!r}")
    if tree.files != volume.files:
        problems.append("partition 1 shows other files than the ISO")
    return tree.label


def _menu_problems(
    volume: Volume, labels: tuple[LabelUse, ...], kickstarts: tuple[KickstartUse, ...]
) -> list[str]:
    """Return a problem for each wrong installer label, and each kickstart that is missing."""
    problems = [
        f"{use.file}:{use.line}: {use.where} looks for a volume labelled {use.label!r}, "
        "which this is not"
        for use in labels
        if not use.fits and use.where in _INSTALLER_SOURCE_ARGUMENTS
    ]
    problems += [
        f"the kickstart {use.path} is not on the ISO, but named by: {', '.join(use.titles)}"
        for use in kickstarts
        if use.label == volume.label and use.sha256 is None
    ]
    return problems


def inspect_iso(path: Path, *, full: bool = False, progress: Progress = silent) -> IsoReport:
    """Inspect an ISO file, or a USB key to which an ISO was written.

    With ``full``, the whole image is read to check the implanted MD5. Raises :class:`MediaError`
    for a file that is not a readable ISO; all other problems are in the report.
    """
    with Image(path) as image:
        check_is_iso(image)
        volume = read_volume(image)
        check_is_whole(image, volume)
        problems: list[str] = []
        layout = None
        layout_reason = ""
        try:
            layout = read_medium(image).layout
        except MediaError as error:
            layout_reason = error.message
        catalog = read_catalog(image)
        problems += catalog.problems if catalog else ()
        uefi = catalog.image(Platform.UEFI) if catalog else None
        fat, fat_reason = _read_efi_image(image, uefi)
        mbr = read_mbr(image)
        gpt = read_gpt(image)
        problems += gpt.problems if gpt else ()
        if mbr and not mbr.is_protective:
            problems += [
                f"MBR partition {partition.number} ends after the ISO does"
                for partition in mbr.partitions
                if (partition.start + partition.sectors) * SECTOR > image.size
            ]
        boot_images = tuple(
            BootImageReport(
                platform=boot.platform,
                bootable=boot.bootable,
                emulation=boot.emulation,
                load_segment=boot.load_segment,
                block=boot.offset // 2048,
                sectors=boot.sectors,
                info_table=info_table(image, boot),
            )
            for boot in (catalog.images if catalog else ())
        )
        configs = read_configs(image, volume, fat)
        lines = tuple(line for config in configs for line in command_lines(config))
        labels = _label_uses(configs, volume)
        kickstarts = _kickstart_uses(image, volume, lines)
        second_tree = _second_tree_label(image, gpt, volume, problems)
        problems += _menu_problems(volume, labels, kickstarts)
        implant = read_implant(image)
        check_state = CheckState.ABSENT if implant is None else CheckState.UNCHECKED
        if full:
            check_state = check_medium(image, progress=progress)
        if check_state is CheckState.WRONG:
            problems.append("the implanted MD5 is not that of the content")
        if implant is None and any(
            commandline.has_argument(line.text, "rd.live.check") for line in lines
        ):
            problems.append("the menu checks the medium, but no MD5 is implanted")
        parts = _BootParts(catalog, boot_images, mbr, gpt, fat, fat_reason)
        return IsoReport(
            path=path,
            size=image.size,
            layout=layout,
            layout_reason=layout_reason,
            release=read_release(image, volume),
            label=volume.label,
            volume_size=volume.size,
            second_tree=second_tree,
            boot_images=boot_images,
            mbr=mbr,
            gpt=gpt,
            appended_partition=appended_partition(gpt, volume, uefi) if uefi else None,
            efi_label=fat.label if fat else None,
            programs=_efi_programs(image, volume, fat),
            command_lines=lines,
            labels=labels,
            kickstarts=kickstarts,
            media_check=check_state,
            media_check_md5=implant.md5 if implant else None,
            boot_methods=_boot_methods(parts),
            problems=tuple(problems),
        )
