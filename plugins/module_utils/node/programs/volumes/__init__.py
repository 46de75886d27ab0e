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

from .extents import CHUNK, UNFINISHED, LayoutError, VolumeError, chunks, linear_layout, lvm, read
from .locks import lease, lock, release
from .thin import create_thin, describe, layout, pool_of

_NAMED = 5


def _save_volume(group: str, path: str, output: "IO[bytes]") -> None:
    name = Path(path).name
    segments = layout(group, name)
    if not segments:
        return
    member = tarfile.TarInfo(path)
    member.size = sum(segment.size for segment in segments)
    member.mode = 0o600
    member.gname = pool_of(group, name)
    output.write(member.tobuf(tarfile.GNU_FORMAT))
    output.writelines(read(segments))
    if layout(group, name) != segments:
        raise LayoutError("the volume changed as we read it")


def save(group: str) -> int:
    """Write the archive, and return tar's exit code. A missing volume is left out."""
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
    volume = describe(group, UNFINISHED)
    if not volume:
        return
    pool = volume["pool_lv"]
    if pool in busy_pools:
        raise VolumeError(
            f"another host has {pool} active; run there: lvremove {group}/{UNFINISHED}"
        )
    lvm("lvremove", "--yes", f"{group}/{UNFINISHED}")
    if pool:
        lvm("lvchange", "-an", f"{group}/{pool}")


def _differs(group: str, name: str, content: "IO[bytes]") -> bool:
    try:
        return any(chunk != content.read(len(chunk)) for chunk in read(layout(group, name)))
    except LayoutError:
        return True


def _create(group: str, name: str, size: int, content: "IO[bytes]") -> None:
    # The driver lvm marks its images so that they are skipped on activation.
    skip = "-ky" if name.startswith("img-") else "-kn"
    options = ("--type=linear", "-an", "-Zn", "-Wn", skip, f"--size={size}b")
    lvm("lvcreate", *options, f"--name={UNFINISHED}", group)
    # Zeros are written, too, up to the end of the last extent: it may hold another user's data.
    for descriptor, buffer in chunks(linear_layout(group, UNFINISHED), os.O_WRONLY):
        buffer[:] = content.read(len(buffer)).ljust(len(buffer), b"\0")
        if os.write(descriptor, buffer) != len(buffer):
            raise VolumeError("a LUN is smaller than its volumes")
    lvm("lvrename", group, UNFINISHED, name)


def _try_to_create(group: str, member: tarfile.TarInfo, content: "IO[bytes]") -> bool:
    name = Path(member.name).name
    try:
        if member.gname:
            create_thin(group, member.gname, name, member.size, content)
        else:
            _create(group, name, member.size, content)
    except VolumeError as error:
        print(error, file=sys.stderr)
        return False
    return True


def restore(group: str, *busy_pools: str) -> int:
    """Create the archive's volumes that the group lacks, and compare the others."""
    differ = []
    busy = []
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
                if describe(group, path.name):
                    if _differs(group, path.name, content):
                        differ.append(str(path))
                elif pool in busy_pools:
                    busy.append(str(path))
                elif not _try_to_create(group, member, content):
                    failed.append(path.name)
                    _remove_unfinished(group, busy_pools)
    finally:
        _remove_unfinished(group, busy_pools)
    while sys.stdin.buffer.read(CHUNK):
        pass
    if failed:
        names = " ".join(failed[:_NAMED])
        raise VolumeError(
            f"volumes not restored ({len(failed)}): {names}; if {group} is full, make room"
        )
    print(json.dumps({"differ": differ, "replaced": {}, "blocked": [], "busy": busy}))
    return 0


def main() -> None:
    """Run a verb, or say why it has failed."""
    verb, group, *busy_pools = sys.argv[1:]
    try:
        if verb == "restore":
            sys.exit(restore(group, *busy_pools))
        if verb == "release":
            sys.exit(release(sys.argv[2]))
        sys.exit({"save": save, "lock": lock, "lease": lease}[verb](group))
    except (OSError, VolumeError, tarfile.TarError) as error:
        print(error, file=sys.stderr)
        sys.exit(3)
