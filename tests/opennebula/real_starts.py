"""Test backfill and the image cache with the real oned and drivers: `make real-starts-test`."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.derived.workers_resolved import with_workers
from b2ct.load import load_site
from b2ct.shared.node.vms import ACTIVE, FAILURES, HOLD, PENDING, RUNNING
from tests.opennebula.alone import RealCloud, isolate, sh, vm_start_settings
from tests.support.waiting import until

SITE = load_site(Path(__file__).parents[2] / "inventories/example")


@pytest.fixture
def cloud(tmp_path):
    with RealCloud(tmp_path, vm_start_settings(SITE)) as cloud:
        yield cloud


def instantiate(user, template: int) -> int:
    return user.call("one.template.instantiate", template, "", False, "", False)


def test_workers_are_preempted_for_user_vm_and_backfill_afterwards(cloud) -> None:
    """Eight 2-CPU workers fill two hosts, and a user's 3-CPU VM preempts two of them.

    Six more workers wait on hold. The two newest workers on the newest worker's host must go. When
    the user's VM ends, two waiting workers take its place.
    """
    cloud.start(2)  # a dummy host has 8 processors
    worker_type = next(iter(SITE.workers.values())).model_copy(update={"opportunistic": True})
    derived_template = with_workers(
        SITE.model_copy(update={"workers": {"fill": worker_type}})
    ).templates["fill"]
    priority = {"USER_PRIORITY": derived_template.attributes["USER_PRIORITY"]}
    worker_template = cloud.template({"NAME": "worker", "CPU": 2, "MEMORY": 512, **priority})
    user_template = cloud.template({"NAME": "own", "CPU": 3, "MEMORY": 512})
    backfill_user = cloud.user("fill")
    ada = cloud.user("ada")
    cloud.dispatch(["fill"], ["fill"])
    for _ in range(14):
        instantiate(backfill_user, worker_template)
    states_when_full = {(ACTIVE, RUNNING): 8, (HOLD, 0): 6}
    until("the cloud is full", lambda: cloud.states() == states_when_full, pause_s=1)
    host_by_worker = {vm.vm_id: vm.last.findtext("HID") for vm in cloud.vms() if vm.lcm}

    user_vm = instantiate(ada, user_template)
    until("the user's machine runs", lambda: user_vm in cloud.running(), pause_s=1)
    on_newest_host = sorted(
        vm_id
        for vm_id in host_by_worker
        if host_by_worker[vm_id] == host_by_worker[max(host_by_worker)]
    )
    assert sorted(host_by_worker.keys() - set(cloud.running())) == on_newest_host[-2:]
    assert cloud.states() == {(ACTIVE, RUNNING): 7, (HOLD, 0): 6}

    # A VM too large for any host preempts no worker, and keeps no worker from starting.
    instantiate(ada, cloud.template({"NAME": "huge", "CPU": 9, "MEMORY": 512}))
    ada.call("one.vm.action", "terminate-hard", user_vm)
    states_when_refilled = {(ACTIVE, RUNNING): 8, (HOLD, 0): 4, (PENDING, 0): 1}
    until("the cloud is full again", lambda: cloud.states() == states_when_refilled, pause_s=1)
    assert (cloud.folder / "dispatcher.log").read_text().count("gives way to") == 2


def boot_and_terminate(cloud, image: int, count: int = 1) -> list[int]:
    """Boot and terminate ``count`` VMs of an image in turn, and return their LCM states.

    Each state is RUNNING or a failure. A running VM's disk must match the image.
    """
    states = []
    for _ in range(count):
        vm_template = f"CPU=0.1\nMEMORY=16\nDISK=[IMAGE_ID={image}]"
        vm_id = cloud.oned.call("one.vm.allocate", vm_template, True)
        cloud.oned.call("one.vm.deploy", vm_id, 0, False, -1, "")

        def state(vm_id: int = vm_id) -> int:
            """Return the VM's LCM state, or -1 once the VM is gone."""
            return next((vm.lcm for vm in cloud.vms() if vm.vm_id == vm_id), -1)

        until("it runs or fails", lambda: state() in {RUNNING, *FAILURES}, pause_s=0.5)
        states.append(state())
        if state() == RUNNING:
            source = cloud.oned.info("one.image.info", image).findtext("SOURCE")
            disk = cloud.datastores / f"0/{vm_id}/disk.0"
            assert sh(f"ssh node1 sha256sum {disk}")[:64] == sh(f"sha256sum {source}")[:64]
        cloud.oned.call("one.vm.action", "terminate-hard", vm_id)
        until("it is gone", lambda: state() == -1, pause_s=0.5)
    return states


def test_full_image_cache_does_not_fail_vm_starts(cloud) -> None:
    """b2ct's image cache evicts images when space is needed, so every VM starts.

    The host has a 100 MB disk with a 20 MB cache, which holds only one 12 MB image. At the end, an
    image staged into the cache in advance boots without another copy.
    """
    cloud.add_disks(1, 100)
    cloud.start(1, copies=True)
    first_image = cloud.add_image("first", 12)
    second_image = cloud.add_image("second", 12)
    # Without b2ct, OpenNebula's cache fails at the second use of an image that fills 60 % of it.
    upstream_cache = f'CACHE_ENABLE=YES\nCACHE_MAX_SIZE=20\nCACHE_PATH="{cloud.datastores}/bare"'
    cloud.oned.call("one.datastore.update", 1, upstream_cache, 1)
    assert [state == RUNNING for state in boot_and_terminate(cloud, first_image, 2)] == [
        True,
        False,
    ]
    cloud.oned.call("one.datastore.update", 1, "CACHE_ENABLE=NO", 1)
    sh(f"ssh node1 rm -r {cloud.datastores}/bare")

    program = cloud.install_cache(20)
    large_image = cloud.add_image("large", 92)

    def copies(image: int, count: int) -> int:
        """Boot ``count`` VMs, and return how often the image was copied over the network."""
        before = cloud.bytes_sent()
        assert boot_and_terminate(cloud, image, count) == [RUNNING] * count
        return round((cloud.bytes_sent() - before) / (12 << 20))

    assert [copies(first_image, 2), copies(second_image, 2), copies(first_image, 1)] == [1, 1, 1]
    # The large image's disk needs the space that the cache occupies.
    assert boot_and_terminate(cloud, large_image) == [RUNNING]
    source = cloud.oned.info("one.image.info", second_image).findtext("SOURCE")
    argv = [program, "stage", f":{source}", cloud.datastores, "node1"]
    assert json.loads(subprocess.check_output(argv)) == {"node": "node1", "problem": ""}
    assert copies(second_image, 1) == 0


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
