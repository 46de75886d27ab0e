"""Read and create thin LVM volumes.

A thin pool is corrupted if two hosts have it active, so reading never activates a pool.
"""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import IO, NamedTuple
from xml.etree import ElementTree

from .extents import (
    CHUNK_BYTES,
    UNFINISHED_LV,
    LayoutError,
    Segment,
    linear_layout,
    lvm,
    lvm_report,
    read_segments,
    slice_segments,
)

_DEVICES = Path("/dev")
_SECTOR_BYTES = 512


class ThinMapping(NamedTuple):
    """A range of bytes of a thin volume, and its offset in the pool's data."""

    start: int
    offset: int
    size: int


def describe_volume(group: str, name: str) -> "dict[str, str]":
    """Return a volume's size, pool, thin ID and origin; empty if it does not exist."""
    columns = "lv_size,pool_lv,thin_id,origin"
    rows = lvm_report("lvs", columns, "--segments", "--select", f"lv_name={name}", group)
    return rows[0] if rows else {}


def pool_of(group: str, name: str) -> str:
    """Return the name of a volume's thin pool; empty if the volume is thick or missing."""
    return describe_volume(group, name).get("pool_lv", "")


def volume_layout(group: str, name: str) -> "list[Segment]":
    """Return the LUN segments of a thick or thin volume in order; empty if it is missing.

    A thin volume's blocks are located with the pool's metadata, without activating the pool. Blocks
    that the pool does not map come from the external origin, if there is one, or are zeros.
    """
    volume = describe_volume(group, name)
    if not volume.get("thin_id"):
        return linear_layout(group, name)
    pool = volume["pool_lv"]
    # A snapshot has all blocks of its origin in the pool, and inherits the external origin.
    origin = volume["origin"]
    while origin and pool_of(group, origin) == pool:
        origin = describe_volume(group, origin).get("origin", "")
    size = int(volume["lv_size"])
    unmapped_segments = volume_layout(group, origin) if origin else []
    unmapped_segments.append(Segment("", 0, size))
    pool_data = linear_layout(group, f"{pool}_tdata")
    segments = []
    position = 0
    for mapping in _parse_mappings(_thin_dump(group, pool, volume["thin_id"])):
        segments += slice_segments(unmapped_segments, position, mapping.start - position)
        segments += slice_segments(pool_data, mapping.offset, mapping.size)
        position = mapping.start + mapping.size
    segments += slice_segments(unmapped_segments, position, size - position)
    # The last block may extend beyond the volume's size.
    return slice_segments(segments, 0, size)


def _thin_dump(group: str, pool: str, thin_id: str) -> ElementTree.Element:
    """Return the block map of a volume, from a copy of its pool's metadata."""
    # thin_dump uses O_DIRECT, which a tmpfs on /tmp may lack.
    with tempfile.TemporaryFile(dir="/var/tmp") as metadata:
        metadata.writelines(read_segments(linear_layout(group, f"{pool}_tmeta")))
        metadata.flush()
        command = ["thin_dump", "--dev-id", thin_id, "/proc/self/fd/0"]
        try:
            dump = subprocess.check_output(command, stdin=metadata)
        except FileNotFoundError:
            raise LayoutError("thin_dump is not installed; deploy the site") from None
        except subprocess.CalledProcessError:
            raise LayoutError(f"thin_dump cannot read the metadata of {pool}") from None
    superblock = ElementTree.fromstring(dump)  # noqa: S314 - only numbers, from thin_dump
    if superblock.find("device") is None:
        raise LayoutError(f"the metadata of {pool} lacks the volume")
    return superblock


def _parse_mappings(superblock: ElementTree.Element) -> "list[ThinMapping]":
    """Return the mappings in thin_dump's XML, converted to bytes and sorted by position."""
    block_size = int(superblock.attrib["data_block_size"]) * _SECTOR_BYTES
    entries = superblock.findall("device/*")
    # thin_dump 1.0 and later write mappings that snapshots share only once.
    shared_definitions = {
        definition.get("name"): definition for definition in superblock.findall("def")
    }
    for reference in superblock.findall("device/ref"):
        entries.extend(shared_definitions[reference.get("name")])
    mappings = []
    for entry in entries:
        fields = entry.attrib
        if entry.tag == "ref":
            continue
        if entry.tag == "single_mapping":
            blocks = fields["origin_block"], fields["data_block"], "1"
        else:
            blocks = fields["origin_begin"], fields["data_begin"], fields["length"]
        mappings.append(ThinMapping(*(int(count) * block_size for count in blocks)))
    return sorted(mappings)


def create_thin(group: str, pool: str, name: str, size: int, content: "IO[bytes]") -> None:
    """Create and fill a thin volume, as datastore_mad/remotes/lvm.rb does.

    Its pool is created or extended as needed. No other host may have the pool active. The volume
    gets its name only when it is complete. After a failure, a new pool is removed again.
    """
    pool_path = f"{group}/{pool}"
    volume_path = f"{group}/{UNFINISHED_LV}"
    existing_pool = describe_volume(group, pool)
    try:
        if existing_pool:
            siblings = lvm_report("lvs", "lv_size", "--select", f"pool_lv={pool}", group)
            needed_bytes = size + sum(int(sibling["lv_size"]) for sibling in siblings)
            if needed_bytes > int(existing_pool["lv_size"]):
                lvm("lvextend", f"--size={needed_bytes}b", pool_path)
        else:
            lvm("lvcreate", "--yes", "--thin", "-Wn", "-ky", "-Zy", "-an", f"-L{size}b", pool_path)
        lvm("lvcreate", "--thin", "-ky", f"-V{size}b", f"--name={UNFINISHED_LV}", pool_path)
        lvm("lvchange", "-K", "-ay", volume_path)
        _write_sparse(_DEVICES / volume_path, content)
        lvm("lvchange", "-an", volume_path)
        lvm("lvchange", "-an", pool_path)
        lvm("lvrename", group, UNFINISHED_LV, name)
    except BaseException:
        if existing_pool:
            # lvcreate leaves a pool active if it finds it too full.
            lvm("lvchange", "-an", pool_path)
        elif describe_volume(group, pool):
            lvm("lvremove", "--yes", pool_path)
        raise


def _write_sparse(path: Path, content: "IO[bytes]") -> None:
    """Copy a stream to a thin volume's device, skipping chunks of zeros."""
    with path.open("r+b") as device:
        for chunk in iter(lambda: content.read(CHUNK_BYTES), b""):
            # Unwritten blocks read as zeros, and the drivers' pools zero each new block.
            if chunk == bytes(len(chunk)):
                device.seek(len(chunk), os.SEEK_CUR)
            else:
                device.write(chunk)
        device.flush()
        os.fsync(device.fileno())
