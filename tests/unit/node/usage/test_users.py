"""Whatever a user writes into a machine, the count goes on."""

import time

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.node.client import Client
from b2ct.node.programs import apel, usage
from tests.support.doubles.oned import Fault, Oned
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned.accounting import monitor
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.oned.year import DAY
from tests.support.node.apel import SETTINGS
from tests.support.node.odd_values import ODD_TEXTS, ON_ONE_SITE
from tests.support.waiting import until

LIMIT = 50000


class Cloud:
    """Machine 0 is ada's, 1 and 2 are bob's. They have run for 100 seconds."""

    def __init__(self, oned, store):
        self.oned = oned
        self.store = store
        self.now = int(time.time())
        self.client = Client(oned.endpoint, login="oneadmin:correct-horse")
        self.call = DirectOned("control1", oned).call
        self.call("one.host.allocate", "hyper1", "kvm", "kvm", -1)
        ada, bob = (int(self.call("one.user.allocate", it, "pw", "core")) for it in ("ada", "bob"))
        for owner in (ada, bob, bob):
            number = int(self.call("one.vm.allocate", "CPU=0.1\nMEMORY=64"))
            self.call("one.vm.chown", number, owner, -1)
        self.machines = list(oned.world.live_vms())
        until("they run", lambda: oned.tick() or all(one["lcm"] == 3 for one in self.machines))
        for one in self.machines:
            one["created"] = self.now - 100
            one["history"][0] |= {"STIME": self.now - 100, "RSTIME": self.now - 100}
            monitor(one, self.now - 10, B2CT_CPU="1 a 90.0 9.0", NETRX=0, NETTX=0)

    def count(self):
        usage.UsageCollector(self.store.db, self.client, self.now).run()
        return self.store("SELECT vm, sum(stop - start), sum(cpu_s) FROM span GROUP BY vm")


@pytest.fixture
def cloud(store, tmp_path, monkeypatch):
    (tmp_path / "auth").write_text("oneadmin:correct-horse")
    monkeypatch.setattr("b2ct.node.client._MAX_REPLY_BYTES", LIMIT)
    with Oned(tmp_path / "auth") as oned:
        yield Cloud(oned, store)


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_large_machines_are_read_one_by_one(cloud, capsys, attribute):
    for one in cloud.machines[1:]:
        at.put(one["template"], attribute, "x" * (LIMIT // 2))
    assert cloud.count() == [(0, 100, 9), (1, 100, 9), (2, 100, 9)]
    assert "user 3 (bob)" in capsys.readouterr().err


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_too_large_a_machine_is_named_and_caught_up_later(cloud, capsys, attribute):
    at.put(cloud.machines[2]["template"], attribute, "x" * LIMIT)
    assert cloud.count() == [(0, 100, 9), (1, 100, 9)]
    assert "machine 2 is left out" in capsys.readouterr().err
    status = usage.status(cloud.store.db, cloud.client, cloud.now)
    assert status["counted_s"] == 0
    assert any("machine 2 is left out" in one for one in status["left_out"])
    at.put(cloud.machines[2]["template"], attribute, "")
    cloud.now += 10
    assert cloud.count()[2] == (2, 110, 9)
    assert usage.status(cloud.store.db, cloud.client, cloud.now)["left_out"] == []


def test_a_machine_that_is_left_out_has_not_ended(cloud):
    cloud.count()
    at.put(cloud.machines[2]["template"], "LABELS", "x" * LIMIT)
    cloud.count()
    assert cloud.store("SELECT vm FROM machine WHERE gone") == []


def test_a_machine_that_vanishes_stops_no_other(cloud):
    for one in cloud.machines[1:]:
        at.put(one["template"], "ANY", "x" * (LIMIT // 2))
    cloud.oned.faults.append(Fault("one.vm.info", "refuse", code=0x400))
    assert len(cloud.count()) == 2


def test_too_many_samples_cost_only_their_owner_s_cpu_time(cloud, capsys):
    monitor(cloud.machines[2], cloud.now - 5, GUEST_IP="x" * LIMIT)
    assert cloud.count() == [(0, 100, 9), (1, 100, 0), (2, 100, 0)]
    assert "user 3 (bob)" in capsys.readouterr().err


@pytest.mark.parametrize("attribute", ["ANY", "LABELS"], ids=["in history", "in each pool"])
def test_too_large_a_machine_does_not_prevent_purging(
    cloud, install_fake_program, capsys, attribute
):
    install_fake_program("onedb", "")
    at.put(cloud.machines[2]["template"], attribute, "x" * LIMIT)
    cloud.call("one.vm.action", "terminate-hard", 2)
    until("it has ended", lambda: cloud.oned.tick() or cloud.machines[2]["state"] == 6)
    usage.purge(cloud.store.db, cloud.client, cloud.now + 2 * DAY, 1)
    output = capsys.readouterr()
    assert "purged the VMs" in output.out
    assert "machine 2 is left out" in output.err


FIELDS = ("VCPU", "MEMORY", "NETRX", "NETTX", "process", "age", "cpu")


@settings(ON_ONE_SITE, max_examples=25)
@given(values=st.fixed_dictionaries(dict.fromkeys(FIELDS, ODD_TEXTS)))
@example(values=dict.fromkeys(FIELDS, "9" * 400 + ".0"))
@example(values=dict.fromkeys(FIELDS, "9" * 18) | {"age": "9" * 9 + ".0", "cpu": "9" * 30 + ".0"})
@example(values=dict.fromkeys(FIELDS, str((1 << 63) - 1)) | {"age": "1.0", "cpu": "1.0"})
def test_odd_values_end_no_count(cloud, values):
    cloud.now += 1
    odd = cloud.machines[2]
    for key in ("VCPU", "MEMORY"):
        at.put(odd["machine"], key, values[key])
    odd["samples"].clear()
    probe = "1 {process} {age} {cpu}".format(**values)
    monitor(odd, cloud.now, B2CT_CPU=probe, NETRX=values["NETRX"], NETTX=values["NETTX"])
    honest, _, counted = cloud.count()
    assert honest == (0, cloud.now - odd["created"], 9)
    assert 0 <= counted[2] < 1 << 63
    everybody = SETTINGS | {"organisations": {"oneadmin": "all"}}
    assert all(text.isascii() for text, _ in apel.due_messages(cloud.store.db, everybody))
