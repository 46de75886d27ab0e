"""Thin volumes. Their pool is corrupted if two hosts have it active, so reading activates none."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import IO, NamedTuple
from xml.etree import ElementTree

from .extents import CHUNK, UNFINISHED, LayoutError, Segment, cut, linear_layout, lvm, read, report

_DEVICES = Path("/dev")
_SECTOR = 512


class Mapping(NamedTuple):
    """A range of bytes of a thin volume, and its offset in the pool's data."""

    start: int
    offset: int
    size: int


def describe(group: str, name: str) -> "dict[str, str]":
    """Return LVM's fields of a volume; none if it does not exist."""
    columns = "lv_size,pool_lv,thin_id,origin"
    rows = report("lvs", columns, "--segments", "--select", f"lv_name={name}", group)
    return rows[0] if rows else {}


def pool_of(group: str, name: str) -> str:
    """Return the pool of a volume, if it exists and is thin."""
    return describe(group, name).get("pool_lv", "")


def layout(group: str, name: str) -> "list[Segment]":
    """Return the segments of a thick or thin volume in order; none if it does not exist."""
    volume = describe(group, name)
    if not volume.get("thin_id"):
        return linear_layout(group, name)
    pool = volume["pool_lv"]
    # A snapshot has all blocks of its origin in the pool, and inherits the external origin.
    origin = volume["origin"]
    while origin and pool_of(group, origin) == pool:
        origin = describe(group, origin).get("origin", "")
    size = int(volume["lv_size"])
    unwritten = layout(group, origin) if origin else []
    unwritten.append(Segment("", 0, size))
    data = linear_layout(group, f"{pool}_tdata")
    segments = []
    position = 0
    for mapping in _mappings(_dump(group, pool, volume["thin_id"])):
        segments += cut(unwritten, position, mapping.start - position)
        segments += cut(data, mapping.offset, mapping.size)
        position = mapping.start + mapping.size
    segments += cut(unwritten, position, size - position)
    # The last block may reach beyond the volume.
    return cut(segments, 0, size)


def _dump(group: str, pool: str, thin_id: str) -> ElementTree.Element:
    """Return the block map of a volume, from a copy of its pool's metadata."""
    # thin_dump uses O_DIRECT, which a tmpfs on /tmp may lack.
    with tempfile.TemporaryFile(dir="/var/tmp") as metadata:
        metadata.writelines(read(linear_layout(group, f"{pool}_tmeta")))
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


def _mappings(superblock: ElementTree.Element) -> "list[Mapping]":
    block_size = int(superblock.attrib["data_block_size"]) * _SECTOR
    entries = superblock.findall("device/*")
    # thin_dump 1.0 and later write mappings that snapshots share only once.
    shared = {part.get("name"): part for part in superblock.findall("def")}
    for reference in superblock.findall("device/ref"):
        entries.extend(shared[reference.get("name")])
    mappings = []
    for entry in entries:
        fields = entry.attrib
        if entry.tag == "ref":
            continue
        if entry.tag == "single_mapping":
            blocks = fields["origin_block"], fields["data_block"], "1"
        else:
            blocks = fields["origin_begin"], fields["data_begin"], fields["length"]
        mappings.append(Mapping(*(int(count) * block_size for count in blocks)))
    return sorted(mappings)


def create_thin(group: str, pool: str, name: str, size: int, content: "IO[bytes]") -> None:
    """Create a volume, and its pool if that is lost, as datastore_mad/remotes/lvm.rb does.

    No other host may have the pool active.
    """
    pool_path = f"{group}/{pool}"
    volume_path = f"{group}/{UNFINISHED}"
    survivor = describe(group, pool)
    try:
        if survivor:
            siblings = report("lvs", "lv_size", "--select", f"pool_lv={pool}", group)
            needed = size + sum(int(sibling["lv_size"]) for sibling in siblings)
            if needed > int(survivor["lv_size"]):
                lvm("lvextend", f"--size={needed}b", pool_path)
        else:
            lvm("lvcreate", "--yes", "--thin", "-Wn", "-ky", "-Zy", "-an", f"-L{size}b", pool_path)
        lvm("lvcreate", "--thin", "-ky", f"-V{size}b", f"--name={UNFINISHED}", pool_path)
        lvm("lvchange", "-K", "-ay", volume_path)
        _write(_DEVICES / volume_path, content)
        lvm("lvchange", "-an", volume_path)
        lvm("lvchange", "-an", pool_path)
        lvm("lvrename", group, UNFINISHED, name)
    except BaseException:
        if survivor:
            # lvcreate leaves a pool active if it finds it too full.
            lvm("lvchange", "-an", pool_path)
        elif describe(group, pool):
            lvm("lvremove", "--yes", pool_path)
        raise


def _write(path: Path, content: "IO[bytes]") -> None:
    with path.open("r+b") as device:
        for chunk in iter(lambda: content.read(CHUNK), b""):
            # Unwritten blocks read as zeros, and the drivers' pools zero each new block.
            if chunk == bytes(len(chunk)):
                device.seek(len(chunk), os.SEEK_CUR)
            else:
                device.write(chunk)
        device.flush()
        os.fsync(device.fileno())
