"""Copy thick logical volumes of a shared volume group to and from a tar archive.

    volumes save GROUP       write the volumes whose paths come on standard input, each before a NUL
    volumes restore GROUP    create those that the group lacks, and print what was done as JSON
    volumes lock GROUP       on the front-end: hold the drivers' locks until standard input ends

No volume is activated: the program uses its extents on the LUNs. So it cannot disturb a driver that
starts a VM, and leaves no device behind if it is killed. ``save`` reports as GNU tar does.
"""

import fcntl
import json
import mmap
import os
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO, NamedTuple

from .unpack import become

_CHUNK = 4 << 20
#: A volume has this name until it is complete.
_UNFINISHED = "b2ct-restoring"
_LOCKS = Path("/var/lock/one")


class VolumeError(Exception):
    """LVM has failed, or a volume cannot be copied."""


class Segment(NamedTuple):
    """A range of bytes on a LUN. A segment that is not linear has no device."""

    device: str
    offset: int
    size: int


def _lvm(*words: str) -> str:
    done = subprocess.run(
        ["lvm", *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False
    )
    if done.returncode:
        raise VolumeError(f"{words[0]} {words[-1]} has failed")
    return done.stdout.decode()


def _report(command: str, columns: str, *words: str) -> "list[dict[str, str]]":
    options = ("--readonly", "--reportformat=json", "--units=b", "--nosuffix", "-o", columns)
    (rows,) = json.loads(_lvm(command, *options, *words))["report"][0].values()
    return list(rows)


def layout(group: str, name: str) -> "list[Segment]":
    """Return the segments of a volume in order; none if it does not exist."""
    columns = "segtype,seg_start,seg_size,seg_pe_ranges,vg_extent_size"
    rows = _report("lvs", columns, "--segments", "--select", f"lv_name={name}", group)
    starts = {row["pv_name"]: int(row["pe_start"]) for row in _report("pvs", "pv_name,pe_start")}
    segments = []
    for row in sorted(rows, key=lambda row: int(row["seg_start"])):
        device, _, extents = row["seg_pe_ranges"].rpartition(":")
        if row["segtype"] != "linear" or device not in starts:
            return [Segment("", 0, 0)]
        offset = starts[device] + int(extents.partition("-")[0]) * int(row["vg_extent_size"])
        segments.append(Segment(device, offset, int(row["seg_size"])))
    return segments


def _chunks(segments: "list[Segment]", flags: int) -> "Iterator[tuple[int, memoryview]]":
    """Yield a descriptor at each chunk of a volume, and a buffer of the chunk's size."""
    # Other hosts write to the LUNs, so this host's cache is stale. O_DIRECT needs whole pages.
    buffer = memoryview(mmap.mmap(-1, _CHUNK))
    for segment in segments:
        descriptor = os.open(segment.device, flags | os.O_DIRECT)
        try:
            os.lseek(descriptor, segment.offset, os.SEEK_SET)
            for done in range(0, segment.size, _CHUNK):
                yield descriptor, buffer[: min(_CHUNK, segment.size - done)]
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _read(segments: "list[Segment]") -> "Iterator[bytes]":
    for descriptor, buffer in _chunks(segments, os.O_RDONLY):
        if os.readv(descriptor, [buffer]) != len(buffer):
            raise VolumeError("a LUN is smaller than its volumes")
        yield bytes(buffer)


def save(group: str) -> int:
    """Write the archive, and return tar's exit code. A missing volume is left out."""
    output = sys.stdout.buffer
    problems = []
    for path in filter(None, sys.stdin.read().split("\0")):
        member = tarfile.TarInfo(path.lstrip("/"))
        segments = layout(group, Path(path).name)
        if not all(segment.device for segment in segments):
            problems.append(f"{member.name}: it is not a thick, linear volume")
        elif segments:
            member.size = sum(segment.size for segment in segments)
            member.mode = 0o600
            output.write(member.tobuf(tarfile.GNU_FORMAT))
            output.writelines(_read(segments))
            if layout(group, Path(path).name) != segments:
                problems.append(f"{member.name}: the volume changed as we read it")
    output.write(bytes(2 * tarfile.BLOCKSIZE))
    sys.stderr.writelines(f"tar: {problem}\n" for problem in problems)
    return 1 if problems else 0


def _remove_unfinished(group: str) -> None:
    if layout(group, _UNFINISHED):
        _lvm("lvremove", "--yes", f"{group}/{_UNFINISHED}")


def _create(group: str, name: str, size: int, content: "IO[bytes]") -> None:
    # The driver lvm marks its images so that they are skipped on activation.
    skip = "-ky" if name.startswith("img-") else "-kn"
    options = ("--type=linear", "-an", "-Zn", "-Wn", skip, f"--size={size}b")
    _lvm("lvcreate", *options, f"--name={_UNFINISHED}", group)
    # Zeros are written, too, up to the end of the last extent: it may hold another user's data.
    for descriptor, buffer in _chunks(layout(group, _UNFINISHED), os.O_WRONLY):
        buffer[:] = content.read(len(buffer)).ljust(len(buffer), b"\0")
        if os.write(descriptor, buffer) != len(buffer):
            raise VolumeError("a LUN is smaller than its volumes")
    _lvm("lvrename", group, _UNFINISHED, name)


def restore(group: str) -> int:
    """Create the archive's volumes that the group lacks, and compare the others."""
    differ = []
    _remove_unfinished(group)
    try:
        with tarfile.open(fileobj=sys.stdin.buffer, mode="r|") as tar:
            for member in tar:
                path = Path("/", member.name)
                content = tar.extractfile(member)
                if content is None or path.parent.name != group:
                    raise VolumeError(f"the backup has {path}, and the SAN has the group {group}")
                segments = layout(group, path.name)
                if not segments:
                    _create(group, path.name, member.size, content)
                elif not segments[0].device or any(
                    chunk != content.read(len(chunk)) for chunk in _read(segments)
                ):
                    differ.append(str(path))
    finally:
        _remove_unfinished(group)
    while sys.stdin.buffer.read(_CHUNK):
        pass
    print(json.dumps({"differ": differ, "replaced": {}, "blocked": []}))
    return 0


def lock(group: str) -> int:
    """Hold the locks of fs_lvm (tm_mad/fs_lvm/clone) and of lvm (datastore_mad/remotes/lvm.rb)."""
    with suppress(FileExistsError, LookupError):
        _LOCKS.mkdir(parents=True)
        shutil.chown(str(_LOCKS), "oneadmin", "oneadmin")
    become("oneadmin")
    with ExitStack() as held:
        for name in (f"tm-fs_lvm-{group.rpartition('-')[2]}.lock", f"tm-onelvm-{group}.lock"):
            fcntl.flock(held.enter_context((_LOCKS / name).open("a")), fcntl.LOCK_EX)
        print("locked", flush=True)
        sys.stdin.read()
    return 0


def main() -> None:
    """Run a verb, or say why it has failed."""
    verb, group = sys.argv[1:]
    try:
        sys.exit({"save": save, "restore": restore, "lock": lock}[verb](group))
    except (OSError, VolumeError, tarfile.TarError) as error:
        print(error, file=sys.stderr)
        sys.exit(3)
