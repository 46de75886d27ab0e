"""Find and read the extents of inactive logical volumes on the LUNs."""

import json
import mmap
import os
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

from ...commands import capture

CHUNK_BYTES = 4 << 20
#: The name of a volume while it is being restored.
UNFINISHED_LV = "b2ct-restoring"


class VolumeError(Exception):
    """LVM has failed, or a volume cannot be copied."""


class LayoutError(VolumeError):
    """The blocks of one volume cannot be located. Other volumes are not affected."""


class Segment(NamedTuple):
    """A byte range on a LUN. An empty ``device`` stands for a range of zeros."""

    device: str
    offset: int
    size: int


def lvm(*args: str) -> str:
    """Run an LVM command, and return its output."""
    result = capture(["lvm", *args], stdin=subprocess.DEVNULL, stderr=None)
    if result.returncode:
        raise VolumeError(f"{args[0]} {args[-1]} has failed")
    return result.stdout


def lvm_report(command: str, columns: str, *args: str) -> "list[dict[str, str]]":
    """Return the rows of an LVM report such as ``lvs`` or ``pvs``, with sizes in bytes."""
    options = ("--readonly", "--reportformat=json", "--units=b", "--nosuffix", "-o", columns)
    (rows,) = json.loads(lvm(command, *options, *args))["report"][0].values()
    return list(rows)


def linear_layout(group: str, name: str) -> "list[Segment]":
    """Return the LUN segments of a linear volume in order; empty if it does not exist."""
    columns = "segtype,seg_start,seg_size,seg_pe_ranges,vg_extent_size"
    rows = lvm_report("lvs", columns, "--all", "--segments", "--select", f"lv_name={name}", group)
    pe_start_by_device = {
        row["pv_name"]: int(row["pe_start"]) for row in lvm_report("pvs", "pv_name,pe_start")
    }
    segments = []
    for row in sorted(rows, key=lambda row: int(row["seg_start"])):
        device, _, extents = row["seg_pe_ranges"].rpartition(":")
        if row["segtype"] != "linear" or device not in pe_start_by_device:
            raise LayoutError(f"{name} is not a linear volume")
        offset = pe_start_by_device[device] + int(extents.partition("-")[0]) * int(
            row["vg_extent_size"]
        )
        segments.append(Segment(device, offset, int(row["seg_size"])))
    return segments


def slice_segments(segments: "list[Segment]", start: int, size: int) -> "list[Segment]":
    """Return the segments that hold ``size`` bytes of a volume from offset ``start``."""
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


def io_chunks(segments: "list[Segment]", flags: int) -> "Iterator[tuple[int, memoryview]]":
    """Yield (file descriptor, buffer) for each chunk of a volume, for direct I/O.

    The caller must read or write the whole buffer, which moves the descriptor to the next chunk.
    """
    # Use O_DIRECT, because other hosts write to the LUNs. It needs a page-aligned buffer.
    buffer = memoryview(mmap.mmap(-1, CHUNK_BYTES))
    for segment in segments:
        descriptor = os.open(segment.device, flags | os.O_DIRECT)
        try:
            os.lseek(descriptor, segment.offset, os.SEEK_SET)
            for position in range(0, segment.size, CHUNK_BYTES):
                yield descriptor, buffer[: min(CHUNK_BYTES, segment.size - position)]
            if flags != os.O_RDONLY:
                os.fsync(descriptor)
        finally:
            os.close(descriptor)


def read_segments(segments: "list[Segment]") -> "Iterator[bytes]":
    """Yield a volume's content in chunks, read directly from the LUNs."""
    for segment in segments:
        if not segment.device:
            for position in range(0, segment.size, CHUNK_BYTES):
                yield bytes(min(CHUNK_BYTES, segment.size - position))
            continue
        for descriptor, buffer in io_chunks([segment], os.O_RDONLY):
            if os.readv(descriptor, [buffer]) != len(buffer):
                raise VolumeError("a LUN is smaller than its volumes")
            yield bytes(buffer)
