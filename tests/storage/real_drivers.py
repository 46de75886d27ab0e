"""Each operation of each storage driver keeps the VM's disks through each fault."""

import functools
import itertools
import os
import re
import threading
from contextlib import contextmanager
from pathlib import Path
from xmlrpc.server import SimpleXMLRPCServer

import pytest

from tests.containers.places import ROOT
from tests.lab.cloud.ceph_server import CephServer
from tests.storage import faults, hosts
from tests.storage.cloud import STORAGES, Cloud, element
from tests.storage.hosts import RIG
from tests.storage.operations import OPERATIONS, WITH_ONE_DISK, MigrateCold
from tests.storage.state import State

DRIVERS = Path(os.environ["ONE_LOCATION"], "var/remotes/tm")


def is_installed(storage):
    has_thin_volumes = "LVM_THIN_ENABLE" in (DRIVERS / "fs_lvm_ssh/clone").read_text()
    if storage.is_thin and not has_thin_volumes:
        return False
    return (DRIVERS / storage.images / "clone").exists()


#: Their other operations run the same code as those of a storage that has all.
ONLY = {
    "local_raw": "Deploy|Terminate|SaveAs|Snapshot|DeleteSnapshot|Revert",
    "ssh": "Deploy|MigrateCold|MigrateLive|Terminate|SaveAs.*|.*Snapshot|Revert",
    "shared": "Deploy|SaveAs|SaveAsRunning|.*Snapshot|Revert.*",
    "qcow2_to_ssh": "Deploy|TerminateSecondUser|SaveAs|Snapshot|RevertPersistent",
    "fs_lvm_thin": "Deploy.*|Attach.*|Undeploy|Terminate|Resize.*|.*Snapshot|Revert",
    "ceph_to_ssh": "Deploy|Terminate|SaveAs|Resize",
}
COMBINATIONS = [
    pytest.param((storage, kind), id=f"{name}-{kind.__name__}")
    for name, storage in STORAGES.items()
    for kind in OPERATIONS
    if is_installed(storage) and kind.applies_to(storage)
    if re.fullmatch(ONLY.get(name, ".*"), kind.__name__)
]


class Oned:
    """Answers with the descriptions that cloud.py has written."""

    def _dispatch(self, method, arguments):
        kind = method.split(".")[1]
        if method == "one.vm.recover":
            (RIG / "recovered").touch()
            return [True, arguments[1], 0]
        if kind == "hostpool":
            members = [element("HOST", NAME=name, STATE=2) for name in ("node1", "node2")]
            return [True, element("HOST_POOL", *members), 0]
        file = "vm.xml" if kind == "vm" else f"{kind}-{arguments[1]}.xml"
        return [True, (RIG / file).read_text(), 0]


@functools.cache
def start_ceph():
    server = CephServer(RIG / "ceph")
    server.folder.mkdir()
    (server.folder / "packages").symlink_to(ROOT / "build/storage/packages")
    server.start()
    hosts.ENVIRONMENT["CEPH_CONF"] = str(server.folder / "ceph.conf")


@pytest.fixture(scope="module")
def counted_cases(pytestconfig):
    names = []
    with hosts.started(), SimpleXMLRPCServer(("127.0.0.1", 0), logRequests=False) as server:
        server.register_instance(Oned())
        threading.Thread(target=server.serve_forever, daemon=True).start()
        hosts.ENVIRONMENT["ONE_XMLRPC"] = f"http://127.0.0.1:{server.server_address[1]}/RPC2"
        yield names
        server.shutdown()
    with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
        print(f"\n{len(names)} cases")


class Cases:
    """Runs one operation again and again, each time from the same state."""

    def __init__(self, storage, kind, counted):
        self.storage = storage
        self.kind = kind
        self.counted = counted
        self.snapshot = None
        self.passed = set()

    def _reset(self):
        (RIG / "log").write_text("")
        if self.snapshot:
            self.snapshot.restore()
            self.operation.cloud.contents = dict(self.contents)
        else:
            self.operation = self.kind(Cloud(self.storage))
            if self.kind in WITH_ONE_DISK:
                self.operation.leave_out_persistent_disk()
            self.operation.prepare()
            (hosts.LVM / "unlocked").unlink(missing_ok=True)
            if issubclass(self.kind, MigrateCold):
                self.operation.cloud.changes_ceph = False
            if not self.operation.cloud.changes_ceph:
                self.snapshot = State()
                self.contents = dict(self.operation.cloud.contents)
        self.operation.cloud.lcm = self.kind.lcm
        (RIG / "log").write_text("")

    @contextmanager
    def fresh(self):
        try:
            self._reset()
            yield self.operation
        except AssertionError:
            print((RIG / "log").read_text(errors="replace"))
            raise
        finally:
            repair_hosts()

    def finish(self, name, *, has_succeeded):
        """Check the disks after a fault, recover if oned has not heard of success, and check."""
        print(name)
        self.counted.append(name)
        operation = self.operation
        repair_hosts()
        outcome = (State().key(), has_succeeded)
        if self.snapshot and outcome in self.passed:
            return
        operation.check_interrupted()
        needs_recovery = not has_succeeded or operation.is_rolled_back
        if needs_recovery and not operation.recover():
            operation.check_interrupted()
            raise AssertionError("the recovery has failed")
        leftovers = operation.leftovers()
        operation.check_finished()
        assert not leftovers, f"left behind: {leftovers}"
        unlocked = hosts.LVM / "unlocked"
        assert not unlocked.exists(), f"without the lock: {unlocked.read_text()}"
        self.passed.add(outcome)

    def at_each_point(self, new_fault):
        for point in itertools.count():
            with self.fresh() as operation:
                fault = new_fault(point)
                operation.cloud.fault = fault
                has_succeeded = operation.run()
                operation.cloud.fault = None
                if not fault.command:
                    assert has_succeeded, "it fails without a fault"
                    return
                name = f"{type(fault).__name__} before {fault.command!r}"
                self.finish(name, has_succeeded=has_succeeded)


def repair_hosts():
    for flag in RIG.glob("*.down"):
        flag.unlink()


@pytest.fixture(scope="module", params=COMBINATIONS)
def cases(request, counted_cases):
    storage, kind = request.param
    if storage.images == "ceph":
        start_ceph()
    return Cases(storage, kind, counted_cases)


@pytest.mark.parametrize("is_heard", [True, False], ids=["undisturbed", "unheard"])
def test_success(cases, is_heard):
    with cases.fresh() as operation:
        assert operation.run(), "it fails without a fault"
        cases.finish("success", has_succeeded=is_heard)


def test_killed(cases):
    cases.at_each_point(faults.Kill)
    cases.at_each_point(faults.KillDuringRemoval)


def test_full(cases):
    for free_bytes in (0, 192 << 10):
        with cases.fresh() as operation:
            with faults.full(free_bytes):
                has_succeeded = operation.run()
            cases.finish(f"{free_bytes} bytes free", has_succeeded=has_succeeded)


def test_unreachable(cases):
    for host in cases.kind.hosts:
        cases.at_each_point(functools.partial(faults.Unreachable, host))
