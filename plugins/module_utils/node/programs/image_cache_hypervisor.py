"""Manages the free space in a hypervisor's image cache, which OpenNebula's tm_cache.rb fills.

That script fails whenever it would have to evict an image (7.0.1 to 7.4). The front-end sends this
program through ssh with ``script_of``, so it can import nothing from outside its folder.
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
TM_CACHE_SCRIPT = "/var/tmp/one/tm/lib/tm_cache.rb"  # noqa: S108 - SCRIPTS_REMOTE_DIR of oned.conf
#: Suffixes of an image's sidecar files. The first marks a complete copy, holds its version and is
#: touched at each use; the others belong to tm_cache.rb.
_SIDECAR_SUFFIXES = _COMPLETE, _METADATA, _LOCK = "-whole", "-metadata", "-lock"
#: How many seconds a VM waits at most while another image is being fetched.
LOCK_TIMEOUT_S = 600


@contextlib.contextmanager
def _cache_lock(folder: Path) -> "Iterator[None]":
    """Lock the cache, so that images arrive one at a time and each has its free space."""
    descriptor = os.open(folder, os.O_RDONLY)
    signal.signal(signal.SIGALRM, lambda *_: sys.exit("the cache is busy with another image"))
    try:
        signal.alarm(LOCK_TIMEOUT_S)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        signal.alarm(0)
        yield
    finally:
        os.close(descriptor)


def _eviction_order(folder: Path) -> "list[Path]":
    """Return the cached images: incomplete ones first, then the least recently used."""

    def last_used(image: Path) -> float:
        marker = Path(f"{image}{_COMPLETE}")
        return marker.stat().st_mtime if marker.exists() else 0

    files = (path for path in folder.glob("[!.]*") if not path.name.endswith(_SIDECAR_SUFFIXES))
    return sorted(files, key=last_used)


def _remove(image: Path) -> None:
    """Delete a cached image and its sidecar files."""
    for suffix in (*_SIDECAR_SUFFIXES, ""):
        with contextlib.suppress(FileNotFoundError):
            Path(f"{image}{suffix}").unlink()


def _is_complete(copy: Path, image: "dict[str, Any]") -> bool:
    """Return whether the cached copy is complete, and has the image's version and size."""
    try:
        version = Path(f"{copy}{_COMPLETE}").read_text(encoding="utf-8")
        return (version, copy.stat().st_size) == (image["version"], image["size"])
    except (OSError, ValueError):
        return False


def _evict_to_fit(folder: Path, size: int, percent: int) -> None:
    """Evict images until a new image fits in the cache, and a VM's copy fits on the disk.

    So twice the image's ``size`` must be free. The cache may use ``percent`` of the disk. Exit if
    even an empty cache would not do.
    """
    images = _eviction_order(folder)
    disk = shutil.disk_usage(str(folder))
    limit = disk.total * percent // 100
    used = sum(image.stat().st_size for image in images)
    if size > limit:
        sys.exit(f"the image has {size >> 20} MiB, and the cache may have {limit >> 20} MiB")
    if 2 * size > disk.free + used:
        sys.exit(f"{folder.parent} has too little free space")
    excess = max(used + size - limit, 2 * size - disk.free)
    for image in images:
        if excess > 0:
            excess -= image.stat().st_size
            _remove(image)


def fetch(folder: Path, request: "dict[str, Any]") -> Path:
    """Return the path of an image's cached copy, and fetch it first if necessary."""
    image = request["image"]
    copy = folder / Path(image["path"]).name
    if not _is_complete(copy, image):
        with _cache_lock(folder):
            if not _is_complete(copy, image):
                _remove(copy)
                _evict_to_fit(folder, image["size"], request["percent"])
                _fetch_with_tm_cache(copy, request)
    os.utime(f"{copy}{_COMPLETE}")
    return copy


def _fetch_with_tm_cache(copy: Path, request: "dict[str, Any]") -> None:
    """Fetch an image from the front-end with tm_cache.rb, and mark the copy as complete."""
    image = request["image"]
    settings = {
        "ds_xml": {},
        "upstreams": [],
        "hostname": request["host"],
        "one_fe": image["frontend"],
        "cache_path": str(copy.parent),
        "cache_max_size": 100,
    }
    arguments = [
        json.dumps(settings),
        copy.name,
        image["version"],
        str(image["size"]),
        image["path"],
    ]
    subprocess.call(
        ["ruby", TM_CACHE_SCRIPT, "get", *arguments], stdin=subprocess.DEVNULL, stdout=sys.stderr
    )
    metadata = Path(f"{copy}{_METADATA}")
    if not (metadata.exists() and metadata.stat().st_size):
        _remove(copy)
        sys.exit(f"{TM_CACHE_SCRIPT} could not fetch the image from {image['frontend']}")
    if image["sparse"]:  # scp has filled the holes, and each VM would get a fully allocated copy
        subprocess.check_call(["fallocate", "--dig-holes", str(copy)])
    Path(f"{copy}{_COMPLETE}").write_text(image["version"], encoding="utf-8")


def main() -> None:
    """Fetch the requested image and print its path, or else free disk space.

    With ``needed`` instead of ``image``, empty the cache if less is free, and print the number of
    removed images.
    """
    request = json.loads(sys.argv[1])
    folder = Path(request["datastores"], FOLDER)
    folder.mkdir(mode=0o700, exist_ok=True)
    if "image" in request:
        print(fetch(folder, request))
        return
    images = []
    if shutil.disk_usage(str(folder)).free < request["needed"]:
        with _cache_lock(folder):
            images = _eviction_order(folder)
            for image in images:
                _remove(image)
    print(len(images))
