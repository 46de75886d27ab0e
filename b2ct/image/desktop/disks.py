"""Convert disks with qemu-img. It gets open files and their formats, and never guesses one."""

from __future__ import annotations

import json
import re
import resource
import shutil
import signal
import struct
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final
from uuid import UUID

from b2ct.errors import B2ctError
from b2ct.image.desktop.headers import SECTOR, damaged, disk_format
from b2ct.image.desktop.limits import demand_possible_disk, too_large
from b2ct.image.desktop.scratch import size_of
from b2ct.system.process import tied
from iso_builder.progress import Progress

#: The suffixes of disk files, which are also qemu-img's names of their formats.
FORMATS: Final = ("vmdk", "vdi", "vhdx", "qcow2")
#: Types of GPT partitions.
_EFI_SYSTEM: Final = UUID("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").bytes_le
_BIOS_BOOT: Final = UUID("21686148-6449-6e6f-744e-656564454649").bytes_le
#: The exit code of ``qemu-img check`` for clusters that are only wasted.
_LEAKS: Final = 3
#: A disk may have so much data, and this multiple of its file's size. deflate packs 1032 times at
#: most: with more, the disk's tables name the same blocks again and again.
_FREE = 1 << 30
_LARGEST_RATIO = 2000
#: Bytes of memory and seconds of processor time for qemu-img, besides what the file's size adds.
_LIMITS: Final = {"info": (256 << 20, 10), "map": (256 << 20, 600), "check": (1 << 30, 600)}
_LIMITS_TO_WRITE: Final = (2 << 30, 3600)
_CONVERT_IT: Final = "if you trust it, convert it with qemu-img first"


def require_qemu_img() -> None:
    """Raise :class:`B2ctError` unless qemu-img is installed."""
    if shutil.which("qemu-img") is None:
        raise B2ctError(
            "the program qemu-img is not installed",
            "install it: apt install qemu-utils, or dnf install qemu-img",
        )


@dataclass(frozen=True)
class Disk:
    """A disk in a file that only this process can change. ``name`` is for messages."""

    file: IO[bytes]
    format: str
    name: str

    @classmethod
    def checked(cls, file: IO[bytes], name: str) -> Disk:
        """Return the disk in a file that somebody else has made.

        :raises B2ctError: it refers to other files, or is damaged.
        """
        disk = cls(file, disk_format(file, name), name)
        demand_possible_disk(name, disk.size())
        left = _FREE + _LARGEST_RATIO * size_of(file)
        # Of a file that was cut off, qemu-img converts the missing part to zeros, and succeeds.
        end = size_of(file) + SECTOR
        for line in disk._ask("map", "--output=json"):
            part = json.loads(line.strip("[],\n") or "{}")
            if part.get("data") and "offset" in part and part["offset"] + part["length"] >= end:
                raise damaged(name, "the file ends before its data does")
            # For VHDX, qemu-img reports everything as data, even what is not allocated.
            if part.get("data") and disk.format != "vhdx":
                left -= part["length"]
            if left < 0:
                reason = f"it unpacks to more than {_LARGEST_RATIO} times its size"
                raise too_large(name, reason, _CONVERT_IT)
        if disk.format == "qcow2":  # its tables lie between the data
            list(disk._ask("check", "-q"))
        return disk

    @classmethod
    def empty(cls, file: IO[bytes], size: int, name: str) -> Disk:
        """Create a qcow2 disk of ``size`` bytes."""
        list(_run(name, [file], "create", "-f", "qcow2", _path(file), str(size)))
        return cls(file, "qcow2", name)

    def size(self) -> int:
        """Return the number of bytes that a guest sees."""
        return int(json.loads("".join(self._ask("info", "--output=json")))["virtual-size"])

    def convert(self, target: IO[bytes], file_name: str, progress: Progress, *options: str) -> Disk:
        """Write the disk to a file whose name is going to be ``file_name``, in that format."""
        kind = file_name.rpartition(".")[2].lower()
        with tempfile.TemporaryDirectory(prefix="b2ct-") as folder:
            # A VMDK contains the name under which it was written.
            link = Path(folder, file_name)
            link.symlink_to(_path(target))
            words = ["-p", "-f", self.format, "-O", kind, *options, _path(self.file), str(link)]
            size = size_of(self.file)
            for line in _run(self.name, [self.file, target], "convert", *words):
                if percent := re.search(r"\((\d+)", line):
                    progress(f"converting {self.name}", size * int(percent[1]) // 100, size)
        return Disk(target, kind, self.name)

    def needs_uefi(self) -> bool:
        """Whether its GPT has a partition to boot from with UEFI, and none for a BIOS."""
        with tempfile.TemporaryFile() as file:
            words = ["bs=1M", "count=1", f"if={_path(self.file)}", f"of={_path(file)}"]
            list(_run(self.name, [self.file, file], "dd", "-f", self.format, "-O", "raw", *words))
            start = file.read().ljust(2 * SECTOR)
        magic, first, count, step = struct.unpack_from("<8s64xQII", start, SECTOR)
        if magic != b"EFI PART" or not step:
            return False
        entries = start[first * SECTOR :][: count * step]
        types = {entries[at : at + 16] for at in range(0, len(entries), step)}
        return _EFI_SYSTEM in types and _BIOS_BOOT not in types

    def _ask(self, *words: str) -> Iterator[str]:
        return _run(self.name, [self.file], *words, "-f", self.format, _path(self.file))


def _path(file: IO[bytes]) -> str:
    return f"/proc/self/fd/{file.fileno()}"


def _limited(verb: str, size: int) -> list[str]:
    """Return the command that runs qemu-img on a file of ``size`` bytes, with limits."""
    memory, seconds = _LIMITS.get(verb, _LIMITS_TO_WRITE)
    words = []
    for option, kind, wanted in (
        ("data", resource.RLIMIT_DATA, memory + size // 1000),
        ("cpu", resource.RLIMIT_CPU, seconds + (size >> 20)),
    ):
        present, _ = resource.getrlimit(kind)
        if present == resource.RLIM_INFINITY or wanted < present:
            words.append(f"--{option}={wanted}:")
    return ["prlimit", "--core=0", *words, "qemu-img", verb]


def _run(name: str, files: Sequence[IO[bytes]], verb: str, *words: str) -> Iterator[str]:
    """Run qemu-img, and yield the lines that it prints."""
    with (
        tempfile.TemporaryFile("w+", errors="replace") as errors,
        subprocess.Popen(
            tied([*_limited(verb, size_of(files[0])), *words]),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            pass_fds=[file.fileno() for file in files],
            errors="replace",
        ) as process,
    ):
        assert process.stdout is not None
        try:
            yield from process.stdout
            code = process.wait()
        finally:
            process.kill()
        if code == 0 or (verb, code) == ("check", _LEAKS):
            return
        errors.seek(0)
        reason = errors.readline().strip() or f"qemu-img ended with code {code}"
    reason = re.sub(r"Could not open '/proc/self/fd/\d+': ", "", reason)
    if code == -signal.SIGXCPU or re.search("(?i)(not|failed to) allocate", reason):
        raise too_large(name, "qemu-img needs too much time or memory for it", _CONVERT_IT)
    if verb in {"info", "map", "check"} or "while reading" in reason:
        raise damaged(name, reason)
    raise B2ctError(
        f"cannot convert {name}: {reason}",
        "if space is short: temporary files are in /var/tmp, or in the folder that TMPDIR names",
    )
