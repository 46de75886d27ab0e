"""The old data that LUNs and volumes start with. A blank disk would hide a missing erasure."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from b2ct.lab.lab import Lab
from b2ct.lab.make import LUNS_FOLDER

#: With its newline it has 16 bytes, so that each sector begins with it.
MARKER = "b2ct-stale-data"
_MEBIBYTE = f"{MARKER}\n".encode() * (1 << 16)


def fill(file: Path, start: int, end: int) -> None:
    """Overwrite a range of bytes with the marker."""
    with file.open("r+b") as disk:
        disk.seek(start)
        for offset in range(start, end, len(_MEBIBYTE)):
            disk.write(_MEBIBYTE[: end - offset])


def fill_free_blocks(image: Path) -> None:
    """Fill an ext4 image as if it had been created on a used disk."""
    layout = subprocess.check_output(["/sbin/dumpe2fs", image], text=True, env={"LC_ALL": "C"})
    (block_size,) = map(int, re.findall(r"^Block size: +(\d+)", layout, re.M))
    ranges = " ".join(re.findall(r"^  Free blocks: (.*)", layout, re.M))
    for first, last in re.findall(r"(\d+)(?:-(\d+))?", ranges):
        fill(image, int(first) * block_size, (int(last or first) + 1) * block_size)


def luns(lab: Lab) -> list[Path]:
    return sorted((lab.folder / LUNS_FOLDER).iterdir())


def fill_disks(lab: Lab) -> None:
    """Fill the LUNs, and the disks for DRBD's volumes, of a lab that has not started yet."""
    for file in (*luns(lab), *lab.folder.glob("*/own.raw")):
        fill(file, 0, file.stat().st_size)
