"""Usage counting continues, whatever a user writes into a VM."""

import time
from xml.sax.saxutils import escape

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.shared.node.client import Client
from b2ct.shared.node.programs import apel, usage
from tests.support.doubles.oned import Fault, Oned
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned.accounting import monitor
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.oned.year import DAY
from tests.support.node.apel import SETTINGS
from tests.support.node.odd_values import ODD_TEXTS, ON_ONE_SITE
from tests.support.waiting import until

REPLY_LIMIT_BYTES = 50000


class UsageCloud:
    """The oned mock with VM 0 of ada and VMs 1 and 2 of bob, which have run for 100 seconds."""

    def __init__(self, oned, store):
        self.oned = oned
        self.store = store
        self.now = int(time.time())
        self.client = Client(oned.endpoint, login="oneadmin:correct-horse")
        self.call = DirectOned("control1", oned).call
        self.call("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        ada, bob = (
            int(self.call("one.user.allocate", name, "pw", "core")) for name in ("ada", "bob")
        )
        for owner in (ada, bob, bob):
            vm_id = int(self.call("one.vm.allocate", "CPU=0.1\nMEMORY=64"))
            self.call("one.vm.chown", vm_id, owner, -1)
        self.vms = list(oned.world.live_vms())
        until("they run", lambda: oned.tick() or all(vm["lcm"] == 3 for vm in self.vms))
        for vm in self.vms:
            vm["created"] = self.now - 100
            vm["history"][0] |= {"STIME": self.now - 100, "RSTIME": self.now - 100}
            monitor(vm, self.now - 10, B2CT_CPU="1 a 90.0 9.0", NETRX=0, NETTX=0)

    def count(self):
        """Run the count, and return ``(VM ID, wall seconds, CPU seconds)`` for each VM."""
        usage.UsageCollector(self.store.db, self.client, self.now).run()
        return self.store("SELECT vm, sum(stop - start), sum(cpu_s) FROM span GROUP BY vm")


@pytest.fixture
def cloud(store, tmp_path, monkeypatch):
    (tmp_path / "auth").write_text("oneadmin:correct-horse")
    monkeypatch.setattr("b2ct.shared.node.client._MAX_REPLY_BYTES", REPLY_LIMIT_BYTES)
    with Oned(tmp_path / "auth") as oned:
        yield UsageCloud(oned, store)


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_vms_too_large_for_one_reply_are_read_one_by_one(cloud, capsys, attribute):
    """bob's two VMs fit into a reply alone, but not together.

    ``count`` returns (VM ID, wall seconds, CPU seconds). oned puts ``LABELS`` into every pool
    listing, and other attributes only into the history records.
    """
    for vm in cloud.vms[1:]:
        attrs.put(vm["template"], attribute, "x" * (REPLY_LIMIT_BYTES // 2))
    assert cloud.count() == [(0, 100, 9), (1, 100, 9), (2, 100, 9)]
    assert "user 3 (bob)" in capsys.readouterr().err


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_oversized_vm_is_reported_and_counted_once_it_shrinks(cloud, capsys, attribute):
    """``count`` returns (VM ID, wall seconds, CPU seconds).

    oned puts ``LABELS`` into every pool listing, and other attributes only into the history
    records.
    """
    attrs.put(cloud.vms[2]["template"], attribute, "x" * REPLY_LIMIT_BYTES)
    assert cloud.count() == [(0, 100, 9), (1, 100, 9)]
    assert "machine 2 is left out" in capsys.readouterr().err
    status = usage.status(cloud.store.db, cloud.client, cloud.now)
    assert status["counted_s"] == 0
    assert any("machine 2 is left out" in message for message in status["left_out"])
    attrs.put(cloud.vms[2]["template"], attribute, "")
    cloud.now += 10
    assert cloud.count()[2] == (2, 110, 9)
    assert usage.status(cloud.store.db, cloud.client, cloud.now)["left_out"] == []


def test_skipped_oversized_vm_is_not_marked_as_gone(cloud):
    cloud.count()
    attrs.put(cloud.vms[2]["template"], "LABELS", "x" * REPLY_LIMIT_BYTES)
    cloud.count()
    assert cloud.store("SELECT vm FROM machine WHERE gone") == []


def test_vm_that_vanishes_during_the_count_does_not_block_the_others(cloud):
    """Two large VMs must be read one by one, and one gets 0x400, "does not exist"."""
    for vm in cloud.vms[1:]:
        attrs.put(vm["template"], "ANY", "x" * (REPLY_LIMIT_BYTES // 2))
    cloud.oned.faults.append(Fault("one.vm.info", "refuse", code=0x400))
    assert len(cloud.count()) == 2


def test_oversized_monitoring_data_loses_cpu_time_only_for_its_owner(cloud, capsys):
    """bob owns VMs 1 and 2. ``count`` returns (VM ID, wall seconds, CPU seconds)."""
    monitor(cloud.vms[2], cloud.now - 5, GUEST_IP="x" * REPLY_LIMIT_BYTES)
    assert cloud.count() == [(0, 100, 9), (1, 100, 0), (2, 100, 0)]
    assert "user 3 (bob)" in capsys.readouterr().err


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_oversized_vm_does_not_prevent_purging(cloud, install_fake_program, capsys, attribute):
    install_fake_program("onedb", "")
    attrs.put(cloud.vms[2]["template"], attribute, "x" * REPLY_LIMIT_BYTES)
    cloud.call("one.vm.action", "terminate-hard", 2)
    until("it has ended", lambda: cloud.oned.tick() or cloud.vms[2]["state"] == 6)
    usage.purge(cloud.store.db, cloud.client, cloud.now + 2 * DAY, 1)
    output = capsys.readouterr()
    assert "purged the VMs" in output.out
    assert "machine 2 is left out" in output.err


OWNER_SET_FIELDS = ("VCPU", "MEMORY", "NETRX", "NETTX", "process", "age", "cpu")


@settings(ON_ONE_SITE, max_examples=25)
@given(values=st.fixed_dictionaries(dict.fromkeys(OWNER_SET_FIELDS, ODD_TEXTS)))
@example(values=dict.fromkeys(OWNER_SET_FIELDS, "9" * 400 + ".0"))
@example(
    values=dict.fromkeys(OWNER_SET_FIELDS, "9" * 18)
    | {"age": "9" * 9 + ".0", "cpu": "9" * 30 + ".0"}
)
@example(values=dict.fromkeys(OWNER_SET_FIELDS, str((1 << 63) - 1)) | {"age": "1.0", "cpu": "1.0"})
def test_arbitrary_values_in_one_vm_break_neither_count_nor_apel_records(cloud, values):
    """VM 2 gets odd sizes and monitoring values. A row is (VM ID, wall and CPU seconds).

    VM 0 must be counted as usual, and VM 2's CPU time must fit a 64-bit integer.
    """
    cloud.now += 1
    odd_vm = cloud.vms[2]
    for key in ("VCPU", "MEMORY"):
        # oned copies these into its XML unescaped, and refuses a VM if the result is invalid.
        attrs.put(odd_vm["machine"], key, escape(values[key]))
    odd_vm["samples"].clear()
    probe_value = "1 {process} {age} {cpu}".format(**values)
    monitor(odd_vm, cloud.now, B2CT_CPU=probe_value, NETRX=values["NETRX"], NETTX=values["NETTX"])
    normal_row, _, odd_row = cloud.count()
    assert normal_row == (0, cloud.now - odd_vm["created"], 9)
    assert 0 <= odd_row[2] < 1 << 63
    apel_settings = SETTINGS | {"organisations": {"oneadmin": "all"}}
    assert all(text.isascii() for text, _ in apel.due_messages(cloud.store.db, apel_settings))
