"""Find a SAN's LUNs on a node; san_contents.py reads their contents."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

#: A function that runs a program, and returns its exit code, output and errors.
CommandRunner = Callable[..., "tuple[int, str, str]"]
#: The result of a function that inspects a disk.
Found = TypeVar("Found")
BY_ID = Path("/dev/disk/by-id")
_MULTIPATH_PATH_LINE = re.compile(r"^[\s|`\\-]*\d+:\d+:\d+:\d+\s+(\S+)\s+\S+\s+(.*)$", re.MULTILINE)

#: Arguments that several modules take; their documentation is in doc_fragments/disks.py.
ERASE_OPTION: dict[str, Any] = {"erase": {"type": "dict", "default": {}}}
GROUP_OPTIONS: dict[str, Any] = {
    "volume_group": {"type": "str", "required": True},
    "cluster": {"type": "str", "default": ""},
}
VOLUME_OPTIONS: dict[str, Any] = {
    "volume_group": GROUP_OPTIONS["volume_group"],
    "name": {"type": "str", "required": True},
}


@dataclass(frozen=True)
class Lun:
    """A LUN as site.yml describes it. ``paths`` is the minimum number of working paths."""

    name: str
    wwid: str
    paths: int


class SanError(Exception):
    """A problem with a LUN or the SAN; the message includes the remedy."""


def run(*argv: str) -> tuple[int, str, str]:
    """Run a program, and return (exit code, stdout, stderr); 127 if it is not installed."""
    try:
        # No stdin, so that a program that asks before it destroys something gives up.
        result = subprocess.run(
            argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
    except FileNotFoundError:
        return 127, "", f"{argv[0]} is not installed"
    return result.returncode, result.stdout, result.stderr


def active_paths(multipath_output: str) -> int:
    """Return the number of working paths in ``multipath -ll DEVICE``."""
    return sum(
        "failed" not in state and "faulty" not in state and "offline" not in state
        for _, state in _MULTIPATH_PATH_LINE.findall(multipath_output)
    )


def udev_links(lun: Lun) -> list[Path]:
    """Return the /dev/disk/by-id links that udev may create for a single-path LUN."""
    if lun.wwid.startswith(("eui.", "uuid.")):
        return [BY_ID / f"nvme-{lun.wwid}"]
    if lun.wwid.startswith("virtio-"):
        return [BY_ID / lun.wwid]
    return [BY_ID / f"scsi-{lun.wwid}", BY_ID / f"wwn-0x{lun.wwid[1:]}"]


def find_device(run: CommandRunner, lun: Lun) -> tuple[str, int]:
    """Return a disk's device and its number of working paths.

    :raises SanError: the disk is missing, or has too few paths.
    """
    multipath_device = Path("/dev/mapper") / lun.name
    if lun.paths > 1 or multipath_device.exists():
        rc, out, _ = run("multipath", "-ll", lun.wwid)
        path_count = active_paths(out) if rc == 0 else 0
        if path_count and multipath_device.exists():
            if path_count < lun.paths:
                raise SanError(
                    f"{lun.name} ({lun.wwid}) is seen on {path_count}"
                    f" path{'' if path_count == 1 else 's'} of {lun.paths}; look with:"
                    f" multipath -ll {lun.name}"
                )
            return str(multipath_device), path_count
        raise SanError(_not_visible_message(run, lun))
    for link in udev_links(lun):
        if link.exists():
            return str(link), 1
    raise SanError(_not_visible_message(run, lun))


def _not_visible_message(run: CommandRunner, lun: Lun) -> str:
    """Return the error message for a missing LUN, with the WWIDs that the node does see."""
    wwids = visible_wwids(run)
    visible = f"seen are {', '.join(wwids)}" if wwids else "no disk of a SAN is seen at all"
    return f"{lun.name} ({lun.wwid}) is not seen; {visible}"


def inspect_each_lun(
    luns: Mapping[str, Mapping[str, Any]], inspect: Callable[[Lun], Found]
) -> tuple[dict[str, Found], list[str]]:
    """Call ``inspect`` for each LUN; return the results by name, and the error messages."""
    results = {}
    problems = []
    for name, properties in luns.items():
        try:
            results[name] = inspect(Lun(name, properties["wwid"], int(properties["paths"])))
        except SanError as error:
            problems.append(str(error))
    return results, problems


def visible_wwids(run: CommandRunner) -> list[str]:
    """Return the WWIDs of all whole disks on this node.

    They are taken from /dev/disk/by-id. udev's ``wwn-0x…`` is the WWID without its leading type
    digit 3.
    """
    wwids = set()
    if BY_ID.is_dir():
        for link in BY_ID.iterdir():
            name = link.name
            if "-part" in name:
                continue
            if name.startswith("wwn-0x"):
                wwids.add("3" + name[6:])
            elif name.startswith(("virtio-", "nvme-eui.", "nvme-uuid.")):
                wwids.add(name.removeprefix("nvme-"))
    return sorted(wwids)


def blockdev_value(run: CommandRunner, name: str, device: str, option: str) -> int:
    """Return a number that ``blockdev`` prints for a disk, such as with ``--getsize64``."""
    rc, out, err = run("blockdev", option, device)
    if rc != 0:
        raise SanError(f"{name} ({device}) cannot be read: {err.strip()}")
    return int(out)


def first_bytes(name: str, device: str, count: int) -> bytes:
    """Return the first bytes of a disk."""
    try:
        with Path(device).open("rb") as stream:
            return stream.read(count)
    except OSError as error:
        raise SanError(f"{name} ({device}) cannot be read: {error.strerror}") from None
