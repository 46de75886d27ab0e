"""Nothing that an owner writes into a VM or an account affects other users' idle handling."""

import contextlib
import io
import re
import shutil
from pathlib import Path
from xml.sax.saxutils import escape

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from b2ct.opennebula.idle import IdleReport
from b2ct.shared.node.mail import Mailer
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned.lifecycle import VmBehaviour
from tests.support.node.odd_values import ODD_TEXTS, ON_ONE_SITE, is_harmless

pytestmark = pytest.mark.integration

RUNNING = ["RUNNING"]
POWEROFF = ["POWEROFF"]
UNDEPLOYED = ["UNDEPLOYED"]
WAKE_ALL_DAY = {"window": [0, 1440], "after_days": 2, "minutes": 90, "at_once": 1}


def read_idle_note(site, vm_id=0):
    """Return the VM's ``B2CT_IDLE`` attribute, where the idle program records its state."""
    return attrs.get(site.oned.world.get("vm", vm_id)["template"], "B2CT_IDLE")


def write_idle_note(site, text, vm_id=0):
    """Overwrite the VM's ``B2CT_IDLE`` attribute, as its owner can."""
    site.call("one.vm.update", vm_id, f'B2CT_IDLE="{text}"', 1)


def delete_local_notes(site):
    """Delete the front-end's local copies of the VMs' ``B2CT_IDLE`` notes."""
    shutil.rmtree(Path(site.settings["store"]).with_name("idle"), ignore_errors=True)


def strip_note_signature(site):
    """Rewrite the note of VM 0 as a b2ct release without signatures would have left it."""
    write_idle_note(site, " ".join(read_idle_note(site).split()[:8]))
    delete_local_notes(site)


@pytest.mark.parametrize("signature", ["", " 1", " 1 " + "0" * 32])
def test_forged_woken_note_does_not_occupy_a_wake_slot(site, signature):
    """Only one stopped VM may be woken at a time, and VM 0's owner forges that state.

    The note (``B2CT_IDLE``) has no valid signature, so VM 1 is still woken after two days off.
    """
    site.settings |= {"wake": WAKE_ALL_DAY, "action": "report"}
    site.add_vm(action="poweroff")
    site.vm_action("resume")
    site.add_vm(action="poweroff")
    site.wait(48.5)
    write_idle_note(site, f"1 0 woken {site.now - 60} -1 0 8 0{signature}")
    assert site.run() == RUNNING + RUNNING


def test_forged_undeploying_note_triggers_no_mail(site):
    """The owner's unsigned ``B2CT_IDLE`` note claims that b2ct has undeployed the VM."""
    site.add_vm(action="undeploy")
    write_idle_note(site, f"1 0 undeploying {site.now} -1 0 -1 -1")
    site.run()
    assert not site.smtp.mails


def test_replayed_note_does_not_repeat_the_undeploy_mail(site):
    """The owner keeps restoring the signed ``B2CT_IDLE`` note from the undeploy.

    ``site.run`` takes hours. The two mails are the warning after one idle day, and the notice of
    the undeploy a day later.
    """
    site.add_vm()
    site.run(25.1)
    assert site.run(25) == UNDEPLOYED
    earlier_note = read_idle_note(site)
    for _ in range(3):
        site.run()
        write_idle_note(site, earlier_note)
    assert len(site.smtp.mails) == 2


@pytest.mark.parametrize("owner_action", ["removes the note", "exempts it now and then"])
def test_owner_cannot_trigger_more_than_one_warning_per_vm_and_day(site, owner_action):
    """The first warning comes after 25.1 idle hours. The owner then resets the VM's state."""
    site.add_vm()
    site.run(25.1)
    for value in ("YES", "NO") * 3:
        if owner_action == "removes the note":
            write_idle_note(site, "")
        else:
            site.call("one.vm.update", 0, f'B2CT_EXEMPT="{value}"', 1)
        site.run()
    assert len(site.smtp.mails) == 1


def test_replayed_woken_note_does_not_occupy_a_wake_slot_again(site):
    """Only one stopped VM may be woken at a time. VM 0 is first, after 49 hours off.

    Its owner restarts it, which ends the wake-up, then restores the old signed ``B2CT_IDLE`` note
    and locks the VM. VM 1 must still be woken.
    """
    site.settings["wake"] = WAKE_ALL_DAY
    for _ in range(2):
        site.add_vm(action="poweroff")
    assert site.run(49) == RUNNING + POWEROFF
    earlier_note = read_idle_note(site)
    site.vm_action("poweroff")
    site.vm_action("resume")
    site.settings["wake"] = {}
    site.run()
    site.settings["wake"] = WAKE_ALL_DAY
    write_idle_note(site, earlier_note)
    site.call("one.vm.lock", 0, 1)
    assert site.run() == RUNNING + RUNNING


def test_woken_vm_that_is_locked_eventually_loses_its_wake_slot(site):
    """Only one stopped VM may be woken at a time. VM 0 is first, after 49 hours off.

    Its lock keeps b2ct from stopping it again. VM 1 still waits two hours later, but is woken after
    a day.
    """
    site.settings["wake"] = WAKE_ALL_DAY
    for _ in range(2):
        site.add_vm(action="poweroff")
    site.run(49)
    site.call("one.vm.lock", 0, 1)
    assert site.run(2) == RUNNING + POWEROFF
    assert site.run(22) == RUNNING + RUNNING


def test_signed_note_allows_undeploy_on_front_end_without_local_copy(site):
    """The signed ``B2CT_IDLE`` attribute alone proves that the owner was warned.

    ``site.run`` takes hours: the warning comes after one idle day, and the undeploy a day later.
    """
    site.add_vm()
    site.run(25.1)
    delete_local_notes(site)
    assert site.run(25) == UNDEPLOYED


def test_unsigned_warning_note_causes_a_new_warning_and_grace_period(site):
    """An earlier release's unsigned ``B2CT_IDLE`` note does not prove a sent warning.

    ``site.run`` takes hours. The idle period and the grace period are 24 hours each.
    """
    site.add_vm()
    site.run(25.1)
    strip_note_signature(site)
    assert site.run(25) == site.run(23) == RUNNING
    assert len(site.smtp.mails) == 2
    assert site.run(2) == UNDEPLOYED


@pytest.mark.parametrize(("action", "state"), [("poweroff", POWEROFF), ("undeploy", UNDEPLOYED)])
def test_woken_vm_with_unsigned_note_returns_to_its_previous_state(site, action, state):
    """b2ct is upgraded from a release with unsigned notes while it has a VM woken.

    ``site.run`` takes hours. The VM is woken after two days off, and must stop again after 90
    minutes.
    """
    site.settings["wake"] = WAKE_ALL_DAY
    site.add_vm(action=action)
    site.run(49)
    strip_note_signature(site)
    assert site.run(1) == RUNNING
    assert site.run(1) == site.run() == site.run(24) == state
    assert not site.smtp.mails


def test_absurd_disk_size_of_one_vm_does_not_block_undeploying_another(site):
    """VM 0 hangs in its owner's undeploy, and claims a disk that no front-end could hold.

    The idle VM 1 is warned after a day, and must be undeployed a day later.
    """
    site.oned.fate = lambda vm: VmBehaviour(shutdown=None) if vm["id"] == 0 else VmBehaviour()
    site.add_vm(action="undeploy")
    site.add_vm()
    attrs.get(site.oned.world.get("vm", 0)["machine"], "DISK")["SIZE"] = "9" * 15
    site.run(25.1)
    assert site.run(25) == ["SHUTDOWN_UNDEPLOY", *UNDEPLOYED]


@pytest.mark.parametrize("kind", ["vm", "user"])
def test_oversized_vm_or_user_is_reported_and_skipped(site, monkeypatch, capsys, kind):
    """VM 0, or its owner, exceeds the limit for oned's replies.

    VM 1 belongs to another user. It is warned after one idle day, and undeployed a day later.
    """
    site.add_vm()
    site.call("one.vm.chown", site.add_vm(), site.user("theo"), -1)
    monkeypatch.setattr("b2ct.shared.node.client._MAX_REPLY_BYTES", 50000)
    site.call(f"one.{kind}.update", 0 if kind == "vm" else site.phys, f"A={'x' * 50000}", 1)
    site.run(25.1)
    assert site.run(25) == RUNNING + UNDEPLOYED
    vm_mention = "machine 0 " if kind == "vm" else "VM 0 "
    assert vm_mention in capsys.readouterr().err
    assert vm_mention in IdleReport(site.report()).problems[0]


def test_vanished_woken_vm_does_not_block_powering_off_the_others(site):
    """Both VMs are woken after 49 hours off, and are due to stop two hours later.

    oned then answers the query for VM 0 with 0x400, "does not exist".
    """
    site.settings["wake"] = WAKE_ALL_DAY | {"at_once": 2}
    for _ in range(2):
        site.add_vm(action="poweroff")
    site.run(49)
    site.oned.faults += [Fault("one.vm.info", "refuse", code=0x400)]
    assert site.report()["running"] == 2
    site.oned.faults += [Fault("one.vm.info", "refuse", code=0x400)]
    assert site.run(2) == RUNNING + POWEROFF


def test_warning_mail_is_not_repeated_when_oned_refuses_the_note(site):
    """One mail covers both idle VMs, but oned refuses to record that in the first VM."""
    for _ in range(2):
        site.add_vm()
    site.oned.faults += [Fault("one.vm.update", "refuse")]
    site.run(25.1, code=1)
    site.run()
    assert len(site.smtp.mails) == 1


OWNER_SET_FIELDS = (
    "NAME",
    "EMAIL",
    "SIZE",
    "CPU",
    "MEMORY",
    "B2CT_IDLE",
    "B2CT_EXEMPT",
    "SERVICE_ID",
)


@pytest.mark.slow
@settings(ON_ONE_SITE, max_examples=15)
@given(
    values=st.fixed_dictionaries(dict.fromkeys(OWNER_SET_FIELDS, ODD_TEXTS)), exempt=st.booleans()
)
@example(values=dict.fromkeys(OWNER_SET_FIELDS, "10G"), exempt=False)
@example(values=dict.fromkeys(OWNER_SET_FIELDS, "a<&"), exempt=False)
def test_arbitrary_attribute_values_neither_crash_nor_corrupt_output(
    site, monkeypatch, values, exempt
):
    """Write odd texts into every field that an owner controls, and run the idle program.

    All examples share one site, so only the first creates the VMs. Without ``exempt``, the VMs have
    no exemption and a valid mail address, so that the program acts on them.
    """
    if not site.states:
        monkeypatch.setattr(
            "tests.support.doubles.oned.people.quotas_xml", lambda *_: ""
        )  # the mock would add up the invalid sizes
        site.settings["wake"] = WAKE_ALL_DAY | {"at_once": 3}
        for action in ("", "undeploy", "poweroff"):
            site.add_vm(action=action)
        site.wait(24)
    for vm in site.oned.world.live_vms():
        # oned refuses markup in a name, and a VM whose CPU or MEMORY would make its XML invalid.
        vm["name"] = re.sub("[&<>]", "", values["NAME"])[:128]
        attrs.get(vm["machine"], "DISK")["SIZE"] = values["SIZE"]
        for key in ("CPU", "MEMORY"):
            attrs.put(vm["machine"], key, escape(values[key]))
        for key in OWNER_SET_FIELDS[-3:]:
            attrs.put(vm["template"], key, values[key] if exempt or key == "B2CT_IDLE" else "")
    email = values["EMAIL"] if exempt else "phys@example.org"
    attrs.put(site.oned.world.get("user", site.phys)["template"], "EMAIL", email)
    with contextlib.redirect_stdout(io.StringIO()) as output:
        site.run(25)
    assert is_harmless(output.getvalue() + IdleReport(site.report()).as_text())
    assert {mail["To"] for mail in site.smtp.mails} <= {"phys@example.org"}


@pytest.mark.parametrize(
    "address", ["a@example.org, b@example.org", "A <a@example.org>", "a" * 250 + "@example.org"]
)
def test_mailer_refuses_anything_but_one_plain_recipient_address(site, address):
    with pytest.raises(OSError, match="not one plain address"):
        Mailer(site.settings["mail"], "").send(address, "subject", "text")
    assert not site.smtp.commands
