"""The guard of the hypervisors' caches, with stand-ins for ssh and OpenNebula's two scripts.

`make real-starts-test` has the real ones.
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

from b2ct.node.programs.image_cache import on_host
from tests.support.ansible import role_settings
from tests.support.node.node_programs import install_program

pytestmark = pytest.mark.integration

SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
[ "$2" != silent ] || { echo 'ssh: No route to host' >&2; exit 255; }
exec sh -c "$3"
"""
#: ruby tm_cache.rb get SETTINGS NAME MODTIME SIZE SOURCE
RUBY = """#!/bin/sh
cd "$TOP" && echo "$4" >>fetched && touch stores/.b2ct-cache/.lock
test ! -e broken || { head -c 1 "$7" >"stores/.b2ct-cache/$4"; exit 1; }
cat "$7" >"stores/.b2ct-cache/$4" && echo ":modtime: $5" >"stores/.b2ct-cache/$4-metadata"
"""
CLONE = """#!/bin/sh
cd "$TOP" && echo "${1%%:*}" >>sources
if [ -e full ] && [ -n "$(ls stores/.b2ct-cache)" ]; then echo 'No space left' >&2; exit 1; fi
mkdir -p "$(dirname "${2#*:}")" && cp "${1#*:}" "${2#*:}"
"""
#: The disk of the hypervisor, of which the cache may have a tenth.
TOTAL = 1000


class Cache:
    def __init__(self, top) -> None:
        self.top = top
        self.folder = top / "stores" / on_host.FOLDER
        for name, text in (("ssh", SSH), ("ruby", RUBY), ("clone", CLONE)):
            (top / name).write_text(text)
            (top / name).chmod(0o755)
        (top / "python3").symlink_to(sys.executable)
        (top / "stores").mkdir()
        settings = role_settings.settings_text(
            "image-cache", opennebula_frontend_image_cache_percent=10
        )
        (top / "settings").write_text(settings)
        self.program = install_program(
            "image_cache",
            top / "clone.b2ct",
            {
                "/etc/b2ct/image-cache.json": str(top / "settings"),
                "disk.total * percent": f"{TOTAL} * percent",
                '.free < request["needed"]': f'.free and Path("{top}/full").exists()',
                "WAIT_S = 600": f'WAIT_S = 1 if Path("{top}/busy").exists() else 600',
            },
        )

    def image(self, name: str, size: int) -> None:
        (self.top / name).write_bytes(os.urandom(size))

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        variables = {"PATH": f"{self.top}:{os.environ['PATH']}", "TOP": str(self.top)}
        argv = [self.program, *words]
        return subprocess.run(argv, env=variables, capture_output=True, text=True, check=False)

    def start(self, name: str, number: int = 0, host: str = "node1") -> None:
        """Copy an image to a machine, which must get it whole."""
        disk = self.top / f"stores/0/{number}/disk.0"
        done = self.run(f"front:{self.top / name}", f"{host}:{disk}", str(number), "1")
        assert done.returncode == 0, done.stderr
        assert disk.read_bytes() == (self.top / name).read_bytes()

    def lines(self, name: str) -> list[str]:
        return (self.top / name).read_text().split() if (self.top / name).exists() else []

    @property
    def held(self) -> list[str]:
        return sorted(one.name for one in self.folder.iterdir() if one.name.isalpha())


@pytest.fixture
def cache(tmp_path) -> Cache:
    made = Cache(tmp_path)
    for name in "abc":
        made.image(name, 40)
    return made


@pytest.mark.parametrize(
    "trouble", ["broken", "full", "settings", "large", "folder", "silent", "busy"]
)
def test_no_trouble_of_the_cache_fails_a_start(cache, trouble) -> None:
    cache.start("b")
    if trouble == "large":
        cache.image("a", 101)
    elif trouble == "folder":
        shutil.rmtree(cache.folder)
        cache.folder.touch()
    else:
        (cache.top / trouble).write_text("{")
    other = os.open(cache.folder, os.O_RDONLY)
    fcntl.flock(other, fcntl.LOCK_EX if trouble == "busy" else fcntl.LOCK_UN)
    cache.start("a", host="silent" if trouble == "silent" else "node1")
    os.close(other)
    assert cache.lines("sources")[-1] == "front"


def test_a_start_that_fails_for_another_reason_fails_with_the_drivers_words(cache) -> None:
    done = cache.run(f"front:{cache.top}/missing", f"node1:{cache.top}/stores/0/1/disk.0", "1", "1")
    assert (done.returncode, cache.lines("sources")) == (1, ["front"])
    assert done.stderr.splitlines()[-1].startswith("cp: ")


def test_a_disk_keeps_the_holes_of_its_image(cache) -> None:
    (cache.top / "settings").write_text('{"percent": 1000000}')
    for name, size in (("half", 2 << 20), ("empty", 8 << 20)):
        cache.image(name, 1 << 20)
        os.truncate(cache.top / name, size)
        cache.start(name)
    assert cache.held == ["half"]
    assert (cache.folder / "half").stat().st_blocks * 512 < 2 << 20


def test_an_image_is_fetched_once_for_machines_that_start_together(cache) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: cache.start("a", number), range(4)))
    assert (cache.lines("fetched"), cache.lines("sources")) == (["a"], ["node1"] * 4)


def test_a_full_cache_drops_the_image_that_was_not_used_for_longest(cache) -> None:
    for name in "abac":
        cache.start(name)
    assert (cache.held, cache.lines("fetched")) == (["a", "c"], ["a", "b", "c"])


def test_a_changed_image_and_half_a_copy_are_fetched_again(cache) -> None:
    cache.start("a")
    cache.image("a", 40)
    cache.start("a")
    (cache.folder / "a").write_bytes(b"half")
    cache.start("a")
    assert (cache.lines("fetched"), cache.lines("sources")) == (["a"] * 3, ["node1"] * 3)


def test_staging_names_each_hypervisor_and_saves_the_first_start_its_copy(cache) -> None:
    done = cache.run("stage", f"front:{cache.top}/a", f"{cache.top}/stores", "node1", "silent")
    said = {one["node"]: one["problem"] for one in map(json.loads, done.stdout.splitlines())}
    assert said == {"node1": "", "silent": "ssh: No route to host"}
    cache.start("a")
    assert cache.lines("fetched") == ["a"]
