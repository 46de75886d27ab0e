"""The wrapper that manages the hypervisors' image caches.

ssh and OpenNebula's two scripts are fakes here; ``make real-starts-test`` uses the real ones.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from b2ct.shared.node.programs import image_cache_hypervisor
from tests.support.ansible import role_settings
from tests.support.node.node_programs import install_program

pytestmark = pytest.mark.integration

FAKE_SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
[ "$2" != silent ] || { echo 'ssh: No route to host' >&2; exit 255; }
exec sh -c "$3"
"""
#: Called as: ruby tm_cache.rb get SETTINGS NAME MODTIME SIZE SOURCE
FAKE_RUBY = """#!/bin/sh
cd "$TOP" && echo "$4" >>fetched && touch stores/.b2ct-cache/.lock
test ! -e broken || { head -c 1 "$7" >"stores/.b2ct-cache/$4"; exit 1; }
cat "$7" >"stores/.b2ct-cache/$4" && echo ":modtime: $5" >"stores/.b2ct-cache/$4-metadata"
"""
FAKE_CLONE = """#!/bin/sh
cd "$TOP" && echo "${1%%:*}" >>sources
if [ -e full ] && [ -n "$(ls stores/.b2ct-cache)" ]; then echo 'No space left' >&2; exit 1; fi
mkdir -p "$(dirname "${2#*:}")" && cp "${1#*:}" "${2#*:}"
"""
#: The size of the hypervisor's disk; the cache may use a tenth of it.
DISK_BYTES = 1000


class ImageCacheHarness:
    """The installed image_cache program and its fake commands, in a temporary folder."""

    def __init__(self, root) -> None:
        """Install the program with a patched disk size, free-space test and lock timeout.

        A file ``full`` in ``root`` then simulates a full disk, and a file ``busy`` shortens the
        wait for the lock.
        """
        self.root = root
        self.folder = root / "stores" / image_cache_hypervisor.FOLDER
        for name, text in (("ssh", FAKE_SSH), ("ruby", FAKE_RUBY), ("clone", FAKE_CLONE)):
            (root / name).write_text(text)
            (root / name).chmod(0o755)
        (root / "python3").symlink_to(sys.executable)
        (root / "stores").mkdir()
        settings = role_settings.settings_text(
            "image-cache", opennebula_frontend_image_cache_percent=10
        )
        (root / "settings").write_text(settings)
        self.program = install_program(
            "image_cache",
            root / "clone.b2ct",
            {
                "/etc/b2ct/image-cache.json": str(root / "settings"),
                "disk.total * percent": f"{DISK_BYTES} * percent",
                '.free < request["needed"]': f'.free and Path("{root}/full").exists()',
                "LOCK_TIMEOUT_S = 600": (
                    f'LOCK_TIMEOUT_S = 1 if Path("{root}/busy").exists() else 600'
                ),
            },
        )

    def write_image(self, name: str, size: int) -> None:
        (self.root / name).write_bytes(os.urandom(size))

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": f"{self.root}:{os.environ['PATH']}", "TOP": str(self.root)}
        argv = [self.program, *arguments]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)

    def start_vm(self, name: str, vm_id: int = 0, host: str = "node1") -> None:
        """Clone an image to a VM's disk, and assert that the copy is complete."""
        disk = self.root / f"stores/0/{vm_id}/disk.0"
        result = self.run(f"front:{self.root / name}", f"{host}:{disk}", str(vm_id), "1")
        assert result.returncode == 0, result.stderr
        assert disk.read_bytes() == (self.root / name).read_bytes()

    def read_log(self, name: str) -> list[str]:
        """Return a fake's log: ``fetched`` lists cached images, ``sources`` each clone's source."""
        return (self.root / name).read_text().split() if (self.root / name).exists() else []

    @property
    def cached_images(self) -> list[str]:
        return sorted(entry.name for entry in self.folder.iterdir() if entry.name.isalpha())


@pytest.fixture
def cache(tmp_path) -> ImageCacheHarness:
    """Return a cache of 100 bytes, and the images a, b and c of 40 bytes each."""
    harness = ImageCacheHarness(tmp_path)
    for name in "abc":
        harness.write_image(name, 40)
    return harness


@pytest.mark.parametrize(
    "trouble", ["broken", "full", "settings", "large", "folder", "silent", "busy"]
)
def test_clone_falls_back_to_the_front_end_on_any_cache_problem(cache, trouble) -> None:
    """Whatever is wrong with the hypervisor's cache, the image is copied from the front-end.

    The troubles are, in order: a failed fetch, a full disk, invalid settings, an image above the
    cache's 100 bytes, a file in place of the cache folder, an unreachable host and a held lock. The
    fakes fail if a file with the trouble's name exists.
    """
    cache.start_vm("b")
    if trouble == "large":
        cache.write_image("a", 101)
    elif trouble == "folder":
        shutil.rmtree(cache.folder)
        cache.folder.touch()
    else:
        (cache.root / trouble).write_text("{")
    lock_fd = os.open(cache.folder, os.O_RDONLY)
    fcntl.flock(lock_fd, fcntl.LOCK_EX if trouble == "busy" else fcntl.LOCK_UN)
    cache.start_vm("a", host="silent" if trouble == "silent" else "node1")
    os.close(lock_fd)
    assert cache.read_log("sources")[-1] == "front"


def test_clone_of_a_missing_image_fails_with_the_drivers_error_message(cache) -> None:
    result = cache.run(
        f"front:{cache.root}/missing", f"node1:{cache.root}/stores/0/1/disk.0", "1", "1"
    )
    assert (result.returncode, cache.read_log("sources")) == (1, ["front"])
    assert result.stderr.splitlines()[-1].startswith("cp: ")


def test_cached_image_stays_sparse_and_mostly_empty_image_is_not_cached(cache) -> None:
    """Both images have 1 MiB of data, in files of 2 and 8 MiB.

    Fetching into the cache also transfers the holes, so an image with under a fifth of data
    bypasses it.
    """
    (cache.root / "settings").write_text('{"percent": 1000000}')
    for name, size in (("half", 2 << 20), ("empty", 8 << 20)):
        cache.write_image(name, 1 << 20)
        os.truncate(cache.root / name, size)
        cache.start_vm(name)
    assert cache.cached_images == ["half"]
    assert (cache.folder / "half").stat().st_blocks * 512 < 2 << 20


def test_image_is_fetched_once_for_vms_that_start_together(cache) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda vm_id: cache.start_vm("a", vm_id), range(4)))
    assert (cache.read_log("fetched"), cache.read_log("sources")) == (["a"], ["node1"] * 4)


def test_full_cache_evicts_the_least_recently_used_image(cache) -> None:
    """The cache has space for two of the images a, b and c."""
    for name in "abac":
        cache.start_vm(name)
    assert (cache.cached_images, cache.read_log("fetched")) == (["a", "c"], ["a", "b", "c"])


def test_changed_image_and_truncated_copy_are_fetched_again(cache) -> None:
    cache.start_vm("a")
    cache.write_image("a", 40)
    cache.start_vm("a")
    (cache.folder / "a").write_bytes(b"half")
    cache.start_vm("a")
    assert (cache.read_log("fetched"), cache.read_log("sources")) == (["a"] * 3, ["node1"] * 3)


def test_staging_reports_each_hypervisor_and_prefills_its_cache(cache) -> None:
    """The fake ssh cannot reach the host ``silent``. The later VM start fetches nothing."""
    result = cache.run("stage", f"front:{cache.root}/a", f"{cache.root}/stores", "node1", "silent")
    problems_by_node = {
        report["node"]: report["problem"] for report in map(json.loads, result.stdout.splitlines())
    }
    assert problems_by_node == {"node1": "", "silent": "ssh: No route to host"}
    cache.start_vm("a")
    assert cache.read_log("fetched") == ["a"]
