"""Find out which of the four layouts of Enterprise Linux media an ISO has.

| layout | BIOS | UEFI | as a disk |
|---|---|---|---|
| EL 6 | isolinux | images/efiboot.img with grub legacy's BOOTX64.conf | MBR of isohybrid |
| EL 7, 8 | isolinux | images/efiboot.img with grub.cfg | MBR and GPT of isohybrid |
| EL 9 | isolinux | images/efiboot.img with grub.cfg | MBR and GPT of xorriso |
| EL 10 | grub 2 | an appended partition, no file of the tree | grub 2's MBR, GPT, a second tree |

Recipes: lorax, branches rhel7 to rhel10, ``x86.tmpl``; Anaconda of EL 6, ``mk-images``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from iso_builder import bootconfig
from iso_builder.bootconfig import Dialect
from iso_builder.eltorito import BootCatalog, BootImage, Platform, read_catalog
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.fatread import FatFile, FatVolume, read_fat
from iso_builder.image import BLOCK, Image
from iso_builder.partitions import Gpt, GptPartition, Mbr, read_gpt, read_mbr
from iso_builder.volume import DAMAGED_HINT, Volume, VolumeFile, read_volume

#: Names of the menu files that boot loaders read; compared without regard to case.
_CONFIG_NAMES = frozenset(
    ("isolinux.cfg", "grub.cfg", "grub.conf", "boot.conf", "bootx64.conf", "bootia32.conf")
)
_MAX_CONFIG_BYTES = 256 << 10
_ISOHYBRID_GPT_ENTRIES = 128
_FIRST_XORRISO_MAJOR = 9

_NON_ISO_MAGICS = (
    (b"\x1f\x8b", "a gzip archive: unpack it first"),
    (b"\xfd7zXZ", "an xz archive: unpack it first"),
    (b"PK\x03\x04", "a zip archive: unpack it first"),
    (b"QFI\xfb", "a qcow2 disk image"),
    (b"hsqs", "a squashfs image"),
    (b"<!DOCTYPE", "a web page: the download did not give the ISO"),
    (b"<html", "a web page: the download did not give the ISO"),
)
_DEBIAN_INSTALLER = "Debian's installer"
_OTHER_SYSTEM_MARKERS = (
    (("/install.amd", "/install.a64", "/install.386", "/.disk/cd_type"), _DEBIAN_INSTALLER),
    (("/casper",), "an Ubuntu medium"),
    (("/sources/boot.wim", "/sources/install.wim", "/bootmgr"), "a Windows medium"),
    (("/boot/x86_64/loader",), "a SUSE medium"),
    (("/arch",), "an Arch Linux medium"),
)


class Layout(StrEnum):
    """The layouts that can be remastered."""

    EL6 = "EL 6"
    EL7_8 = "EL 7/8"
    EL9 = "EL 9"
    EL10 = "EL 10"

    @property
    def kickstart_argument(self) -> str:
        """The name of the installer's kickstart argument."""
        return "ks" if self is Layout.EL6 else "inst.ks"

    @property
    def has_appended_partition(self) -> bool:
        """Whether the EFI boot image is a partition instead of a file."""
        return self is Layout.EL10


@dataclass(frozen=True)
class ConfigFile:
    """A boot menu file. ``in_fat`` means that it is inside the EFI boot image."""

    path: str
    in_fat: bool
    dialect: Dialect | None
    text: str

    @property
    def name(self) -> str:
        """The file's name in reports: its path, prefixed if it is in the EFI boot image."""
        return f"EFI boot image:{self.path}" if self.in_fat else self.path

    @property
    def is_dead(self) -> bool:
        """Whether this is a menu file that no boot loader reads.

        lorax, which builds the distributions' ISOs, leaves an unused template in
        /isolinux/grub.conf.
        """
        return not self.in_fat and self.path.casefold() == "/isolinux/grub.conf"


@dataclass(frozen=True)
class Medium:
    """The parts of an ISO of a known layout."""

    layout: Layout
    volume: Volume
    catalog: BootCatalog
    mbr: Mbr | None
    gpt: Gpt | None
    bios: BootImage
    uefi: BootImage
    fat: FatVolume
    configs: tuple[ConfigFile, ...]
    release: str  #: version in .discinfo, e.g. ``9.6``; may be empty


def decode(raw: bytes) -> str:
    """Decode a menu file as UTF-8, so that :func:`encode` restores any invalid bytes."""
    return raw.decode("utf-8", "surrogateescape")


def encode(text: str) -> bytes:
    """Encode a menu file's text, restoring the invalid bytes that :func:`decode` kept."""
    return text.encode("utf-8", "surrogateescape")


def read_file(image: Image, file: VolumeFile | FatFile, limit: int) -> bytes:
    """Return the content of an ISO or FAT file; refuse one larger than ``limit`` bytes."""
    if file.size > limit:
        raise MediaError(f"{file.path} of {image.path} is larger than {limit} bytes", DAMAGED_HINT)
    return b"".join(image.read(extent.offset, extent.size) for extent in file.extents)


def _is_config(path: str) -> bool:
    return path.rsplit("/", 1)[-1].casefold() in _CONFIG_NAMES


def read_configs(image: Image, volume: Volume, fat: FatVolume | None) -> tuple[ConfigFile, ...]:
    """Return every boot menu file, from the ISO tree and from the EFI boot image."""
    configs = []
    for path, file in sorted(volume.files.items()):
        if _is_config(path):
            text = decode(read_file(image, file, _MAX_CONFIG_BYTES))
            dialect = bootconfig.dialect_of(text)
            configs.append(ConfigFile(path, in_fat=False, dialect=dialect, text=text))
    for path, fat_file in sorted(fat.files.items() if fat else ()):
        if _is_config(path):
            text = decode(read_file(image, fat_file, _MAX_CONFIG_BYTES))
            dialect = bootconfig.dialect_of(text)
            configs.append(ConfigFile(path, in_fat=True, dialect=dialect, text=text))
    return tuple(configs)


def read_release(image: Image, volume: Volume) -> str:
    """Return the version in the second line of .discinfo, or an empty string."""
    return _discinfo_line(image, volume, 1)


def read_architecture(image: Image, volume: Volume) -> str:
    """Return the architecture in the third line of .discinfo, or an empty string."""
    return _discinfo_line(image, volume, 2)


def _discinfo_line(image: Image, volume: Volume, index: int) -> str:
    """Return a line of /.discinfo; "" if it is missing or is not printable ASCII."""
    file = volume.files.get("/.discinfo")
    if file is None or file.size > BLOCK:
        return ""
    lines = decode(read_file(image, file, BLOCK)).splitlines()
    line = lines[index].strip() if len(lines) > index else ""
    return line if line.isascii() and line.isprintable() else ""


def check_is_iso(image: Image) -> None:
    """Refuse a file that is not an ISO, and name its type if that is easy to recognise."""
    if image.size == 0:
        raise MediaError(f"{image.path} is empty", "download it again")
    if image.read_some(16 * BLOCK + 1, 5) == b"CD001":
        return
    head = image.read_some(0, 16)
    for magic, file_type in _NON_ISO_MAGICS:
        if head.startswith(magic):
            raise MediaError(f"{image.path} is not an ISO image but {file_type}", "name a boot ISO")
    raise MediaError(
        f"{image.path} is not an ISO image", "name a distribution's boot or netinst ISO"
    )


def check_is_whole(image: Image, volume: Volume) -> None:
    """Refuse a truncated image: one that is shorter than its volume descriptor says."""
    if volume.size > image.size:
        raise MediaError(
            f"{image.path} is cut short: it has {image.size} of {volume.size} bytes",
            "download it again",
        )


def _other_system(volume: Volume) -> str:
    """Return the name of the non-EL system that this ISO is for, such as Ubuntu; else ""."""
    for marker_paths, description in _OTHER_SYSTEM_MARKERS:
        if any(marker in volume.files or marker in volume.folders for marker in marker_paths):
            return description
    return ""


def _layout_error(image: Image, volume: Volume, reason: str) -> MediaError:
    """Return the MediaError for an ISO without a known layout; name its system if detected."""
    other_system = _other_system(volume)
    if other_system == _DEBIAN_INSTALLER:
        return MediaError(
            f"{image.path} is {other_system}, which is not remastered",
            "USB keys and ISOs for Debian need no ISO of Debian: leave out --base",
        )
    system_prefix = f"{other_system}: " if other_system else ""
    return MediaError(
        f"{image.path} is {system_prefix}not laid out as a boot ISO of Enterprise Linux 6 to"
        f" 10: {reason}",
        "use a boot or netinst ISO of Enterprise Linux" if other_system else UNKNOWN_LAYOUT_HINT,
    )


def _uefi_file(volume: Volume, boot: BootImage) -> VolumeFile | None:
    """Return the file in the ISO tree that holds the EFI boot image, or None."""
    for file in volume.files.values():
        if file.offset == boot.offset and file.size:
            return file
    return None


def appended_partition(gpt: Gpt | None, volume: Volume, boot: BootImage) -> GptPartition | None:
    """Return the partition that holds the EFI boot image if no file does, as on EL 10."""
    if gpt is None or _uefi_file(volume, boot):
        return None
    return next((part for part in gpt.partitions if part.extent.offset == boot.offset), None)


def _is_isolinux(image: Image, boot: BootImage) -> bool:
    return b"ISOLINUX" in image.read_some(boot.offset, 64 << 10)


def _major_version(release: str) -> int:
    """Return the major version of a release such as ``9.6``; 0 if it is not a number."""
    digits = release.split(".", maxsplit=1)[0]
    return int(digits) if digits.isdecimal() and len(digits) < 4 else 0


def _isolinux_layout(gpt: Gpt | None, dialects: set[Dialect | None], release: str) -> Layout | None:
    """Tell EL 6, 7/8 and 9 apart by their UEFI menu dialect and GPT; None if unknown.

    EL 6 uses GRUB legacy for UEFI. EL 7 and 8 have the 128-entry GPT that isohybrid writes, and EL
    9 has xorriso's.
    """
    if Dialect.GRUB2 not in dialects:
        return Layout.EL6 if Dialect.GRUB_LEGACY in dialects else None
    if gpt is None:
        return None
    if gpt.entries == _ISOHYBRID_GPT_ENTRIES:
        return Layout.EL7_8
    # A remastered EL 7 or 8 has xorriso's GPT, too: only the release distinguishes them.
    major = _major_version(release)
    return Layout.EL7_8 if 0 < major < _FIRST_XORRISO_MAJOR else Layout.EL9


def read_medium(image: Image) -> Medium:
    """Detect an ISO's layout and return its parts; raise :class:`MediaError` if unknown."""
    check_is_iso(image)
    volume = read_volume(image)
    check_is_whole(image, volume)
    catalog = read_catalog(image)
    if catalog is None:
        raise _layout_error(
            image, volume, "it has no El Torito boot record, so no CD boots from it"
        )
    if catalog.problems:
        raise MediaError(f"{image.path} is damaged: {catalog.problems[0]}", DAMAGED_HINT)
    bios = catalog.image(Platform.BIOS)
    uefi = catalog.image(Platform.UEFI)
    if bios is None or uefi is None:
        missing = "BIOS" if bios is None else "UEFI"
        raise _layout_error(image, volume, f"it has no boot entry for {missing}")
    if _other_system(volume):
        raise _layout_error(image, volume, "another system's files are on it")
    fat = read_fat(image, uefi.offset)
    configs = read_configs(image, volume, fat)
    mbr = read_mbr(image)
    gpt = read_gpt(image)
    release = read_release(image, volume)
    layout: Layout | None = None
    if _is_isolinux(image, bios) and _uefi_file(volume, uefi):
        efi_dialects = {
            config.dialect
            for config in configs
            if config.in_fat or config.path.casefold().startswith("/efi/")
        }
        layout = _isolinux_layout(gpt, efi_dialects, release)
    elif appended_partition(gpt, volume, uefi) and volume.find("/boot/grub2/grub.cfg"):
        layout = Layout.EL10
    if layout is None:
        raise _layout_error(image, volume, "its boot loaders are not in the usual places")
    return Medium(layout, volume, catalog, mbr, gpt, bios, uefi, fat, configs, release)
