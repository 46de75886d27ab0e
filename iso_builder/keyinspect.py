"""Inspect an image of a USB key: how it can be booted, and whether its menus and files match.

The image is read as firmware and installer read it: MBR, partition, FAT boot sector, files.
Files are read by mtools.
"""

from __future__ import annotations

import hashlib
import json
import re
import struct
from dataclasses import dataclass
from pathlib import Path

from iso_builder import bootconfig
from iso_builder.bootconfig import commandline
from iso_builder.errors import MediaError
from iso_builder.formats import refuse_newer
from iso_builder.programs import run_limited, run_program

_SECTOR = 512
_FAT_PARTITION_TYPES = {0x01, 0x04, 0x06, 0x0B, 0x0C, 0x0E}
_MENU_SUFFIXES = (".cfg", ".conf")
#: Menus have a few kilobytes; the kickstart of a whole site has some hundred kilobytes.
_MAX_TEXT_BYTES = 4 << 20
_MANIFEST = "/b2ct/manifest.json"
#: An installer writes NODE.txt here: the state, the time, then the lines of a message.
_RESULTS_FOLDER = "/b2ct/results/"
_STATES = ("started", "installed", "failed")
_LOGS_FOLDER = "/b2ct/logs/"
#: Makes mtools accept any image: its geometry check is meant for floppies.
_MTOOLS_ENVIRONMENT = {"MTOOLS_SKIP_CHECK": "1", "MTOOLSRC": "/dev/null"}


@dataclass(frozen=True)
class KeyMenu:
    """A boot menu file. ``wrong_labels`` are the labels in it that are not the USB key's."""

    path: str
    dialect: str
    command_lines: tuple[tuple[str, str], ...]  #: (title, kernel command line)
    wrong_labels: tuple[str, ...]


@dataclass(frozen=True)
class KeyFile:
    """A kickstart or preseed on a USB key.

    ``in_manifest`` says whether its SHA256 matches the key's manifest. It is None if no manifest
    lists the file.
    """

    path: str
    sha256: str
    in_manifest: bool | None


@dataclass(frozen=True)
class KeyResult:
    """The outcome of a node's last installation from this USB key.

    ``state`` is ``started``, ``installed`` or ``failed``, or ``unreadable`` for a damaged file.
    ``time`` comes from the server's clock. ``logs`` are paths on the USB key.
    """

    node: str
    state: str
    time: str = ""
    message: tuple[str, ...] = ()
    logs: tuple[str, ...] = ()


@dataclass(frozen=True)
class KeyReport:
    """The result of :func:`inspect_key`. Offsets and sizes are in bytes.

    ``bios`` says whether the USB key boots with BIOS. ``texts`` are its kickstarts and preseeds,
    and ``results`` the outcomes that installers have recorded on it.
    """

    path: Path
    size: int
    partition_offset: int
    partition_size: int
    active: bool
    fat_bits: int
    label: str
    bios: bool
    uefi: tuple[str, ...]  #: EFI programs that firmware starts by itself
    menus: tuple[KeyMenu, ...]
    texts: tuple[KeyFile, ...]
    problems: tuple[str, ...]
    results: tuple[KeyResult, ...] = ()

    @property
    def oemdrv(self) -> bool:
        """Whether this is an OEMDRV volume, whose /ks.cfg Anaconda loads automatically."""
        return self.label == "OEMDRV" and any(text.path == "/ks.cfg" for text in self.texts)


def inspect_key(image: Path) -> KeyReport:
    """Inspect a USB key or its image; raise :class:`MediaError` for any other file."""
    size, start, length, active = _read_first_partition(image)
    volume = _MtoolsVolume(image, start)
    files = volume.listing()
    path_by_lowercase = {path.lower(): path for path in files}
    problems = list(volume.problems())
    if start + length > size:
        problems.append(f"the partition ends {start + length - size} bytes after the image")
    manifest, images = _read_manifest(volume, path_by_lowercase)
    answer_files = tuple(
        _hash_answer_file(volume, path, manifest)
        for path in files
        if _is_answer_file(path, manifest)
    )
    problems += [
        f"{answer_file.path} differs from the manifest"
        for answer_file in answer_files
        if answer_file.in_manifest is False
    ]
    problems += [
        f"{path} is in the manifest but not on the USB key"
        for path in (*manifest, *images)
        if path not in files
    ]
    menus = []
    for path in files:
        try:
            menu = _read_menu(volume, path)
        except MediaError as error:
            problems.append(error.message)
            continue
        if menu is not None:
            menus.append(menu)
    for menu in menus:
        problems += [
            f"{menu.path} names a volume {label!r}, the USB key is {volume.label!r}"
            for label in menu.wrong_labels
        ]
        problems += _missing_kickstarts(menu, path_by_lowercase, volume.label)
    boots_with_bios = active and any(path.endswith("/ldlinux.sys") for path in path_by_lowercase)
    uefi_loaders = tuple(
        path
        for lowercase_path, path in path_by_lowercase.items()
        if lowercase_path.startswith("/efi/boot/boot") and lowercase_path.endswith(".efi")
    )
    return KeyReport(
        path=image,
        size=size,
        partition_offset=start,
        partition_size=length,
        active=active,
        fat_bits=volume.bits,
        label=volume.label,
        bios=boots_with_bios,
        uefi=uefi_loaders,
        menus=tuple(menus),
        texts=answer_files,
        problems=tuple(problems),
        results=_read_results(volume, files),
    )


def read_key_folder(image: Path, folder: str) -> dict[str, bytes]:
    """Return the files below a folder of a USB key or its image, by absolute path.

    The result is empty if the USB key has no such folder.
    """
    _, start, _, _ = _read_first_partition(image)
    volume = _MtoolsVolume(image, start)
    prefix = f"{folder}/".lower()
    return {path: volume.read(path) for path in volume.listing() if path.lower().startswith(prefix)}


def _read_first_partition(image: Path) -> tuple[int, int, int, bool]:
    """Return (image size, partition offset, partition size, is active), from the MBR.

    Sizes and offset are in bytes. Raise MediaError unless the first partition is FAT.
    """
    try:
        with image.open("rb") as handle:
            mbr = handle.read(_SECTOR)
            size = handle.seek(0, 2)
    except OSError as error:
        hint = "run b2ct as root to read a USB key" if isinstance(error, PermissionError) else ""
        raise MediaError(f"cannot read {image}: {error.strerror}", hint) from error
    hint = "give an image that `b2ct usb image` or `b2ct oemdrv` made; for an ISO: b2ct iso inspect"
    if len(mbr) < _SECTOR or mbr[510:] != b"\x55\xaa":
        raise MediaError(f"{image} is not an image of a USB key: it has no partition table", hint)
    first_entry = 446  # offset of the partition table in the MBR
    partition_type = mbr[first_entry + 4]
    start_sector, sectors = struct.unpack_from("<II", mbr, first_entry + 8)
    if partition_type not in _FAT_PARTITION_TYPES or not start_sector or not sectors:
        raise MediaError(
            f"{image} is not an image of a USB key: its first partition is not FAT", hint
        )
    if start_sector * _SECTOR >= size:
        raise MediaError(f"{image} is truncated: its partition begins after its end", hint)
    is_active = mbr[first_entry] == 0x80
    return size, start_sector * _SECTOR, sectors * _SECTOR, is_active


class _MtoolsVolume:
    """The FAT volume at byte ``start`` of an image, read with mtools."""

    def __init__(self, image: Path, start: int) -> None:
        """Read FAT width, label and backup from the boot sector, and the root folder's label."""
        self._drive = f"{image}@@{start}"
        with image.open("rb") as handle:
            handle.seek(start)
            reserved_area = handle.read(8 * _SECTOR)
        self._boot_sector = reserved_area[:_SECTOR]
        if len(self._boot_sector) < _SECTOR or self._boot_sector[510:] != b"\x55\xaa":
            raise MediaError(f"{image}: the partition has no FAT boot sector")
        fat_sectors16 = struct.unpack_from("<H", self._boot_sector, 22)[0]
        self.bits = 16 if fat_sectors16 else 32
        label_offset = 43 if self.bits == 16 else 71
        self._boot_label = (
            self._boot_sector[label_offset : label_offset + 11].decode("ascii", "replace").rstrip()
        )
        backup_sector = struct.unpack_from("<H", self._boot_sector, 50)[0] if self.bits == 32 else 0
        self._backup_boot_sector = None
        if backup_sector:
            self._backup_boot_sector = reserved_area[
                backup_sector * _SECTOR : (backup_sector + 1) * _SECTOR
            ]
        output = self._run_mtools("mlabel", "-s", "::")
        _, _, label_text = output.partition(" is ")  # "Volume label is NAME"
        self.label = label_text.split("(")[0].strip()

    def _run_mtools(self, program: str, *arguments: str) -> str:
        return run_program([program, "-i", self._drive, *arguments], _MTOOLS_ENVIRONMENT)

    def problems(self) -> list[str]:
        """Return a problem each if the root folder's label or the backup boot sector differs."""
        problems = []
        if self._boot_label != self.label:
            problems.append(
                f"the boot sector says label {self._boot_label!r}, the root folder {self.label!r}"
            )
        if self._backup_boot_sector is not None and self._backup_boot_sector != self._boot_sector:
            problems.append("the backup boot sector differs from the boot sector")
        return problems

    def listing(self) -> list[str]:
        """Return every file's absolute path, in the order of the folders."""
        lines = self._run_mtools("mdir", "-/", "-b", "-a", "::").splitlines()
        return [line.removeprefix("::") for line in lines if line and not line.endswith("/")]

    def read(self, path: str) -> bytes:
        """Return a text file's content; refuse a file too large for a menu or kickstart."""
        argv = ["mcopy", "-i", self._drive, f"::{path}", "-"]
        content = run_limited(argv, _MTOOLS_ENVIRONMENT, _MAX_TEXT_BYTES + 1)
        if len(content) > _MAX_TEXT_BYTES:
            raise MediaError(
                f"{path} is larger than {_MAX_TEXT_BYTES >> 20} MiB, which no boot menu, manifest"
                " or kickstart is",
                "remove it from the USB key, or rebuild the USB key",
            )
        return content


def _read_manifest(
    volume: _MtoolsVolume, path_by_lowercase: dict[str, str]
) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return ({kickstart or preseed path: SHA256}, system image paths) from the manifest.

    Both are empty if the USB key has no manifest.
    """
    if _MANIFEST not in path_by_lowercase:
        return {}, ()
    try:
        manifest = json.loads(volume.read(path_by_lowercase[_MANIFEST]))
        refuse_newer(manifest, f"the manifest {_MANIFEST} on the USB key")
        kickstarts = dict(manifest["kickstarts"])
        images = tuple(map(str, manifest.get("images", ())))
    except (ValueError, KeyError, TypeError, AttributeError):
        raise MediaError(f"the manifest {_MANIFEST} on the USB key cannot be read") from None
    return {str(path): str(sha256) for path, sha256 in kickstarts.items()}, images


def _read_results(volume: _MtoolsVolume, files: list[str]) -> tuple[KeyResult, ...]:
    """Return the results that installers have recorded on the USB key, sorted by node."""
    results = []
    for path in sorted(files):
        if not (path.startswith(_RESULTS_FOLDER) and path.endswith(".txt")):
            continue
        node = path.removeprefix(_RESULTS_FOLDER).removesuffix(".txt")
        text = volume.read(path).decode("ascii", "replace")
        lines = [re.sub(r"[^ -~]", "?", line) for line in text.splitlines()]
        if len(lines) < 2 or lines[0] not in _STATES:
            results.append(KeyResult(node, "unreadable"))
            continue
        logs = tuple(log for log in files if log.startswith(f"{_LOGS_FOLDER}{node}/"))
        state, time, *message = lines
        results.append(KeyResult(node, state, time, tuple(message), logs))
    return tuple(results)


def _is_answer_file(path: str, manifest: dict[str, str]) -> bool:
    """Return whether a file is a kickstart or preseed: in the manifest, or /ks.cfg."""
    return path in manifest or path == "/ks.cfg"


def _hash_answer_file(volume: _MtoolsVolume, path: str, manifest: dict[str, str]) -> KeyFile:
    """Return a kickstart's or preseed's SHA256, and whether it matches the manifest."""
    digest = hashlib.sha256(volume.read(path)).hexdigest()
    matches_manifest = manifest[path] == digest if path in manifest else None
    return KeyFile(path, digest, matches_manifest)


def _read_menu(volume: _MtoolsVolume, path: str) -> KeyMenu | None:
    """Parse a file as a boot menu; return None if it is not one."""
    if not path.lower().endswith(_MENU_SUFFIXES) or path.startswith("/b2ct/") or path == "/ks.cfg":
        return None
    text = volume.read(path).decode("utf-8", "replace")
    dialect = bootconfig.dialect_of(text)
    if dialect is None:
        return None
    entries = bootconfig.read_entries(text, dialect)
    references = bootconfig.label_references(text, dialect)
    wrong_labels = [reference.label for reference in references if reference.label != volume.label]
    return KeyMenu(
        path,
        dialect.value,
        command_lines=tuple((entry.title, entry.command_line) for entry in entries if entry.kernel),
        wrong_labels=tuple(dict.fromkeys(wrong_labels)),
    )


def _missing_kickstarts(menu: KeyMenu, path_by_lowercase: dict[str, str], label: str) -> list[str]:
    """Return a problem for each kickstart that a menu names but the USB key lacks."""
    problems = []
    for title, command_line in menu.command_lines:
        for argument in commandline.words(command_line):
            prefix = f"{argument.name}=hd:LABEL={label}:"
            if argument.name in {"inst.ks", "ks"} and argument.text.startswith(prefix):
                path = argument.text.removeprefix(prefix)
                if path.lower() not in path_by_lowercase:
                    problems.append(f"{menu.path}: {title}: {path} is not on the USB key")
    return problems
