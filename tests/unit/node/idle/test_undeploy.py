"""Idle machines are undeployed, but never unmeasured, unannounced or without room."""

import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
import trustme

from b2ct.node.mail import TLS_PORT
from b2ct.opennebula.idle import IdleReport
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.lifecycle import VmBehaviour
from tests.support.node.idle import GIB, PROTECTING_CALLS

pytestmark = pytest.mark.integration

ON = ["RUNNING"]
AWAY = ["UNDEPLOYED"]


@pytest.fixture
def told(site):
    site.add_vm()
    assert site.run(25.1) == ON
    assert len(site.smtp.mails) == 1
    return site


def test_the_idle_one_goes_and_comes_back_and_the_busy_one_stays(site):
    site.add_vm('NAME="Müller"')
    site.add_vm()
    site.run(23.5, busy=[1])
    assert not site.smtp.mails
    site.run(1, busy=[1])
    assert site.run(23.9, busy=[1]) == ON + ON
    (mail,) = site.smtp.mails
    assert mail["To"] == "phys@example.org"
    assert "VM 0 (Müller): idle for 1.0 days" in mail.get_content()
    assert "undeployed after 2027-01-12 00:30" in mail.get_content()
    assert site.run(0.2, busy=[1]) == AWAY + ON
    site.run(busy=[1])
    assert "were undeployed" in site.smtp.mails[1]["Subject"]
    site.vm_action("resume")
    assert site.run(busy=[1]) == site.run(23, busy=[1]) == ON + ON
    assert len(site.smtp.mails) == 2


def test_by_default_it_only_reports(site, idle_defaults):
    site.settings["action"] = idle_defaults["action"]
    site.add_vm()
    site.add_vm(action="poweroff")
    site.oned.calls.clear()
    site.run(1000)
    text = IdleReport(site.report()).as_text()
    assert "0   one-0  phys   idle    idle for 41.7 days" in text
    assert "Idle: 1 of 1 running VM." in text
    assert all(".info" in method for method, *_ in site.oned.calls)
    assert not site.smtp.commands


@pytest.mark.parametrize("use", [{"cpu": 0.2}, {"network": 20000}, {"measured": 0}], ids=str)
def test_one_busy_or_missing_hour_begins_everything_anew(told, use):
    told.wait(1, **use)
    assert told.run(50) == told.run(23) == ON
    assert len(told.smtp.mails) == 2


@pytest.mark.parametrize(("hours", "measured"), [(500, 0), (500, 0.5), (29, 0.8)])
def test_missing_measurements_do_not_count(site, hours, measured):
    site.add_vm()
    site.wait(hours, measured=measured)
    assert site.report()["machines"] == []
    assert site.report()["unmeasured"] == ([] if measured else [0])


def test_a_damaged_store_stops_nothing(told):
    told.wait(30)
    told.store.execute("DROP TABLE activity")
    assert told.run(0, code=1) == ON
    assert "cannot be read" in told.report()["problems"][0]


def test_no_mail_while_work_has_just_begun(site):
    site.add_vm()
    site.wait(25)
    site.run(0.03, cpu=1)
    assert not site.smtp.mails


def test_work_that_has_just_begun_defers_it(told):
    told.wait(30 - told.now % 3600 / 3600)
    assert told.run(0.03, cpu=1) == ON
    assert told.run(0.9) == AWAY


@pytest.mark.parametrize("hold", PROTECTING_CALLS)
def test_what_is_held_keeps_running(told, hold):
    told.call(*PROTECTING_CALLS[hold])
    assert told.run(30) == told.run(30) == ON


def test_an_exemption_counts_until_the_last_moment(told, monkeypatch):
    act = told.program.apply_verdicts
    monkeypatch.setattr(
        told.program,
        "apply_verdicts",
        lambda it: told.call(*PROTECTING_CALLS["exempt"]) and act(it),
    )
    assert told.run(30) == ON


def test_after_an_exemption_the_owner_is_told_again(told):
    told.call("one.vm.update", 0, 'B2CT_EXEMPT="2027-01-12"', 1)
    assert told.run(46) == told.run(1) == told.run(23.5) == ON
    assert told.run(1) == AWAY


def test_a_new_owner_is_told_too(told):
    told.call("one.vm.chown", 0, told.user("theo"), -1)
    assert told.run(30) == ON
    assert told.smtp.mails[1]["To"] == "theo@example.org"


def test_only_the_date_in_a_mail_counts(site):
    site.add_vm()
    site.settings["action"] = "tell"
    assert site.run(25.1) == site.run(100) == ON
    site.settings |= {"action": "undeploy", "grace_days": 7}
    assert site.run() == ON
    site.settings["grace_days"] = 1
    assert site.run(100) == ON
    assert len(site.smtp.mails) == 2


@pytest.mark.parametrize("verb", ["MAIL", "RCPT", "DATA"])
def test_the_grace_period_begins_when_the_mail_is_accepted(site, verb):
    site.add_vm()
    site.smtp.answers[verb] = "550 no"
    assert site.run(25.1, code=1) == site.run(50, code=1) == ON
    site.smtp.answers.clear()
    assert site.run() == site.run(23) == ON
    assert site.run(2) == AWAY


@pytest.mark.parametrize("address", ["", "a@example.org\nBcc: b@example.org", "a@."])
def test_an_owner_without_an_address_keeps_the_machine(site, address):
    site.add_vm()
    site.call("one.user.update", site.phys, f'EMAIL="{address}"', 1)
    assert site.run(25.1) == site.run(50) == ON
    assert "no valid EMAIL" in IdleReport(site.report()).problems[0]
    site.settings["mail"]["domain"] = "lab.example.org"
    site.run()
    assert [one["To"] for one in site.smtp.mails] == ([] if address else ["phys@lab.example.org"])


def test_the_password_goes_only_to_a_trusted_server(site, tmp_path, monkeypatch):
    site.settings["mail"] |= {"tls": True, "user": "b2ct"}
    site.smtp.answers["EHLO"] = "250-test\r\n250 AUTH PLAIN"
    assert site.main("--check-mail") == 1
    site.smtp.answers["EHLO"] = "250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN"
    authority = trustme.CA()
    site.smtp.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(site.smtp.tls)
    assert site.main("--check-mail") == 1
    assert "AUTH" not in str(site.smtp.commands)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    assert site.main("--check-mail") == 0
    assert "AUTH" in str(site.smtp.commands)


@pytest.mark.parametrize("tls", [True, False])
def test_on_port_465_tls_begins_at_once(site, tmp_path, monkeypatch, tls):
    assert TLS_PORT == 465
    monkeypatch.setattr("b2ct.node.mail.TLS_PORT", site.smtp.server_address[1])
    site.settings["mail"] |= {"tls": tls, "user": "b2ct"}
    site.smtp.answers["EHLO"] = "250-test\r\n250 AUTH PLAIN"
    site.smtp.tls_at_once = True
    authority = trustme.CA()
    site.smtp.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(site.smtp.tls)
    assert site.main("--check-mail") == 1 and not site.smtp.commands
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    site.add_vm()
    site.run(25.1)
    assert len(site.smtp.mails) == 1 and "AUTH" in str(site.smtp.commands)


def test_the_front_end_keeps_its_room_while_disks_are_on_their_way(site):
    site.oned.fate = lambda _: VmBehaviour(shutdown=None)
    for _ in range(4):
        site.add_vm()
    site.disk.free = 35 * GIB
    site.run(25.1)
    assert len(site.smtp.mails) == 1
    assert site.run(25) == site.run() == ["SHUTDOWN_UNDEPLOY", *ON * 3]
    assert "lacks 5.0 GiB" in IdleReport(site.report()).problems[0]
    site.call("one.datastore.update", 0, 'TM_MAD="shared"', 1)
    for vm in site.oned.world.live_vms():
        vm["history"][-1]["TM_MAD"] = "shared"
    assert site.run() == ["SHUTDOWN_UNDEPLOY"] * 3 + ON


def test_a_file_disk_beside_ceph_needs_space_on_the_front_end(site):
    vm = site.oned.world.get("vm", site.add_vm())
    dict(vm["machine"])["DISK"].update(
        TYPE="FILE", TM_MAD="local", CLONE="YES", CLONE_TARGET="SYSTEM"
    )
    vm["history"][-1]["TM_MAD"] = "ceph"
    site.call("one.datastore.update", 0, 'TM_MAD="ceph"', 1)
    site.disk.free = 25 * GIB
    site.run(25.1)
    assert site.run(25) == ON


def test_a_failed_copy_is_reported(told):
    told.oned.world.get("vm", 0)["fate"]["fails"] = "undeploy"
    told.run(25)
    assert "onevm show 0" in IdleReport(told.report()).problems[0]


@pytest.mark.parametrize("method", ["one.vm.update", "one.vm.action"])
@pytest.mark.parametrize("kind", ["drop-before", "drop-after", "refuse"])
def test_later_runs_finish_an_interrupted_one(told, method, kind):
    told.oned.faults.append(Fault(method, kind))
    told.run(25, code=1)
    for hours in (0.1, 25, 25, 0.1):
        told.run(hours)
    assert told.states == AWAY
    assert sum("were undeployed" in one["Subject"] for one in told.smtp.mails) == 1


def test_two_runs_at_once_send_one_mail(site):
    site.add_vm()
    site.wait(25)
    site.report()
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(site.program.run, [["--act"]] * 2, [site.now] * 2)) == [0, 0]
    assert len(site.smtp.mails) == 1


def test_a_copied_or_garbled_note_is_no_warning(site):
    site.add_vm(f'B2CT_IDLE="1 7 told {site.now + 9} 2 1 -1 -1"')
    site.add_vm('B2CT_IDLE="1 1 told yesterday"')
    assert site.run(50.1) == ON + ON
