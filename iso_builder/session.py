"""Add files to an ISO by appending a session with xorriso, and keep the ISO bootable.

``-boot_image any replay`` repeats the options that made the base: MBR, GPT, boot catalogue, boot
info tables, and EL 10's second tree. xorriso does not read the content of unchanged files, so their
extents in the image may still be empty when it runs.
"""

from __future__ import annotations

import calendar
import os
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from iso_builder.copying import write_all
from iso_builder.errors import MediaError
from iso_builder.image import SECTOR, Extent
from iso_builder.partitions import EFI_SYSTEM
from iso_builder.programs import run_program
from iso_builder.volume import Volume


@dataclass(frozen=True)
class NewFile:
    """A file that the session adds. ``replaces`` means that the ISO already has this path."""

    path: str
    size: int
    replaces: bool = False


def session_time(created: str) -> int:
    """Return the Unix time for the session's files: SOURCE_DATE_EPOCH, or the date of the base.

    ``created`` is the base ISO's creation date, as YYYYMMDDHHMMSS…; an invalid one gives 0. The
    current time is never used, so that the same base and plan always give the same image.
    """
    epoch = os.environ.get("SOURCE_DATE_EPOCH", "")
    if epoch.isdecimal() and len(epoch) < 12:
        return int(epoch)
    try:
        return calendar.timegm(time.strptime(created[:14], "%Y%m%d%H%M%S"))
    except ValueError:
        return 0


def grow(
    part: Path,
    base: Path,
    volume: Volume,
    *,
    label: str,
    files: tuple[NewFile, ...],
    disk: uuid.UUID | None = None,
    appended: Extent | None = None,
) -> None:
    """Append an ISO session to ``part``, a copy of the base that may still lack file contents.

    The new files get their extents and sizes, but not their content: xorriso fills them with
    arbitrary bytes of ``base``, so that no kickstart is ever written to a temporary file. On EL 10,
    the EFI partition is likewise filled from the base's, whose extent is ``appended``. ``disk`` is
    the GUID of the base's GPT, which the new GPT keeps.
    """
    argv = ["xorriso", "-no_rc", "-report_about", "WARNING", "-iso_rr_pattern", "off"]
    date_argument = f"={session_time(volume.created)}"
    argv += ["-iso_nowtime", date_argument, "-volume_date", "all_file_dates", "set_to_mtime"]
    argv += ["-stdio_sync", "off", "-padding", "0", "-dev", f"stdio:{part}"]
    argv += ["-joliet", "on" if volume.has_joliet else "off"]
    argv += ["-boot_image", "any", "replay", "-volid", label]
    if disk is not None:
        argv += ["-boot_image", "any", f"gpt_disk_guid={disk.bytes_le.hex()}"]
    position = 0
    folders = {"/"}
    for file in files:
        if file.replaces:
            argv += ["-rm", file.path, "--"]
        # Cut each file from a different position: xorriso would store identical parts only once.
        argv += ["-cut_out", str(base), str(position), str(file.size), file.path]
        argv += ["-chown", "0", file.path, "--", "-chgrp", "0", file.path, "--"]
        argv += ["-chmod", "0444", file.path, "--"]
        argv += ["-alter_date", "b", date_argument, file.path, "--"]
        position += file.size
        folders.update(map(str, PurePosixPath(file.path).parents))
    for folder in sorted(folders - set(volume.folders)):
        argv += ["-chmod", "0755", folder, "--"]
    # Set the date of the changed folders, too, so that the image does not depend on the time.
    argv += ["-alter_date", "b", date_argument, *sorted(folders), "--"]
    if appended is not None:
        first_sector = appended.offset // SECTOR
        last_sector = appended.end // SECTOR - 1
        interval = f"--interval:local_fs:{first_sector}d-{last_sector}d::{base}"
        argv += ["-append_partition", "2", str(EFI_SYSTEM).upper(), interval]
    run_program([*argv, "-commit"])


def write_files(part: int, volume: Volume, contents: Mapping[str, bytes]) -> None:
    """Write the content of the new files into the extents that xorriso gave them.

    ``part`` is the image's file descriptor. xorriso has only reserved the space, so that no
    kickstart is written to a temporary file.
    """
    used_offsets: set[int] = set()
    for path, content in contents.items():
        placed = volume.files.get(path)
        if placed is None or placed.size != len(content) or len(placed.extents) != 1:
            raise MediaError(f"xorriso did not write {path} as requested")
        if placed.offset in used_offsets:
            raise MediaError(f"xorriso gave {path} the place of another file")
        used_offsets.add(placed.offset)
        write_all(part, content, placed.offset)
