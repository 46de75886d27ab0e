"""Stale data to prefill LUNs and volumes with, since a blank disk would hide a missing erasure."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from b2ct.lab.lab import Lab
from b2ct.lab.make import LUNS_FOLDER

#: With its newline the marker is 16 bytes long, so every sector starts with it.
MARKER = "b2ct-stale-data"
_MEBIBYTE = f"{MARKER}\n".encode() * (1 << 16)


def fill(file: Path, start: int, end: int) -> None:
    """Overwrite a range of bytes with the marker."""
    with file.open("r+b") as disk:
        disk.seek(start)
        for offset in range(start, end, len(_MEBIBYTE)):
            disk.write(_MEBIBYTE[: end - offset])


def fill_free_blocks(image: Path) -> None:
    """Fill an ext4 image's free blocks with the marker, as if its disk had been used."""
    layout = subprocess.check_output(["/sbin/dumpe2fs", image], text=True, env={"LC_ALL": "C"})
    (block_size,) = map(int, re.findall(r"^Block size: +(\d+)", layout, re.M))
    ranges = " ".join(re.findall(r"^  Free blocks: (.*)", layout, re.M))
    for first, last in re.findall(r"(\d+)(?:-(\d+))?", ranges):
        fill(image, int(first) * block_size, (int(last or first) + 1) * block_size)


def luns(lab: Lab) -> list[Path]:
    """Return the image files of the lab's LUNs."""
    return sorted((lab.folder / LUNS_FOLDER).iterdir())


def fill_disks(lab: Lab) -> None:
    """Fill the LUNs, and the disks for DRBD's volumes, of a lab that has not started yet."""
    for file in (*luns(lab), *lab.folder.glob("*/own.raw")):
        fill(file, 0, file.stat().st_size)
