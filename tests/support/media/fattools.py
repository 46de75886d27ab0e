"""Inspect FAT volumes with independent tools: fsck.vfat, mtools and blkid."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

PARTITION_OFFSET = 1 << 20
_ENV = {"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin", "LC_ALL": "C.UTF-8", "MTOOLSRC": ""}


def run(*argv: str | Path) -> str:
    result = subprocess.run(
        [str(argument) for argument in argv], env=_ENV, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, f"{argv}: {result.returncode}\n{result.stdout}\n{result.stderr}"
    return result.stdout


def cut_partition(image: Path, volume: Path, offset: int = PARTITION_OFFSET) -> Path:
    """Copy a USB key image's partition to a sparse file, since fsck.vfat takes no offset."""
    run("dd", f"if={image}", f"of={volume}", "bs=1M", f"skip={offset >> 20}", "conv=sparse")
    os.truncate(volume, image.stat().st_size - offset)
    return volume


def fsck(volume: Path) -> str:
    """Run fsck.vfat read-only and return its report; fail if it would repair anything."""
    report = run("fsck.vfat", "-n", "-v", volume)
    for complaint in ("differ", "Wrong", "wrong", "bad", "Orphan", "Reclaim", "Truncat", "should"):
        assert complaint not in report.replace(str(volume), ""), report
    return report


def extract(volume: Path, folder: Path, offset: int = 0) -> dict[str, bytes]:
    """Copy everything out with mtools and return path -> content; folders end in "/"."""
    folder.mkdir()
    mtools_image = f"{volume}@@{offset}" if offset else str(volume)
    if run("mdir", "-b", "-i", mtools_image, "::/").strip():
        run("mcopy", "-s", "-n", "-i", mtools_image, "::/*", folder)
    contents: dict[str, bytes] = {}
    for path in folder.rglob("*"):
        name = "/" + path.relative_to(folder).as_posix()
        contents[name + "/" if path.is_dir() else name] = (
            b"" if path.is_dir() else path.read_bytes()
        )
    return contents


def read_file(image: Path, name: str, offset: int = PARTITION_OFFSET) -> bytes:
    """Return a file's content from the FAT volume at ``offset`` bytes in a disk image."""
    return subprocess.run(
        ["mtype", "-i", f"{image}@@{offset}", f"::{name}"],
        env=_ENV,
        capture_output=True,
        check=True,
    ).stdout


def probe(volume: Path, offset: int = 0) -> dict[str, str]:
    """Return blkid's fields (TYPE, LABEL, VERSION…), which udev would see on the server."""
    text = run("blkid", "-p", "-O", str(offset), "-o", "export", volume)
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
