"""Backfill and the caches of images with the real oned and its scripts: `make real-starts-test`."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.derived.workers_resolved import with_workers
from b2ct.load import load_site
from b2ct.node.vms import ACTIVE, FAILURES, HOLD, PENDING, RUNNING
from tests.opennebula.alone import RealCloud, isolate, settings_of, sh
from tests.support.waiting import until

SITE = load_site(Path(__file__).parents[2] / "inventories/example")


@pytest.fixture
def cloud(tmp_path):
    with RealCloud(tmp_path, settings_of(SITE)) as cloud:
        yield cloud


def start(user, template: int) -> int:
    return user.call("one.template.instantiate", template, "", False, "", False)


def test_a_full_cloud_of_workers_gives_way_and_fills_up_again(cloud) -> None:
    cloud.start(2)  # a dummy host has 8 processors
    kind = next(iter(SITE.workers.values())).model_copy(update={"opportunistic": True})
    derived = with_workers(SITE.model_copy(update={"workers": {"fill": kind}})).templates["fill"]
    priority = {"USER_PRIORITY": derived.attributes["USER_PRIORITY"]}
    worker = cloud.template({"NAME": "worker", "CPU": 2, "MEMORY": 512, **priority})
    own = cloud.template({"NAME": "own", "CPU": 3, "MEMORY": 512})
    fill = cloud.user("fill")
    ada = cloud.user("ada")
    cloud.dispatch(["fill"], ["fill"])
    for _ in range(14):
        start(fill, worker)
    full = {(ACTIVE, RUNNING): 8, (HOLD, 0): 6}
    until("the cloud is full", lambda: cloud.states() == full, pause_s=1)
    before = {one.vm_id: one.last.findtext("HID") for one in cloud.machines() if one.lcm}

    machine = start(ada, own)
    until("the user's machine runs", lambda: machine in cloud.running(), pause_s=1)
    with_youngest = sorted(number for number in before if before[number] == before[max(before)])
    assert sorted(before.keys() - set(cloud.running())) == with_youngest[-2:]
    assert cloud.states() == {(ACTIVE, RUNNING): 7, (HOLD, 0): 6}

    # No host could take it, so no worker goes, and it keeps none from starting.
    start(ada, cloud.template({"NAME": "huge", "CPU": 9, "MEMORY": 512}))
    ada.call("one.vm.action", "terminate-hard", machine)
    again = {(ACTIVE, RUNNING): 8, (HOLD, 0): 4, (PENDING, 0): 1}
    until("the cloud is full again", lambda: cloud.states() == again, pause_s=1)
    assert (cloud.folder / "dispatcher.log").read_text().count("gives way to") == 2


def disks(cloud, image: int, count: int = 1) -> list[int]:
    """Start machines of an image one after the other; return their states, and remove them."""
    states = []
    for _ in range(count):
        text = f"CPU=0.1\nMEMORY=16\nDISK=[IMAGE_ID={image}]"
        number = cloud.oned.call("one.vm.allocate", text, True)
        cloud.oned.call("one.vm.deploy", number, 0, False, -1, "")

        def state(number: int = number) -> int:
            return next((one.lcm for one in cloud.machines() if one.vm_id == number), -1)

        until("it runs or fails", lambda: state() in {RUNNING, *FAILURES}, pause_s=0.5)
        states.append(state())
        if state() == RUNNING:
            source = cloud.oned.info("one.image.info", image).findtext("SOURCE")
            disk = cloud.datastores / f"0/{number}/disk.0"
            assert sh(f"ssh node1 sha256sum {disk}")[:64] == sh(f"sha256sum {source}")[:64]
        cloud.oned.call("one.vm.action", "terminate-hard", number)
        until("it is gone", lambda: state() == -1, pause_s=0.5)
    return states


def test_a_full_cache_fails_no_start(cloud) -> None:
    cloud.add_disks(1, 100)
    cloud.start(1, copies=True)
    first = cloud.add_image("first", 12)
    second = cloud.add_image("second", 12)
    # The vendor's cache alone fails at the second use of an image that takes 60 % of it.
    bare = f'CACHE_ENABLE=YES\nCACHE_MAX_SIZE=20\nCACHE_PATH="{cloud.datastores}/bare"'
    cloud.oned.call("one.datastore.update", 1, bare, 1)
    assert [state == RUNNING for state in disks(cloud, first, 2)] == [True, False]
    cloud.oned.call("one.datastore.update", 1, "CACHE_ENABLE=NO", 1)
    sh(f"ssh node1 rm -r {cloud.datastores}/bare")

    program = cloud.install_cache(20)
    large = cloud.add_image("large", 92)

    def copies(image: int, count: int) -> int:
        before = cloud.sent()
        assert disks(cloud, image, count) == [RUNNING] * count
        return round((cloud.sent() - before) / (12 << 20))

    assert [copies(first, 2), copies(second, 2), copies(first, 1)] == [1, 1, 1]
    # Its disk needs the room that the cache has.
    assert disks(cloud, large) == [RUNNING]
    source = cloud.oned.info("one.image.info", second).findtext("SOURCE")
    argv = [program, "stage", f":{source}", cloud.datastores, "node1"]
    assert json.loads(subprocess.check_output(argv)) == {"node": "node1", "problem": ""}
    assert copies(second, 1) == 0


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
