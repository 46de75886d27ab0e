"""Find and read the extents of inactive logical volumes on the LUNs."""

import json
import mmap
import os
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

CHUNK = 4 << 20
#: A volume has this name until it is complete.
UNFINISHED = "b2ct-restoring"


class VolumeError(Exception):
    """LVM has failed, or a volume cannot be copied."""


class LayoutError(VolumeError):
    """The blocks of one volume cannot be located. Other volumes are not affected."""


class Segment(NamedTuple):
    """A range of bytes on a LUN. One without a device holds zeros."""

    device: str
    offset: int
    size: int


def lvm(*words: str) -> str:
    """Run a command of LVM, and return its output."""
    done = subprocess.run(
        ["lvm", *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False
    )
    if done.returncode:
        raise VolumeError(f"{words[0]} {words[-1]} has failed")
    return done.stdout.decode()


def report(command: str, columns: str, *words: str) -> "list[dict[str, str]]":
    """Return the rows of a report, with sizes in bytes."""
    options = ("--readonly", "--reportformat=json", "--units=b", "--nosuffix", "-o", columns)
    (rows,) = json.loads(lvm(command, *options, *words))["report"][0].values()
    return list(rows)


def linear_layout(group: str, name: str) -> "list[Segment]":
    """Return the segments of a volume in order; none if it does not exist."""
    columns = "segtype,seg_start,seg_size,seg_pe_ranges,vg_extent_size"
    rows = report("lvs", columns, "--all", "--segments", "--select", f"lv_name={name}", group)
    starts = {row["pv_name"]: int(row["pe_start"]) for row in report("pvs", "pv_name,pe_start")}
    segments = []
    for row in sorted(rows, key=lambda row: int(row["seg_start"])):
        device, _, extents = row["seg_pe_ranges"].rpartition(":")
        if row["segtype"] != "linear" or device not in starts:
            raise LayoutError(f"{name} is not a linear volume")
        offset = starts[device] + int(extents.partition("-")[0]) * int(row["vg_extent_size"])
        segments.append(Segment(device, offset, int(row["seg_size"])))
    return segments


def cut(segments: "list[Segment]", start: int, size: int) -> "list[Segment]":
    """Return the segments of a range of bytes in a volume."""
    pieces = []
    for segment in segments:
        length = min(size, segment.size - start)
        if length > 0:
            pieces.append(Segment(segment.device, segment.offset + start, length))
            size -= length
        start = max(0, start - segment.size)
    if size > 0:
        raise LayoutError("the block map points outside of the volume or its pool")
    return pieces


def chunks(segments: "list[Segment]", flags: int) -> "Iterator[tuple[int, memoryview]]":
    """Yield a descriptor at each chunk of a volume, and a buffer of the chunk's size."""
    # Other hosts write to the LUNs, so this host's cache is stale. O_DIRECT needs whole pages.
    buffer = memoryview(mmap.mmap(-1, CHUNK))
    for segment in segments:
        descriptor = os.open(segment.device, flags | os.O_DIRECT)
        try:
            os.lseek(descriptor, segment.offset, os.SEEK_SET)
            for done in range(0, segment.size, CHUNK):
                yield descriptor, buffer[: min(CHUNK, segment.size - done)]
            if flags != os.O_RDONLY:
                os.fsync(descriptor)
        finally:
            os.close(descriptor)


def read(segments: "list[Segment]") -> "Iterator[bytes]":
    """Yield the content of a volume."""
    for segment in segments:
        if not segment.device:
            for done in range(0, segment.size, CHUNK):
                yield bytes(min(CHUNK, segment.size - done))
            continue
        for descriptor, buffer in chunks([segment], os.O_RDONLY):
            if os.readv(descriptor, [buffer]) != len(buffer):
                raise VolumeError("a LUN is smaller than its volumes")
            yield bytes(buffer)
