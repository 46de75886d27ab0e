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
_FAT_TYPES = {0x01, 0x04, 0x06, 0x0B, 0x0C, 0x0E}
_MENU_NAMES = (".cfg", ".conf")
#: Menus have a few kilobytes, the kickstart of a whole site some hundreds.
_LARGEST_TEXT = 4 << 20
_MANIFEST = "/b2ct/manifest.json"
#: An installer writes NODE.txt here: the state, the time, then the lines of a message.
_RESULTS = "/b2ct/results/"
_STATES = ("started", "installed", "failed")
_LOGS = "/b2ct/logs/"
#: The environment in which mtools takes an image as it is (its geometry check is for floppies).
_MTOOLS = {"MTOOLS_SKIP_CHECK": "1", "MTOOLSRC": "/dev/null"}


@dataclass(frozen=True)
class KeyMenu:
    """One copy of the boot configuration. ``wrong_labels`` are labels of other volumes."""

    path: str
    dialect: str
    command_lines: tuple[tuple[str, str], ...]  #: (title, kernel command line)
    wrong_labels: tuple[str, ...]


@dataclass(frozen=True)
class KeyFile:
    """A kickstart or preseed on the key. ``in_manifest``: None if no manifest lists it."""

    path: str
    sha256: str
    in_manifest: bool | None


@dataclass(frozen=True)
class KeyResult:
    """How the last installation of a node from this key has ended.

    ``state`` is ``started``, ``installed`` or ``failed``, or ``unreadable`` for a damaged file.
    ``time`` is that of the server's clock. ``logs`` are paths on the key.
    """

    node: str
    state: str
    time: str = ""
    message: tuple[str, ...] = ()
    logs: tuple[str, ...] = ()


@dataclass(frozen=True)
class KeyReport:
    """The properties of a key. Offsets and sizes are in bytes."""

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
        """Whether Anaconda loads the kickstart by itself, with nothing booted from here."""
        return self.label == "OEMDRV" and any(text.path == "/ks.cfg" for text in self.texts)


def inspect_key(image: Path) -> KeyReport:
    """Read an image of a key, or a stick itself. Raises :class:`MediaError` for other files."""
    size, start, length, active = _partition(image)
    volume = _Volume(image, start)
    files = volume.listing()
    lower = {path.lower(): path for path in files}
    problems = list(volume.problems())
    if start + length > size:
        problems.append(f"the partition ends {start + length - size} bytes after the image")
    manifest, images = _manifest(volume, lower)
    texts = tuple(_text(volume, path, manifest) for path in files if _is_text(path, manifest))
    problems += [
        f"{text.path} differs from the manifest" for text in texts if text.in_manifest is False
    ]
    problems += [
        f"{path} is in the manifest but not on the USB key"
        for path in (*manifest, *images)
        if path not in files
    ]
    menus = []
    for path in files:
        try:
            menu = _menu(volume, path)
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
        problems += _missing(menu, lower, volume.label)
    bios = active and any(path.endswith("/ldlinux.sys") for path in lower)
    uefi = tuple(
        path
        for low, path in lower.items()
        if low.startswith("/efi/boot/boot") and low.endswith(".efi")
    )
    return KeyReport(
        path=image,
        size=size,
        partition_offset=start,
        partition_size=length,
        active=active,
        fat_bits=volume.bits,
        label=volume.label,
        bios=bios,
        uefi=uefi,
        menus=tuple(menus),
        texts=texts,
        problems=tuple(problems),
        results=_results(volume, files),
    )


def read_key_folder(image: Path, folder: str) -> dict[str, bytes]:
    """Return the files below a folder of a key's image, or of the stick itself, by absolute path.

    It is empty if the key has no such folder.
    """
    _, start, _, _ = _partition(image)
    volume = _Volume(image, start)
    below = f"{folder}/".lower()
    return {path: volume.read(path) for path in volume.listing() if path.lower().startswith(below)}


def _partition(image: Path) -> tuple[int, int, int, bool]:
    try:
        with image.open("rb") as handle:
            head = handle.read(_SECTOR)
            size = handle.seek(0, 2)
    except OSError as error:
        hint = "run b2ct as root to read a USB key" if isinstance(error, PermissionError) else ""
        raise MediaError(f"cannot read {image}: {error.strerror}", hint) from error
    hint = "give an image that `b2ct usb image` or `b2ct oemdrv` made; for an ISO: b2ct iso inspect"
    if len(head) < _SECTOR or head[510:] != b"\x55\xaa":
        raise MediaError(f"{image} is not an image of a USB key: it has no partition table", hint)
    first_entry = 446  # offset of the partition table in the MBR
    kind = head[first_entry + 4]
    start, sectors = struct.unpack_from("<II", head, first_entry + 8)
    if kind not in _FAT_TYPES or not start or not sectors:
        raise MediaError(
            f"{image} is not an image of a USB key: its first partition is not FAT", hint
        )
    if start * _SECTOR >= size:
        raise MediaError(f"{image} is truncated: its partition begins after its end", hint)
    is_active = head[first_entry] == 0x80
    return size, start * _SECTOR, sectors * _SECTOR, is_active


class _Volume:
    """The FAT volume at ``start`` of an image."""

    def __init__(self, image: Path, start: int) -> None:
        self._drive = f"{image}@@{start}"
        with image.open("rb") as handle:
            handle.seek(start)
            reserved = handle.read(8 * _SECTOR)
        self._boot = reserved[:_SECTOR]
        if len(self._boot) < _SECTOR or self._boot[510:] != b"\x55\xaa":
            raise MediaError(f"{image}: the partition has no FAT boot sector")
        fat_sectors16 = struct.unpack_from("<H", self._boot, 22)[0]
        self.bits = 16 if fat_sectors16 else 32
        at = 43 if self.bits == 16 else 71
        self._boot_label = self._boot[at : at + 11].decode("ascii", "replace").rstrip()
        backup = struct.unpack_from("<H", self._boot, 50)[0] if self.bits == 32 else 0
        self._backup = None
        if backup:
            self._backup = reserved[backup * _SECTOR : (backup + 1) * _SECTOR]
        output = self._run("mlabel", "-s", "::")
        _, _, label_text = output.partition(" is ")  # "Volume label is NAME"
        self.label = label_text.split("(")[0].strip()

    def _run(self, program: str, *arguments: str) -> str:
        return run_program([program, "-i", self._drive, *arguments], _MTOOLS)

    def problems(self) -> list[str]:
        found = []
        if self._boot_label != self.label:
            found.append(
                f"the boot sector says label {self._boot_label!r}, the root folder {self.label!r}"
            )
        if self._backup is not None and self._backup != self._boot:
            found.append("the backup boot sector differs from the boot sector")
        return found

    def listing(self) -> list[str]:
        """Return every file's absolute path, in the order of the folders."""
        lines = self._run("mdir", "-/", "-b", "-a", "::").splitlines()
        return [line.removeprefix("::") for line in lines if line and not line.endswith("/")]

    def read(self, path: str) -> bytes:
        """Return the content of a text; refuse a file that is too large to be one."""
        argv = ["mcopy", "-i", self._drive, f"::{path}", "-"]
        content = run_limited(argv, _MTOOLS, _LARGEST_TEXT + 1)
        if len(content) > _LARGEST_TEXT:
            raise MediaError(
                f"{path} is larger than {_LARGEST_TEXT >> 20} MiB, which no boot menu, manifest or"
                " kickstart is",
                "remove it from the USB key, or rebuild the USB key",
            )
        return content


def _manifest(volume: _Volume, lower: dict[str, str]) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the SHA256 of each kickstart or preseed by its path, and the system images' paths."""
    if _MANIFEST not in lower:
        return {}, ()
    try:
        manifest = json.loads(volume.read(lower[_MANIFEST]))
        refuse_newer(manifest, f"the manifest {_MANIFEST} on the USB key")
        kickstarts = dict(manifest["kickstarts"])
        images = tuple(map(str, manifest.get("images", ())))
    except (ValueError, KeyError, TypeError, AttributeError):
        raise MediaError(f"the manifest {_MANIFEST} on the USB key cannot be read") from None
    return {str(path): str(sha256) for path, sha256 in kickstarts.items()}, images


def _results(volume: _Volume, files: list[str]) -> tuple[KeyResult, ...]:
    """Return what installers have recorded on the key, sorted by node."""
    results = []
    for path in sorted(files):
        if not (path.startswith(_RESULTS) and path.endswith(".txt")):
            continue
        node = path.removeprefix(_RESULTS).removesuffix(".txt")
        text = volume.read(path).decode("ascii", "replace")
        lines = [re.sub(r"[^ -~]", "?", line) for line in text.splitlines()]
        if len(lines) < 2 or lines[0] not in _STATES:
            results.append(KeyResult(node, "unreadable"))
            continue
        logs = tuple(log for log in files if log.startswith(f"{_LOGS}{node}/"))
        state, time, *message = lines
        results.append(KeyResult(node, state, time, tuple(message), logs))
    return tuple(results)


def _is_text(path: str, manifest: dict[str, str]) -> bool:
    return path in manifest or path == "/ks.cfg"


def _text(volume: _Volume, path: str, manifest: dict[str, str]) -> KeyFile:
    digest = hashlib.sha256(volume.read(path)).hexdigest()
    matches_manifest = manifest[path] == digest if path in manifest else None
    return KeyFile(path, digest, matches_manifest)


def _menu(volume: _Volume, path: str) -> KeyMenu | None:
    if not path.lower().endswith(_MENU_NAMES) or path.startswith("/b2ct/") or path == "/ks.cfg":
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


def _missing(menu: KeyMenu, lower: dict[str, str], label: str) -> list[str]:
    """Return a problem for each kickstart that a command line names but the key lacks."""
    found = []
    for title, line in menu.command_lines:
        for word in commandline.words(line):
            prefix = f"{word.name}=hd:LABEL={label}:"
            if word.name in {"inst.ks", "ks"} and word.text.startswith(prefix):
                path = word.text.removeprefix(prefix)
                if path.lower() not in lower:
                    found.append(f"{menu.path}: {title}: {path} is not on the USB key")
    return found
