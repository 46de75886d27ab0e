"""Test that every operation of every storage driver preserves the VM's disks under every fault."""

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
from tests.storage.cloud import STORAGES, SingleVmCloud, xml_element
from tests.storage.hosts import RIG
from tests.storage.operations import OPERATIONS, WITH_ONE_DISK, MigrateCold
from tests.storage.state import StorageSnapshot

DRIVERS = Path(os.environ["ONE_LOCATION"], "var/remotes/tm")


def is_installed(storage):
    """Return whether the OpenNebula release under test has the drivers for this storage."""
    has_thin_volumes = "LVM_THIN_ENABLE" in (DRIVERS / "fs_lvm_ssh/clone").read_text()
    if storage.is_thin and not has_thin_volumes:
        return False
    return (DRIVERS / storage.images / "clone").exists()


#: These storages run only the matching operations. Their other operations use the same code as a
#: fully tested storage.
ONLY_OPERATIONS = {
    "local_raw": "Deploy|Terminate|SaveAs|Snapshot|DeleteSnapshot|Revert",
    "ssh": "Deploy|MigrateCold|MigrateLive|Terminate|SaveAs.*|.*Snapshot|Revert",
    "shared": "Deploy|SaveAs|SaveAsRunning|.*Snapshot|Revert.*",
    "qcow2_to_ssh": "Deploy|TerminateSecondUser|SaveAs|Snapshot|RevertPersistent",
    "fs_lvm_thin": "Deploy.*|Attach.*|Undeploy|Terminate|Resize.*|.*Snapshot|Revert",
    "ceph_to_ssh": "Deploy|Terminate|SaveAs|Resize",
}
COMBINATIONS = [
    pytest.param((storage, operation_class), id=f"{name}-{operation_class.__name__}")
    for name, storage in STORAGES.items()
    for operation_class in OPERATIONS
    if is_installed(storage) and operation_class.applies_to(storage)
    if re.fullmatch(ONLY_OPERATIONS.get(name, ".*"), operation_class.__name__)
]


class FakeOned:
    """An XML-RPC mock of oned that serves the XML files written by cloud.py."""

    def _dispatch(self, method, arguments):
        """Answer an info call with the object's XML, and note ``one.vm.recover`` in a flag file."""
        object_type = method.split(".")[1]
        if method == "one.vm.recover":
            (RIG / "recovered").touch()
            return [True, arguments[1], 0]
        if object_type == "hostpool":
            members = [xml_element("HOST", NAME=name, STATE=2) for name in ("node1", "node2")]
            return [True, xml_element("HOST_POOL", *members), 0]
        file = "vm.xml" if object_type == "vm" else f"{object_type}-{arguments[1]}.xml"
        return [True, (RIG / file).read_text(), 0]


@functools.cache
def start_ceph():
    """Start the Ceph server, once for all tests."""
    server = CephServer(RIG / "ceph")
    server.folder.mkdir()
    (server.folder / "packages").symlink_to(ROOT / "build/storage/packages")
    server.start()
    hosts.ENVIRONMENT["CEPH_CONF"] = str(server.folder / "ceph.conf")


@pytest.fixture(scope="module")
def case_names(pytestconfig):
    """Start the hosts and the oned mock, and yield a list for the names of the fault cases.

    The number of cases is printed at the end.
    """
    names = []
    with hosts.running_hosts(), SimpleXMLRPCServer(("127.0.0.1", 0), logRequests=False) as server:
        server.register_instance(FakeOned())
        threading.Thread(target=server.serve_forever, daemon=True).start()
        hosts.ENVIRONMENT["ONE_XMLRPC"] = f"http://127.0.0.1:{server.server_address[1]}/RPC2"
        yield names
        server.shutdown()
    with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
        print(f"\n{len(names)} cases")


class FaultCases:
    """Runs one operation repeatedly, each time from the same initial state."""

    def __init__(self, storage, operation_class, case_names):
        self.storage = storage
        self.operation_class = operation_class
        self.case_names = case_names
        self.snapshot = None
        self.passed_outcomes = set()

    def _reset(self):
        """Restore the saved initial state, or prepare it anew; Ceph's pool cannot be saved."""
        (RIG / "log").write_text("")
        if self.snapshot:
            self.snapshot.restore()
            self.operation.cloud.contents = dict(self.contents)
        else:
            self.operation = self.operation_class(SingleVmCloud(self.storage))
            if self.operation_class in WITH_ONE_DISK:
                self.operation.leave_out_persistent_disk()
            self.operation.prepare()
            (hosts.LVM / "unlocked").unlink(missing_ok=True)
            if issubclass(self.operation_class, MigrateCold):
                self.operation.cloud.changes_ceph = False
            if not self.operation.cloud.changes_ceph:
                self.snapshot = StorageSnapshot()
                self.contents = dict(self.operation.cloud.contents)
        self.operation.cloud.lcm = self.operation_class.lcm
        (RIG / "log").write_text("")

    @contextmanager
    def fresh_operation(self):
        """Yield the operation in its initial state; print the drivers' log on a failure."""
        try:
            self._reset()
            yield self.operation
        except AssertionError:
            print((RIG / "log").read_text(errors="replace"))
            raise
        finally:
            repair_hosts()

    def check_and_recover(self, name, *, has_succeeded):
        """Check the disks after a fault, recover as an admin would, and check the result.

        ``has_succeeded`` is what oned was told. A storage state that has already passed with the
        same outcome is not checked again.
        """
        print(name)
        self.case_names.append(name)
        operation = self.operation
        repair_hosts()
        outcome = (StorageSnapshot().key(), has_succeeded)
        if self.snapshot and outcome in self.passed_outcomes:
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
        self.passed_outcomes.add(outcome)

    def inject_at_each_point(self, new_fault):
        """Run the operation once per point of failure, with the fault ``new_fault(point)``."""
        for point in itertools.count():
            with self.fresh_operation() as operation:
                fault = new_fault(point)
                operation.cloud.fault = fault
                has_succeeded = operation.run()
                operation.cloud.fault = None
                if not fault.command:
                    assert has_succeeded, "it fails without a fault"
                    return
                name = f"{type(fault).__name__} before {fault.command!r}"
                self.check_and_recover(name, has_succeeded=has_succeeded)


def repair_hosts():
    """Make all hosts reachable again."""
    for flag in RIG.glob("*.down"):
        flag.unlink()


@pytest.fixture(scope="module", params=COMBINATIONS)
def cases(request, case_names):
    """Return the runner of fault cases for each combination of storage and VM operation."""
    storage, operation_class = request.param
    if storage.images == "ceph":
        start_ceph()
    return FaultCases(storage, operation_class, case_names)


@pytest.mark.parametrize("oned_sees_success", [True, False], ids=["undisturbed", "unheard"])
def test_disks_survive_success_even_if_oned_misses_it(cases, oned_sees_success):
    """If the report of success is lost, the admin retries an operation that has completed."""
    with cases.fresh_operation() as operation:
        assert operation.run(), "it fails without a fault"
        cases.check_and_recover("success", has_succeeded=oned_sees_success)


def test_disks_survive_kill_at_every_failure_point(cases):
    """The driver is killed before each command that follows a change, and inside ``rm -rf``."""
    cases.inject_at_each_point(faults.Kill)
    cases.inject_at_each_point(faults.KillDuringRemoval)


def test_disks_survive_full_storage(cases):
    """The operation runs with no free space, and with 192 KiB, so that it fails midway."""
    for free_bytes in (0, 192 << 10):
        with cases.fresh_operation() as operation:
            with faults.full_disks(free_bytes):
                has_succeeded = operation.run()
            cases.check_and_recover(f"{free_bytes} bytes free", has_succeeded=has_succeeded)


def test_disks_survive_unreachable_host_at_every_failure_point(cases):
    """Each host involved drops out, in turn, before each command that follows a change."""
    for host in cases.operation_class.hosts:
        cases.inject_at_each_point(functools.partial(faults.Unreachable, host))
