"""Terminate VMs with persistent disks, with the real oned: `make real-terminate-test`."""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path

import pytest

from b2ct.shared.node.client import DEFAULT_ENDPOINT, Client, RefusedError
from b2ct.shared.node.programs.guard.relay import Relay
from b2ct.shared.node.vms import DONE, FAILURES, RUNNING, UNDEPLOYED, read_vm
from tests.opennebula.alone import RealCloud, isolate, sh
from tests.opennebula.real_images import install_storage_guard
from tests.support.node.allow_list import TABLE
from tests.support.waiting import until

NODE1 = "10.9.0.2"
RETRY = 2


@pytest.fixture
def cloud(tmp_path):
    """A cloud whose VM 0 runs on node1, and has written to its copy of the persistent image 0."""
    settings = {"oned.conf": {"DB": {"BACKEND": "sqlite", "TIMEOUT": 2500}}}
    with RealCloud(tmp_path, settings) as cloud:
        install_storage_guard(tmp_path)
        cloud.add_disks(1, 32)
        cloud.start(1, copies=True, mariadb=False)
        cloud.oned.call("one.image.persistent", cloud.add_image("data", 1), True)
        cloud.oned.call("one.vm.allocate", "CPU=1\nMEMORY=32\nDISK=[IMAGE_ID=0]", True)
        cloud.oned.call("one.vm.deploy", 0, 0, False, 0)
        until("it runs", lambda: read_vm(cloud.oned, 0).lcm == RUNNING, pause_s=1)
        disk = cloud.datastores / "0/0/disk.0"
        sh(f"printf written | ssh node1 dd status=none conv=notrunc of={disk}")
        yield cloud
        sh("ip route flush type unreachable")


def test_failed_vm_is_refused_by_the_guard_and_otherwise_keeps_its_disk(cloud) -> None:
    oned = cloud.oned
    sh(f"ip route add unreachable {NODE1}")
    oned.call("one.vm.action", "undeploy-hard", 0)
    until("it has failed", lambda: read_vm(oned, 0).lcm in FAILURES, pause_s=1)
    sh(f"ip route delete unreachable {NODE1}")
    listener = cloud.enter_context(socket.create_server(("127.0.0.1", 0)))
    cloud.callback(listener.shutdown, socket.SHUT_RDWR)
    Relay(listener, DEFAULT_ENDPOINT, TABLE).start()
    guarded = Client(f"http://127.0.0.1:{listener.getsockname()[1]}/RPC2", str(cloud.login))
    with pytest.raises(RefusedError, match="would lose the changes"):
        guarded.call("one.vm.action", "terminate", 0)
    oned.call("one.vm.action", "terminate", 0)  # as a scheduled action does
    until("it is reported", lambda: "is kept" in oned.call("one.image.info", 0), pause_s=1)
    assert sh(f"ssh node1 head -c7 {cloud.datastores}/0/0/disk.0") == "written"


def test_retry_saves_the_disk_of_an_undeployed_vm_whose_last_host_is_dead(cloud) -> None:
    oned = cloud.oned
    oned.call("one.vm.action", "undeploy-hard", 0)
    until("it is undeployed", lambda: read_vm(oned, 0).state == UNDEPLOYED, pause_s=1)
    oned.call("one.vm.resize", 0, "MEMORY=64", False)  # adds a history record
    image = Path(oned.info("one.image.info", 0).findtext("SOURCE"))
    image.rename(cloud.folder / "unmounted")
    oned.call("one.vm.action", "terminate", 0)
    until("it has failed", lambda: read_vm(oned, 0).lcm in FAILURES, pause_s=1)
    (cloud.folder / "unmounted").rename(image)
    sh(f"ip route add unreachable {NODE1}")
    oned.call("one.vm.recover", 0, RETRY)
    until("it is done", lambda: read_vm(oned, 0).state == DONE, pause_s=1)
    assert image.read_bytes().startswith(b"written")
    assert not (cloud.datastores / "0/0").exists()


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
