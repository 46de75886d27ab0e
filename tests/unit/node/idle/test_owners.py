"""Whatever an owner writes into a machine or an account, it concerns nobody else."""

import contextlib
import io
import shutil
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.node.mail import Mailer
from b2ct.opennebula.idle import IdleReport
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned.lifecycle import VmBehaviour
from tests.support.node.odd_values import ODD_TEXTS, ON_ONE_SITE, is_harmless

pytestmark = pytest.mark.integration

ON = ["RUNNING"]
OFF = ["POWEROFF"]
AWAY = ["UNDEPLOYED"]
ALWAYS = {"window": [0, 1440], "after_days": 2, "minutes": 90, "at_once": 1}


def note(site, number=0):
    return at.get(site.oned.world.get("vm", number)["template"], "B2CT_IDLE")


def write(site, text, number=0):
    site.call("one.vm.update", number, f'B2CT_IDLE="{text}"', 1)


def lose_the_copies(site):
    shutil.rmtree(Path(site.settings["store"]).with_name("idle"), ignore_errors=True)


def as_unsigned(site):
    """Leave machine 0 as a release without signatures would have."""
    write(site, " ".join(note(site).split()[:8]))
    lose_the_copies(site)


@pytest.mark.parametrize("signature", ["", " 1", " 1 " + "0" * 32])
def test_a_false_note_takes_no_turn(site, signature):
    site.settings |= {"wake": ALWAYS, "action": "report"}
    site.add_vm(action="poweroff")
    site.vm_action("resume")
    site.add_vm(action="poweroff")
    site.wait(48.5)
    write(site, f"1 0 woken {site.now - 60} -1 0 8 0{signature}")
    assert site.run() == ON + ON


def test_a_false_note_sends_no_mail(site):
    site.add_vm(action="undeploy")
    write(site, f"1 0 undeploying {site.now} -1 0 -1 -1")
    site.run()
    assert not site.smtp.mails


def test_an_earlier_note_sends_no_second_mail(site):
    site.add_vm()
    site.run(25.1)
    assert site.run(25) == AWAY
    earlier = note(site)
    for _ in range(3):
        site.run()
        write(site, earlier)
    assert len(site.smtp.mails) == 2


@pytest.mark.parametrize("how", ["removes the note", "exempts it now and then"])
def test_a_machine_causes_one_warning_a_day(site, how):
    site.add_vm()
    site.run(25.1)
    for value in ("YES", "NO") * 3:
        if how == "removes the note":
            write(site, "")
        else:
            site.call("one.vm.update", 0, f'B2CT_EXEMPT="{value}"', 1)
        site.run()
    assert len(site.smtp.mails) == 1


def test_an_earlier_note_takes_no_second_turn(site):
    site.settings["wake"] = ALWAYS
    for _ in range(2):
        site.add_vm(action="poweroff")
    assert site.run(49) == ON + OFF
    earlier = note(site)
    site.vm_action("poweroff")
    site.vm_action("resume")
    site.settings["wake"] = {}
    site.run()
    site.settings["wake"] = ALWAYS
    write(site, earlier)
    site.call("one.vm.lock", 0, 1)
    assert site.run() == ON + ON


def test_a_machine_that_cannot_be_put_back_loses_its_turn(site):
    site.settings["wake"] = ALWAYS
    for _ in range(2):
        site.add_vm(action="poweroff")
    site.run(49)
    site.call("one.vm.lock", 0, 1)
    assert site.run(2) == ON + OFF
    assert site.run(22) == ON + ON


def test_the_signed_note_is_enough_on_another_front_end(site):
    site.add_vm()
    site.run(25.1)
    lose_the_copies(site)
    assert site.run(25) == AWAY


def test_after_an_unsigned_warning_the_owner_is_told_again(site):
    site.add_vm()
    site.run(25.1)
    as_unsigned(site)
    assert site.run(25) == site.run(23) == ON
    assert len(site.smtp.mails) == 2
    assert site.run(2) == AWAY


@pytest.mark.parametrize(("action", "state"), [("poweroff", OFF), ("undeploy", AWAY)])
def test_a_machine_that_was_woken_without_a_signature_is_put_back(site, action, state):
    site.settings["wake"] = ALWAYS
    site.add_vm(action=action)
    site.run(49)
    as_unsigned(site)
    assert site.run(1) == ON
    assert site.run(1) == site.run() == site.run(24) == state
    assert not site.smtp.mails


def test_an_impossible_size_takes_no_room_from_others(site):
    site.oned.fate = lambda one: VmBehaviour(shutdown=None) if one["id"] == 0 else VmBehaviour()
    site.add_vm(action="undeploy")
    site.add_vm()
    at.get(site.oned.world.get("vm", 0)["machine"], "DISK")["SIZE"] = "9" * 15
    site.run(25.1)
    assert site.run(25) == ["SHUTDOWN_UNDEPLOY", *AWAY]


@pytest.mark.parametrize("kind", ["vm", "user"])
def test_too_large_an_object_is_named_and_left_out(site, monkeypatch, capsys, kind):
    site.add_vm()
    site.call("one.vm.chown", site.add_vm(), site.user("theo"), -1)
    monkeypatch.setattr("b2ct.node.client._MAX_REPLY_BYTES", 50000)
    site.call(f"one.{kind}.update", 0 if kind == "vm" else site.phys, f"A={'x' * 50000}", 1)
    site.run(25.1)
    assert site.run(25) == ON + AWAY
    named = "machine 0 " if kind == "vm" else "VM 0 "
    assert named in capsys.readouterr().err
    assert named in IdleReport(site.report()).problems[0]


def test_a_woken_machine_that_vanishes_stops_no_other(site):
    site.settings["wake"] = ALWAYS | {"at_once": 2}
    for _ in range(2):
        site.add_vm(action="poweroff")
    site.run(49)
    site.oned.faults += [Fault("one.vm.info", "refuse", code=0x400)]
    assert site.report()["running"] == 2
    site.oned.faults += [Fault("one.vm.info", "refuse", code=0x400)]
    assert site.run(2) == ON + OFF


def test_a_note_that_oned_refuses_repeats_no_mail(site):
    for _ in range(2):
        site.add_vm()
    site.oned.faults += [Fault("one.vm.update", "refuse")]
    site.run(25.1, code=1)
    site.run()
    assert len(site.smtp.mails) == 1


FIELDS = ("NAME", "EMAIL", "SIZE", "CPU", "MEMORY", "B2CT_IDLE", "B2CT_EXEMPT", "SERVICE_ID")


@pytest.mark.slow
@settings(ON_ONE_SITE, max_examples=15)
@given(values=st.fixed_dictionaries(dict.fromkeys(FIELDS, ODD_TEXTS)), exempt=st.booleans())
@example(values=dict.fromkeys(FIELDS, "10G"), exempt=False)
def test_odd_values_end_no_run(site, monkeypatch, values, exempt):
    if not site.states:
        monkeypatch.setattr(
            "tests.support.doubles.oned.people.quotas_xml", lambda *_: ""
        )  # it adds up sizes
        site.settings["wake"] = ALWAYS | {"at_once": 3}
        for action in ("", "undeploy", "poweroff"):
            site.add_vm(action=action)
        site.wait(24)
    for one in site.oned.world.live_vms():
        one["name"] = values["NAME"][:128]
        at.get(one["machine"], "DISK")["SIZE"] = values["SIZE"]
        for key in ("CPU", "MEMORY"):
            at.put(one["machine"], key, values[key])
        for key in FIELDS[-3:]:
            at.put(one["template"], key, values[key] if exempt or key == "B2CT_IDLE" else "")
    email = values["EMAIL"] if exempt else "phys@example.org"
    at.put(site.oned.world.get("user", site.phys)["template"], "EMAIL", email)
    with contextlib.redirect_stdout(io.StringIO()) as output:
        site.run(25)
    assert is_harmless(output.getvalue() + IdleReport(site.report()).as_text())
    assert {one["To"] for one in site.smtp.mails} <= {"phys@example.org"}


@pytest.mark.parametrize(
    "address", ["a@example.org, b@example.org", "A <a@example.org>", "a" * 250 + "@example.org"]
)
def test_a_mail_has_one_plain_recipient(site, address):
    with pytest.raises(OSError, match="not one plain address"):
        Mailer(site.settings["mail"], "").send(address, "subject", "text")
    assert not site.smtp.commands
