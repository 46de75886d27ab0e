"""Copy logical volumes of a shared volume group to and from a tar archive.

    volumes save GROUP       write the volumes whose paths come on standard input, each before a NUL
    volumes restore GROUP [POOL_ACTIVE_ELSEWHERE...]
                             create those that the group lacks, and print what was done as JSON
    volumes lock GROUP       on the front-end: hold the drivers' locks until standard input ends
    volumes lease GROUP      hold them in the background for some minutes, and print a token
    volumes release TOKEN    end that

``save`` activates no volume: it reads the extents on the LUNs. So it cannot disturb a driver that
starts a VM, and leaves no device behind if it is killed. It reports as GNU tar does.
A member holds a volume's content as a VM sees it. Its group name is the thin pool, if there is one.
"""

import json
import os
import sys
import tarfile
from pathlib import Path
from typing import IO

from .extents import (
    CHUNK_BYTES,
    UNFINISHED_LV,
    LayoutError,
    VolumeError,
    io_chunks,
    linear_layout,
    lvm,
    read_segments,
)
from .locks import lease, lock, release
from .thin import create_thin, describe_volume, pool_of, volume_layout

_MAX_NAMES_IN_ERROR = 5


def _save_volume(group: str, path: str, output: "IO[bytes]") -> None:
    """Write a volume as a tar member. Raise LayoutError if its extents change meanwhile.

    A volume that does not exist is skipped. The member's group name holds the volume's thin pool,
    if it has one.
    """
    name = Path(path).name
    segments = volume_layout(group, name)
    if not segments:
        return
    member = tarfile.TarInfo(path)
    member.size = sum(segment.size for segment in segments)
    member.mode = 0o600
    member.gname = pool_of(group, name)
    output.write(member.tobuf(tarfile.GNU_FORMAT))
    output.writelines(read_segments(segments))
    if volume_layout(group, name) != segments:
        raise LayoutError("the volume changed as we read it")


def save(group: str) -> int:
    """Write the volumes named on stdin as a tar archive, and return tar's exit code.

    A volume that does not exist is skipped.
    """
    output = sys.stdout.buffer
    problems = []
    for device in filter(None, sys.stdin.read().split("\0")):
        path = device.lstrip("/")
        try:
            _save_volume(group, path, output)
        except LayoutError as error:
            problems.append(f"{path}: {error}")
    output.write(bytes(2 * tarfile.BLOCKSIZE))
    sys.stderr.writelines(f"tar: {problem}\n" for problem in problems)
    return 1 if problems else 0


def _remove_unfinished(group: str, busy_pools: "tuple[str, ...]") -> None:
    """Remove the temporary volume of an interrupted restore, and deactivate its thin pool.

    ``busy_pools`` are the thin pools that another host has active. A volume in one of them can only
    be removed there, so that raises VolumeError.
    """
    volume = describe_volume(group, UNFINISHED_LV)
    if not volume:
        return
    pool = volume["pool_lv"]
    if pool in busy_pools:
        raise VolumeError(
            f"another host has {pool} active; run there: lvremove {group}/{UNFINISHED_LV}"
        )
    lvm("lvremove", "--yes", f"{group}/{UNFINISHED_LV}")
    if pool:
        lvm("lvchange", "-an", f"{group}/{pool}")


def _differs(group: str, name: str, content: "IO[bytes]") -> bool:
    """Return whether a volume's data differs from a stream, or cannot be read."""
    try:
        return any(
            chunk != content.read(len(chunk)) for chunk in read_segments(volume_layout(group, name))
        )
    except LayoutError:
        return True


def _create_thick(group: str, name: str, size: int, content: "IO[bytes]") -> None:
    """Create a thick volume under a temporary name, fill it, and then rename it."""
    # The ``lvm`` driver marks its images so that they are skipped on activation.
    activation_skip = "-ky" if name.startswith("img-") else "-kn"
    options = ("--type=linear", "-an", "-Zn", "-Wn", activation_skip, f"--size={size}b")
    lvm("lvcreate", *options, f"--name={UNFINISHED_LV}", group)
    # Write zeros too, up to the end of the last extent, which may hold another user's data.
    for descriptor, buffer in io_chunks(linear_layout(group, UNFINISHED_LV), os.O_WRONLY):
        buffer[:] = content.read(len(buffer)).ljust(len(buffer), b"\0")
        if os.write(descriptor, buffer) != len(buffer):
            raise VolumeError("a LUN is smaller than its volumes")
    lvm("lvrename", group, UNFINISHED_LV, name)


def _try_create_volume(group: str, member: tarfile.TarInfo, content: "IO[bytes]") -> bool:
    """Create a volume from a tar member. On failure, print why and return False.

    The member's group name is the thin pool, and is empty for a thick volume.
    """
    name = Path(member.name).name
    try:
        if member.gname:
            create_thin(group, member.gname, name, member.size, content)
        else:
            _create_thick(group, name, member.size, content)
    except VolumeError as error:
        print(error, file=sys.stderr)
        return False
    return True


def restore(group: str, *busy_pools: str) -> int:
    """Restore missing logical volumes from the tar archive on stdin, and print a report.

    An existing volume is only compared, and listed under ``differ`` if it differs. A missing one is
    skipped and listed under ``busy`` if its thin pool, the member's group name, is among the
    ``busy_pools`` that another host has active.
    """
    differing = []
    in_busy_pool = []
    failed = []
    _remove_unfinished(group, busy_pools)
    try:
        with tarfile.open(fileobj=sys.stdin.buffer, mode="r|") as tar:
            for member in tar:
                path = Path("/", member.name)
                content = tar.extractfile(member)
                if content is None or path.parent.name != group:
                    raise VolumeError(f"the backup has {path}, and the SAN has the group {group}")
                pool = member.gname
                if describe_volume(group, path.name):
                    if _differs(group, path.name, content):
                        differing.append(str(path))
                elif pool in busy_pools:
                    in_busy_pool.append(str(path))
                elif not _try_create_volume(group, member, content):
                    failed.append(path.name)
                    _remove_unfinished(group, busy_pools)
    finally:
        _remove_unfinished(group, busy_pools)
    while sys.stdin.buffer.read(CHUNK_BYTES):
        pass
    if failed:
        names = " ".join(failed[:_MAX_NAMES_IN_ERROR])
        raise VolumeError(
            f"volumes not restored ({len(failed)}): {names}; if {group} is full, make room"
        )
    print(json.dumps({"differ": differing, "replaced": {}, "blocked": [], "busy": in_busy_pool}))
    return 0


def main() -> None:
    """Run the subcommand. On failure, print the error and exit with 3."""
    command, group, *busy_pools = sys.argv[1:]
    try:
        if command == "restore":
            sys.exit(restore(group, *busy_pools))
        if command == "release":
            sys.exit(release(sys.argv[2]))
        sys.exit({"save": save, "lock": lock, "lease": lease}[command](group))
    except (OSError, VolumeError, tarfile.TarError) as error:
        print(error, file=sys.stderr)
        sys.exit(3)
