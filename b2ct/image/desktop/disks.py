"""Convert disks with qemu-img, which gets open files and never has to guess a format."""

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
from b2ct.image.desktop.headers import damaged_error, disk_format
from b2ct.image.desktop.limits import require_sane_capacity, too_large_error
from b2ct.image.desktop.scratch import size_of
from b2ct.shared.node.disk_headers import SECTOR
from b2ct.system.process import tied
from iso_builder.progress import Progress

#: The suffixes of disk files, which are also qemu-img's names of their formats.
FORMATS: Final = ("vmdk", "vdi", "vhdx", "qcow2")
#: Types of GPT partitions.
_EFI_SYSTEM: Final = UUID("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").bytes_le
_BIOS_BOOT: Final = UUID("21686148-6449-6e6f-744e-656564454649").bytes_le
#: The exit code of ``qemu-img check`` for leaked clusters, which only waste space.
_EXIT_LEAKED_CLUSTERS: Final = 3
#: A disk may hold this many bytes of data, plus the ratio times its file size. deflate reaches at
#: most 1032:1, so a higher ratio means that the disk's tables repeat the same blocks.
_BASE_ALLOWANCE_BYTES = 1 << 30
_MAX_UNPACK_RATIO = 2000
#: qemu-img's base limits (bytes of memory, CPU seconds) by subcommand; the file size adds to them.
_READ_LIMITS: Final = {"info": (256 << 20, 10), "map": (256 << 20, 600), "check": (1 << 30, 600)}
_WRITE_LIMITS: Final = (2 << 30, 3600)
_CONVERT_HINT: Final = "if you trust it, convert it with qemu-img first"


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
        """Validate an untrusted disk file, and return it as a ``Disk``.

        :raises B2ctError: the disk refers to other files, is damaged, or unpacks to too much data.
        """
        disk = cls(file, disk_format(file, name), name)
        require_sane_capacity(name, disk.size())
        allowed_bytes = _BASE_ALLOWANCE_BYTES + _MAX_UNPACK_RATIO * size_of(file)
        # qemu-img would convert the missing part of a truncated file to zeros, and succeed.
        file_end = size_of(file) + SECTOR
        for line in disk._inspect("map", "--output=json"):
            extent = json.loads(line.strip("[],\n") or "{}")
            if (
                extent.get("data")
                and "offset" in extent
                and extent["offset"] + extent["length"] >= file_end
            ):
                raise damaged_error(name, "the file ends before its data does")
            # For VHDX, qemu-img reports everything as data, even what is not allocated.
            if extent.get("data") and disk.format != "vhdx":
                allowed_bytes -= extent["length"]
            if allowed_bytes < 0:
                reason = f"it unpacks to more than {_MAX_UNPACK_RATIO} times its size"
                raise too_large_error(name, reason, _CONVERT_HINT)
        if disk.format == "qcow2":  # qcow2's tables lie between the data
            list(disk._inspect("check", "-q"))
        return disk

    @classmethod
    def empty(cls, file: IO[bytes], size: int, name: str) -> Disk:
        """Create a qcow2 disk of ``size`` bytes."""
        list(_run_qemu_img(name, [file], "create", "-f", "qcow2", _fd_path(file), str(size)))
        return cls(file, "qcow2", name)

    def size(self) -> int:
        """Return the number of bytes that a guest sees."""
        return int(json.loads("".join(self._inspect("info", "--output=json")))["virtual-size"])

    def convert(self, target: IO[bytes], file_name: str, progress: Progress, *options: str) -> Disk:
        """Convert the disk into ``target``, in the format of the suffix of ``file_name``.

        ``file_name`` is the name that the target is going to have.
        """
        target_format = file_name.rpartition(".")[2].lower()
        with tempfile.TemporaryDirectory(prefix="b2ct-") as folder:
            # A VMDK contains the name under which it was written.
            link = Path(folder, file_name)
            link.symlink_to(_fd_path(target))
            arguments = [
                "-p",
                "-f",
                self.format,
                "-O",
                target_format,
                *options,
                _fd_path(self.file),
                str(link),
            ]
            size = size_of(self.file)
            for line in _run_qemu_img(self.name, [self.file, target], "convert", *arguments):
                if percent := re.search(r"\((\d+)", line):
                    progress(f"converting {self.name}", size * int(percent[1]) // 100, size)
        return Disk(target, target_format, self.name)

    def needs_uefi(self) -> bool:
        """Return whether the disk can boot only with UEFI, judging by its partition table.

        That is the case if it has a GPT with an EFI system partition and no BIOS boot partition.
        """
        with tempfile.TemporaryFile() as file:
            arguments = ["bs=1M", "count=1", f"if={_fd_path(self.file)}", f"of={_fd_path(file)}"]
            list(
                _run_qemu_img(
                    self.name, [self.file, file], "dd", "-f", self.format, "-O", "raw", *arguments
                )
            )
            first_mib = file.read().ljust(2 * SECTOR)
        magic, table_lba, entry_count, entry_size = struct.unpack_from(
            "<8s64xQII", first_mib, SECTOR
        )
        if magic != b"EFI PART" or not entry_size:
            return False
        entries = first_mib[table_lba * SECTOR :][: entry_count * entry_size]
        partition_types = {
            entries[offset : offset + 16] for offset in range(0, len(entries), entry_size)
        }
        return _EFI_SYSTEM in partition_types and _BIOS_BOOT not in partition_types

    def _inspect(self, *arguments: str) -> Iterator[str]:
        """Run a read-only qemu-img subcommand on the disk, and yield its output lines."""
        return _run_qemu_img(
            self.name, [self.file], *arguments, "-f", self.format, _fd_path(self.file)
        )


def _fd_path(file: IO[bytes]) -> str:
    """Return the path by which a child process reopens an inherited, unnamed file."""
    return f"/proc/self/fd/{file.fileno()}"


def _limited_qemu_img(subcommand: str, size: int) -> list[str]:
    """Return a qemu-img command with memory and CPU limits for a file of ``size`` bytes.

    The limits grow by one byte of memory per kB and one CPU second per MiB of the file. A stricter
    limit that this process already has is kept.
    """
    memory, seconds = _READ_LIMITS.get(subcommand, _WRITE_LIMITS)
    limit_options = []
    for option, rlimit, desired_limit in (
        ("data", resource.RLIMIT_DATA, memory + size // 1000),
        ("cpu", resource.RLIMIT_CPU, seconds + (size >> 20)),
    ):
        current_limit, _ = resource.getrlimit(rlimit)
        if current_limit == resource.RLIM_INFINITY or desired_limit < current_limit:
            limit_options.append(f"--{option}={desired_limit}:")
    return ["prlimit", "--core=0", *limit_options, "qemu-img", subcommand]


def _run_qemu_img(
    name: str, files: Sequence[IO[bytes]], subcommand: str, *arguments: str
) -> Iterator[str]:
    """Run qemu-img with resource limits, and yield its output lines.

    qemu-img inherits the open ``files``, and the size of the first one sets the limits. A failure
    raises :class:`B2ctError`, whose message calls the disk ``name``.
    """
    with (
        tempfile.TemporaryFile("w+", errors="replace") as stderr_file,
        subprocess.Popen(
            tied([*_limited_qemu_img(subcommand, size_of(files[0])), *arguments]),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr_file,
            pass_fds=[file.fileno() for file in files],
            errors="replace",
        ) as process,
    ):
        assert process.stdout is not None
        try:
            yield from process.stdout
            exit_code = process.wait()
        finally:
            process.kill()
        if exit_code == 0 or (subcommand, exit_code) == ("check", _EXIT_LEAKED_CLUSTERS):
            return
        stderr_file.seek(0)
        reason = stderr_file.readline().strip() or f"qemu-img ended with code {exit_code}"
    reason = re.sub(r"Could not open '/proc/self/fd/\d+': ", "", reason)
    if exit_code == -signal.SIGXCPU or re.search("(?i)(not|failed to) allocate", reason):
        raise too_large_error(name, "qemu-img needs too much time or memory for it", _CONVERT_HINT)
    if subcommand in {"info", "map", "check"} or "while reading" in reason:
        raise damaged_error(name, reason)
    raise B2ctError(
        f"cannot convert {name}: {reason}",
        "if space is short: temporary files are in /var/tmp, or in the folder that TMPDIR names",
    )
