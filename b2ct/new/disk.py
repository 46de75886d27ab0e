"""The install disk of a new site's servers, from a short answer such as ``ssd 480GB``."""

from __future__ import annotations

import re
from typing import Final

from b2ct.model import DiskType
from b2ct.model.types import parse_drive_size, parse_size

#: The answer for servers that have a single disk.
ONLY_DISK: Final = "only"
#: The first word of the answer for RAID 1 on two disks.
MIRROR: Final = "mirror"
_MIRROR_PATTERN: Final = re.compile(r"\b(?:mirror(?:ed)?|raid[ -]?1)\b:?|^2 ?x ?", re.IGNORECASE)
#: The size of the volume for Squid's cache.
CACHE_GIB: Final = 20
_BY_PATH_FOLDER: Final = "/dev/disk/by-path/"
#: The space that the volumes of a new site.yml need.
_MIN_DISK_BYTES: Final = 40 * 10**9
#: The ``min_size`` in site.yml if the answer has no size; it excludes SD cards, which are smaller.
_DEFAULT_MIN_SIZE: Final = "100GB"
#: The space for root, swap and the boot partitions.
_SYSTEM_GIB: Final = 28
_DISK_TYPES: Final = tuple(kind.value for kind in DiskType if kind is not DiskType.ANY)
_HINT: Final = (
    f"write '{ONLY_DISK}', type and size such as 'ssd 480GB', or a name below /dev/disk/by-path"
)


def check_disk(text: str) -> str:
    """Validate a disk answer; return ``only``, ``[type] [size]`` or a by-path name.

    :raises ValueError: with the problem and what to write instead.
    """
    words = text.removeprefix(_BY_PATH_FOLDER).split()
    words = [word.lower() if word.lower() in (ONLY_DISK, *_DISK_TYPES) else word for word in words]
    if words == [ONLY_DISK] or _is_by_path_name(words):
        return words[0]
    if len(words) == 1 and re.match(r"wwn-|nvme-|ata-|scsi-|/dev/disk/by-id/", words[0]):
        raise ValueError(
            f"{text!r} identifies a disk of one server; set it for that node in site.yml"
        )
    disk_types = [word for word in words if word in _DISK_TYPES]
    size = "".join(word for word in words if word not in _DISK_TYPES)
    if not words or len(disk_types) > 1 or (size and not size[0].isdigit()):
        raise ValueError(f"{text!r} does not describe a disk; {_HINT}")
    if size and parse_drive_size(size) < _MIN_DISK_BYTES:
        raise ValueError(f"{size} is too small: the volumes of a new site need 40GB or more")
    return " ".join(filter(None, (*disk_types, size)))


def check_system_disk(text: str) -> str:
    """Validate a disk answer like :func:`check_disk`, also allowing ``mirror`` for RAID 1.

    For RAID 1, the result is ``mirror`` followed by two by-path names, or by one description that
    fits both disks.

    :raises ValueError: with the problem and what to write instead.
    """
    disks, is_mirror = _MIRROR_PATTERN.subn(" ", text)
    if re.search(r"\braid", disks, re.IGNORECASE):
        raise ValueError(f"the system can only be on RAID 1; write '{MIRROR} ssd 480GB'")
    if not is_mirror:
        return check_disk(text)
    names = [name.removeprefix(_BY_PATH_FOLDER) for name in re.findall(r"[^\s,]+", disks)]
    paths = [name for name in names if _is_by_path_name([name])]
    if not paths:
        return f"{MIRROR} {check_disk(disks.strip() or ONLY_DISK)}"
    if len(set(paths)) != 2 or len(names) != 2:
        raise ValueError(f"a mirror has two disks; write '{MIRROR}' and the name of each")
    return " ".join((MIRROR, *paths))


def disk_lines(answer: str) -> tuple[str, ...]:
    """Return the YAML lines below ``disk:`` in site.yml, for a validated disk answer."""
    if answer.startswith(MIRROR):
        return "raid: 1", *_mirror_lines(answer.removeprefix(f"{MIRROR} "))
    if _is_by_path_name([answer]):
        return (f"by_path: {answer}",)
    disk_type, _, size = answer.rpartition(" ")
    if size in _DISK_TYPES:
        disk_type = size
        size = ""
    if answer == ONLY_DISK or not size:
        return (f"rule: {{type: {disk_type or 'any'}, min_size: {_DEFAULT_MIN_SIZE}}}",)
    # Allow 5 % either way: drives of the same nominal size differ a little.
    gigabytes = parse_size(size) / 10**9
    min_gb = int(gigabytes * 0.95)
    max_gb = int(gigabytes * 1.05) + 1
    return (
        f"rule: {{type: {disk_type or 'any'}, min_size: {min_gb}GB, max_size: {max_gb}GB}}",
        f"size: {size}",
    )


def _mirror_lines(disks: str) -> tuple[str, ...]:
    """Return the YAML lines that select the two disks of a RAID 1, by path or by rule."""
    if _is_by_path_name(disks.split()[:1]):
        return "members:", *(f"  - {{by_path: {path}}}" for path in disks.split())
    return "count: 2", *disk_lines(disks)


def replicated_gib(answer: str, *, with_cache: bool = False) -> dict[str, int]:
    """Return the sizes in GiB of an HA pair's DRBD volumes, for a validated disk answer.

    They use only part of a large disk, because the first deployment synchronizes them in full.
    """
    free_gib = _free_gib(answer) - (CACHE_GIB if with_cache else 0)
    database_gib = min(10, free_gib // 3)
    return {"database": database_gib, "images": min(100, free_gib - database_gib)}


def has_space_for_cache(answer: str) -> bool:
    """Return whether the disk of a validated answer is large enough for Squid's cache.

    The cache must leave the other volumes as much space as they would have on the smallest allowed
    disk.
    """
    return _free_gib(answer) - CACHE_GIB >= (_MIN_DISK_BYTES >> 30) - _SYSTEM_GIB


def _free_gib(answer: str) -> int:
    """Return the GiB left after the system's volumes, on the disk of a validated answer.

    If the answer has no size, the default minimum size is assumed.
    """
    size = answer.rpartition(" ")[2]
    return (parse_size(size if size[0].isdigit() else _DEFAULT_MIN_SIZE) >> 30) - _SYSTEM_GIB


def _is_by_path_name(words: list[str]) -> bool:
    """Return whether the words are one /dev/disk/by-path name of a whole, non-USB disk."""
    return len(words) == 1 and bool(
        re.fullmatch(r"(?:pci|platform|acpi)-(?!.*-usb)(?!.*-part\d+$)[\w.:+@=-]+", words[0])
    )
