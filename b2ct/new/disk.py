"""The install disk of a new site's servers, from a short answer such as ``ssd 480GB``."""

from __future__ import annotations

import re
from typing import Final

from b2ct.model import DiskType
from b2ct.model.types import parse_size

#: The servers have one disk.
ONLY: Final = "only"
#: Begins the answer for RAID 1 on two disks.
MIRROR: Final = "mirror"
_MIRROR_WORDS: Final = re.compile(r"\b(?:mirror(?:ed)?|raid[ -]?1)\b:?|^2 ?x ?", re.IGNORECASE)
#: The volume for Squid's cache.
CACHE_GIB: Final = 20
_BY_PATH: Final = "/dev/disk/by-path/"
#: Room for the volumes of the new file.
_LEAST: Final = 40 * 10**9
#: The minimum size in the file where the answer has no size: memory cards are smaller.
_USUAL_LEAST: Final = "100GB"
#: Room for root, swap and the boot partitions.
_SYSTEM_GIB: Final = 28
_TYPES: Final = tuple(kind.value for kind in DiskType if kind is not DiskType.ANY)
_HINT: Final = (
    f"write '{ONLY}', type and size such as 'ssd 480GB', or a name below /dev/disk/by-path"
)


def check_disk(text: str) -> str:
    """Return the answer in its short form: ``only``, ``[type] [size]`` or a name of by-path.

    :raises ValueError: with what is wrong and what to write.
    """
    words = text.removeprefix(_BY_PATH).split()
    words = [word.lower() if word.lower() in (ONLY, *_TYPES) else word for word in words]
    if words == [ONLY] or _is_path(words):
        return words[0]
    if len(words) == 1 and re.match(r"wwn-|nvme-|ata-|scsi-|/dev/disk/by-id/", words[0]):
        raise ValueError(
            f"{text!r} identifies a disk of one server; set it for that node in site.yml"
        )
    kinds = [word for word in words if word in _TYPES]
    size = "".join(word for word in words if word not in _TYPES)
    if not words or len(kinds) > 1 or (size and not size[0].isdigit()):
        raise ValueError(f"{text!r} does not describe a disk; {_HINT}")
    if size and parse_size(size) < _LEAST:
        raise ValueError(f"{size} is too small: the volumes of a new site need 40GB or more")
    return " ".join(filter(None, (*kinds, size)))


def check_system_disk(text: str) -> str:
    """Return the answer as :func:`check_disk` does, or ``mirror`` and the two disks' description.

    :raises ValueError: with what is wrong and what to write.
    """
    disks, is_mirror = _MIRROR_WORDS.subn(" ", text)
    if re.search(r"\braid", disks, re.IGNORECASE):
        raise ValueError(f"the system can only be on RAID 1; write '{MIRROR} ssd 480GB'")
    if not is_mirror:
        return check_disk(text)
    names = [name.removeprefix(_BY_PATH) for name in re.findall(r"[^\s,]+", disks)]
    paths = [name for name in names if _is_path([name])]
    if not paths:
        return f"{MIRROR} {check_disk(disks.strip() or ONLY)}"
    if len(set(paths)) != 2 or len(names) != 2:
        raise ValueError(f"a mirror has two disks; write '{MIRROR}' and the name of each")
    return " ".join((MIRROR, *paths))


def disk_lines(answer: str) -> tuple[str, ...]:
    """Return the lines of ``disk:`` for a checked answer."""
    if answer.startswith(MIRROR):
        return "raid: 1", *_mirror_lines(answer.removeprefix(f"{MIRROR} "))
    if _is_path([answer]):
        return (f"by_path: {answer}",)
    kind, _, size = answer.rpartition(" ")
    if size in _TYPES:
        kind = size
        size = ""
    if answer == ONLY or not size:
        return (f"rule: {{type: {kind or 'any'}, min_size: {_USUAL_LEAST}}}",)
    # Drives of one nominal size differ a little.
    gigabytes = parse_size(size) / 10**9
    low = int(gigabytes * 0.95)
    high = int(gigabytes * 1.05) + 1
    return (
        f"rule: {{type: {kind or 'any'}, min_size: {low}GB, max_size: {high}GB}}",
        f"size: {size}",
    )


def _mirror_lines(disks: str) -> tuple[str, ...]:
    if _is_path(disks.split()[:1]):
        return "members:", *(f"  - {{by_path: {path}}}" for path in disks.split())
    return "count: 2", *disk_lines(disks)


def replicated_gib(answer: str, *, with_cache: bool = False) -> dict[str, int]:
    """Return the size of each volume of a failover pair that fits on the disk of a checked answer.

    They take only a part of a large disk: the pair's first deployment copies all of them.
    """
    room = _free_gib(answer) - (CACHE_GIB if with_cache else 0)
    database = min(10, room // 3)
    return {"database": database, "images": min(100, room - database)}


def has_room_for_cache(answer: str) -> bool:
    """Return whether the cache leaves the other volumes as much as the smallest disk does."""
    return _free_gib(answer) - CACHE_GIB >= (_LEAST >> 30) - _SYSTEM_GIB


def _free_gib(answer: str) -> int:
    size = answer.rpartition(" ")[2]
    return (parse_size(size if size[0].isdigit() else _USUAL_LEAST) >> 30) - _SYSTEM_GIB


def _is_path(words: list[str]) -> bool:
    """Return whether it is the name of a whole fixed disk below /dev/disk/by-path."""
    return len(words) == 1 and bool(
        re.fullmatch(r"(?:pci|platform|acpi)-(?!.*-usb)(?!.*-part\d+$)[\w.:+@=-]+", words[0])
    )
