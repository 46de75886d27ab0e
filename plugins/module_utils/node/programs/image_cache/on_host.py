"""Keep room in a hypervisor's cache of images, which OpenNebula's tm_cache.rb fills.

That script ends with an error whenever it would have to make room (7.0.1 to 7.4). The front-end
sends this file through ssh, so it imports nothing of its package.
"""

import contextlib
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

#: The cache, in the folder of the datastores. The roles know this name, too.
FOLDER = ".b2ct-cache"
VENDOR = "/var/tmp/one/tm/lib/tm_cache.rb"  # noqa: S108 - SCRIPTS_REMOTE_DIR of oned.conf
#: Files beside an image. The first has the version of a whole one, and is touched at each use; the
#: others are the vendor's.
_BESIDE = _WHOLE, _METADATA, _LOCK = "-whole", "-metadata", "-lock"
#: A machine waits at most so long for the fetch of another one, in seconds.
WAIT_S = 600


@contextlib.contextmanager
def _turn(folder: Path) -> "Iterator[None]":
    """Have the cache alone: images arrive one after the other, so each finds its room."""
    descriptor = os.open(folder, os.O_RDONLY)
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("the cache is busy with another image"))
    try:
        signal.alarm(WAIT_S)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        signal.alarm(0)
        yield
    finally:
        os.close(descriptor)


def _images(folder: Path) -> "list[Path]":
    """Return the images: first those that have not arrived whole, then the least recently used."""

    def used(image: Path) -> float:
        mark = Path(f"{image}{_WHOLE}")
        return mark.stat().st_mtime if mark.exists() else 0

    files = (one for one in folder.glob("[!.]*") if not one.name.endswith(_BESIDE))
    return sorted(files, key=used)


def _remove(image: Path) -> None:
    for suffix in (*_BESIDE, ""):
        with contextlib.suppress(FileNotFoundError):
            Path(f"{image}{suffix}").unlink()


def _is_whole(copy: Path, image: "dict[str, Any]") -> bool:
    try:
        version = Path(f"{copy}{_WHOLE}").read_text(encoding="utf-8")
        return (version, copy.stat().st_size) == (image["version"], image["size"])
    except (OSError, ValueError):
        return False


def _make_room(folder: Path, size: int, percent: int) -> None:
    """Remove images until a new one fits into the cache, and a machine's copy beside it."""
    images = _images(folder)
    disk = shutil.disk_usage(str(folder))
    limit = disk.total * percent // 100
    used = sum(one.stat().st_size for one in images)
    if size > limit:
        sys.exit(f"the image has {size >> 20} MiB, and the cache may have {limit >> 20} MiB")
    if 2 * size > disk.free + used:
        sys.exit(f"{folder.parent} has too little free space")
    excess = max(used + size - limit, 2 * size - disk.free)
    for one in images:
        if excess > 0:
            excess -= one.stat().st_size
            _remove(one)


def fetch(folder: Path, request: "dict[str, Any]") -> Path:
    """Return the copy of an image, after fetching it if need be."""
    image = request["image"]
    copy = folder / Path(image["path"]).name
    if not _is_whole(copy, image):
        with _turn(folder):
            if not _is_whole(copy, image):
                _remove(copy)
                _make_room(folder, image["size"], request["percent"])
                _by_vendor(copy, request)
    os.utime(f"{copy}{_WHOLE}")
    return copy


def _by_vendor(copy: Path, request: "dict[str, Any]") -> None:
    image = request["image"]
    settings = {
        "ds_xml": {},
        "upstreams": [],
        "hostname": request["host"],
        "one_fe": image["frontend"],
        "cache_path": str(copy.parent),
        "cache_max_size": 100,
    }
    words = [json.dumps(settings), copy.name, image["version"], str(image["size"]), image["path"]]
    subprocess.call(["ruby", VENDOR, "get", *words], stdin=subprocess.DEVNULL, stdout=sys.stderr)
    metadata = Path(f"{copy}{_METADATA}")
    if not (metadata.exists() and metadata.stat().st_size):
        _remove(copy)
        sys.exit(f"{VENDOR} could not fetch the image from {image['frontend']}")
    if image["sparse"]:  # scp has filled its holes, and each machine would get them so
        subprocess.check_call(["fallocate", "--dig-holes", str(copy)])
    Path(f"{copy}{_WHOLE}").write_text(image["version"], encoding="utf-8")


def main() -> None:
    """Print the path of the requested image, or how many were removed for the room needed."""
    request = json.loads(sys.argv[1])
    folder = Path(request["datastores"], FOLDER)
    folder.mkdir(mode=0o700, exist_ok=True)
    if "image" in request:
        print(fetch(folder, request))
        return
    images = []
    if shutil.disk_usage(str(folder)).free < request["needed"]:
        with _turn(folder):
            images = _images(folder)
            for one in images:
                _remove(one)
    print(len(images))


if __name__ == "__main__":
    main()
