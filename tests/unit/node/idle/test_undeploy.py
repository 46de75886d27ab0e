"""Idle VMs are undeployed, but only with measurements, a prior warning and enough disk space."""

import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
import trustme

from b2ct.opennebula.idle import IdleReport
from b2ct.shared.node.mail import TLS_PORT
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.lifecycle import VmBehaviour
from tests.support.node.idle import GIB, PROTECTING_CALLS

pytestmark = pytest.mark.integration

RUNNING = ["RUNNING"]
UNDEPLOYED = ["UNDEPLOYED"]


@pytest.fixture
def warned_site(site):
    """Return the site with one idle VM, whose owner has just been warned by mail."""
    site.add_vm()
    assert site.run(25.1) == RUNNING
    assert len(site.smtp.mails) == 1
    return site


def test_idle_vm_is_undeployed_after_a_warning_and_busy_vm_keeps_running(site):
    """VM 0 is idle and VM 1 is busy. After a resume, the idle period of VM 0 starts again.

    ``site.run`` advances by hours and returns the VMs' states. The warning comes after 24 idle
    hours, and the undeploy 24 hours later.
    """
    site.add_vm('NAME="Müller"')
    site.add_vm()
    site.run(23.5, busy=[1])
    assert not site.smtp.mails
    site.run(1, busy=[1])
    assert site.run(23.9, busy=[1]) == RUNNING + RUNNING
    (mail,) = site.smtp.mails
    assert mail["To"] == "phys@example.org"
    assert "VM 0 (Müller): idle for 1.0 days" in mail.get_content()
    assert "undeployed after 2027-01-12 00:30" in mail.get_content()
    assert site.run(0.2, busy=[1]) == UNDEPLOYED + RUNNING
    site.run(busy=[1])
    assert "were undeployed" in site.smtp.mails[1]["Subject"]
    site.vm_action("resume")
    assert site.run(busy=[1]) == site.run(23, busy=[1]) == RUNNING + RUNNING
    assert len(site.smtp.mails) == 2


def test_default_action_reports_idle_vms_without_changes_or_mail(site, idle_defaults):
    """After 1000 idle hours (41.7 days), the program has still only read from oned."""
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


@pytest.mark.parametrize("activity", [{"cpu": 0.2}, {"network": 20000}, {"measured": 0}], ids=str)
def test_one_busy_or_unmeasured_hour_restarts_idle_and_grace_periods(warned_site, activity):
    """The run after 50 hours sends a second warning, whose grace period is 24 hours."""
    warned_site.wait(1, **activity)
    assert warned_site.run(50) == warned_site.run(23) == RUNNING
    assert len(warned_site.smtp.mails) == 2


@pytest.mark.parametrize(("hours", "measured_share"), [(500, 0), (500, 0.5), (29, 0.8)])
def test_unmeasured_time_does_not_count_as_idle(site, hours, measured_share):
    """No case is reported as idle: 29 hours measured at 80 % are just under the idle day.

    Only a VM without any measurement is listed as unmeasured.
    """
    site.add_vm()
    site.wait(hours, measured=measured_share)
    assert site.report()["machines"] == []
    assert site.report()["unmeasured"] == ([] if measured_share else [0])


def test_damaged_usage_database_is_reported_and_no_vm_is_undeployed(warned_site):
    warned_site.wait(30)
    warned_site.store.execute("DROP TABLE activity")
    assert warned_site.run(0, code=1) == RUNNING
    assert "cannot be read" in warned_site.report()["problems"][0]


def test_vm_that_just_became_busy_gets_no_warning(site):
    """After 25 idle hours, the VM uses a whole CPU for the two minutes before the run."""
    site.add_vm()
    site.wait(25)
    site.run(0.03, cpu=1)
    assert not site.smtp.mails


def test_recent_burst_of_cpu_use_postpones_the_undeploy(warned_site):
    """The grace period is over, but the VM is busy for the first two minutes of an hour.

    54 minutes later, that hour's average is low enough to count as idle.
    """
    warned_site.wait(30 - warned_site.now % 3600 / 3600)
    assert warned_site.run(0.03, cpu=1) == RUNNING
    assert warned_site.run(0.9) == UNDEPLOYED


@pytest.mark.parametrize("hold", PROTECTING_CALLS)
def test_exempt_locked_or_otherwise_protected_vm_keeps_running(warned_site, hold):
    """``hold`` names an oned call that protects the VM. Each run is 30 hours later."""
    warned_site.call(*PROTECTING_CALLS[hold])
    assert warned_site.run(30) == warned_site.run(30) == RUNNING


def test_exemption_set_just_before_the_undeploy_is_honoured(warned_site, monkeypatch):
    """The owner exempts the VM after the program has decided, but before it acts."""
    real_act = warned_site.program.apply_verdicts
    monkeypatch.setattr(
        warned_site.program,
        "apply_verdicts",
        lambda policy: warned_site.call(*PROTECTING_CALLS["exempt"]) and real_act(policy),
    )
    assert warned_site.run(30) == RUNNING


def test_expired_exemption_leads_to_a_new_warning_and_grace_period(warned_site):
    """It is 01:06 on 11 January, and the exemption lasts through the 12th.

    The run 47 hours later sends the new warning, and the undeploy follows 24 hours after that.
    """
    warned_site.call("one.vm.update", 0, 'B2CT_EXEMPT="2027-01-12"', 1)
    assert warned_site.run(46) == warned_site.run(1) == warned_site.run(23.5) == RUNNING
    assert warned_site.run(1) == UNDEPLOYED


def test_new_owner_is_warned_before_the_vm_is_undeployed(warned_site):
    warned_site.call("one.vm.chown", 0, warned_site.user("theo"), -1)
    assert warned_site.run(30) == RUNNING
    assert warned_site.smtp.mails[1]["To"] == "theo@example.org"


def test_vm_is_not_undeployed_before_a_deadline_announced_by_mail(site):
    """Neither a mail without a deadline nor a shortened grace period brings the date forward."""
    site.add_vm()
    site.settings["action"] = "tell"
    assert site.run(25.1) == site.run(100) == RUNNING
    site.settings |= {"action": "undeploy", "grace_days": 7}
    assert site.run() == RUNNING
    site.settings["grace_days"] = 1
    assert site.run(100) == RUNNING
    assert len(site.smtp.mails) == 2


@pytest.mark.parametrize("refused_command", ["MAIL", "RCPT", "DATA"])
def test_the_grace_period_begins_when_the_mail_is_accepted(site, refused_command):
    """The SMTP server refuses the warning for 50 hours. The 24 hours count from then on."""
    site.add_vm()
    site.smtp.answers[refused_command] = "550 no"
    assert site.run(25.1, code=1) == site.run(50, code=1) == RUNNING
    site.smtp.answers.clear()
    assert site.run() == site.run(23) == RUNNING
    assert site.run(2) == UNDEPLOYED


@pytest.mark.parametrize("address", ["", "a@example.org\nBcc: b@example.org", "a@."])
def test_vm_keeps_running_if_its_owner_has_no_valid_email_address(site, address):
    """With ``mail.domain`` set, only an empty address falls back to ``user@domain``."""
    site.add_vm()
    site.call("one.user.update", site.phys, f'EMAIL="{address}"', 1)
    assert site.run(25.1) == site.run(50) == RUNNING
    assert "no valid EMAIL" in IdleReport(site.report()).problems[0]
    site.settings["mail"]["domain"] = "lab.example.org"
    site.run()
    assert [mail["To"] for mail in site.smtp.mails] == ([] if address else ["phys@lab.example.org"])


def test_smtp_password_is_sent_only_over_tls_to_a_trusted_server(site, tmp_path, monkeypatch):
    """The server first lacks STARTTLS, then has an untrusted CA, and finally a trusted one."""
    site.settings["mail"] |= {"tls": True, "user": "b2ct"}
    site.smtp.answers["EHLO"] = "250-test\r\n250 AUTH PLAIN"
    assert site.main("--check-mail") == 1
    site.smtp.answers["EHLO"] = "250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN"
    ca = trustme.CA()
    site.smtp.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(site.smtp.tls)
    assert site.main("--check-mail") == 1
    assert "AUTH" not in str(site.smtp.commands)
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    assert site.main("--check-mail") == 0
    assert "AUTH" in str(site.smtp.commands)


@pytest.mark.parametrize("tls", [True, False])
def test_smtp_port_465_always_uses_implicit_tls(site, tmp_path, monkeypatch, tls):
    """The test server's port takes the place of 465. Its CA is untrusted at first."""
    assert TLS_PORT == 465
    monkeypatch.setattr("b2ct.shared.node.mail.TLS_PORT", site.smtp.server_address[1])
    site.settings["mail"] |= {"tls": tls, "user": "b2ct"}
    site.smtp.answers["EHLO"] = "250-test\r\n250 AUTH PLAIN"
    site.smtp.tls_at_once = True
    ca = trustme.CA()
    site.smtp.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(site.smtp.tls)
    assert site.main("--check-mail") == 1 and not site.smtp.commands
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    site.add_vm()
    site.run(25.1)
    assert len(site.smtp.mails) == 1 and "AUTH" in str(site.smtp.commands)


def test_disks_in_transfer_count_against_front_end_free_space(site):
    """An undeploy copies the VM's 10 GiB disk to the front-end, and here it never ends.

    Of 35 GiB free, 20 must stay free, so only one disk fits. On a shared datastore, the undeploys
    need no free space.
    """
    site.oned.fate = lambda _: VmBehaviour(shutdown=None)
    for _ in range(4):
        site.add_vm()
    site.disk.free = 35 * GIB
    site.run(25.1)
    assert len(site.smtp.mails) == 1
    assert site.run(25) == site.run() == ["SHUTDOWN_UNDEPLOY", *RUNNING * 3]
    assert "lacks 5.0 GiB" in IdleReport(site.report()).problems[0]
    site.call("one.datastore.update", 0, 'TM_MAD="shared"', 1)
    for vm in site.oned.world.live_vms():
        vm["history"][-1]["TM_MAD"] = "shared"
    assert site.run() == ["SHUTDOWN_UNDEPLOY"] * 3 + RUNNING


def test_a_file_disk_beside_ceph_needs_space_on_the_front_end(site):
    """The system datastore is Ceph, but an undeploy would still copy the 10 GiB file.

    Of 25 GiB free, 20 must stay free, so the VM keeps running after its grace period.
    """
    vm = site.oned.world.get("vm", site.add_vm())
    dict(vm["machine"])["DISK"].update(
        TYPE="FILE", TM_MAD="local", CLONE="YES", CLONE_TARGET="SYSTEM"
    )
    vm["history"][-1]["TM_MAD"] = "ceph"
    site.call("one.datastore.update", 0, 'TM_MAD="ceph"', 1)
    site.disk.free = 25 * GIB
    site.run(25.1)
    assert site.run(25) == RUNNING


def test_failed_undeploy_is_reported(warned_site):
    warned_site.oned.world.get("vm", 0)["fate"]["fails"] = "undeploy"
    warned_site.run(25)
    assert "onevm show 0" in IdleReport(warned_site.report()).problems[0]


@pytest.mark.parametrize("method", ["one.vm.update", "one.vm.action"])
@pytest.mark.parametrize("fault_kind", ["drop-before", "drop-after", "refuse"])
def test_later_runs_finish_an_interrupted_undeploy_and_mail_once(warned_site, method, fault_kind):
    """One call fails: the connection drops before or after oned acts, or oned refuses."""
    warned_site.oned.faults.append(Fault(method, fault_kind))
    warned_site.run(25, code=1)
    for hours in (0.1, 25, 25, 0.1):
        warned_site.run(hours)
    assert warned_site.states == UNDEPLOYED
    assert sum("were undeployed" in mail["Subject"] for mail in warned_site.smtp.mails) == 1


def test_two_concurrent_runs_send_only_one_mail(site):
    site.add_vm()
    site.wait(25)
    site.report()
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(site.program.run, [["--act"]] * 2, [site.now] * 2)) == [0, 0]
    assert len(site.smtp.mails) == 1


def test_copied_or_garbled_note_does_not_count_as_a_sent_warning(site):
    """VM 0 has the ``B2CT_IDLE`` note of VM 7, and VM 1 a malformed one.

    Both notes claim that the owner was warned (``told``). If that counted, 50 idle hours would lead
    to an undeploy.
    """
    site.add_vm(f'B2CT_IDLE="1 7 told {site.now + 9} 2 1 -1 -1"')
    site.add_vm('B2CT_IDLE="1 1 told yesterday"')
    assert site.run(50.1) == RUNNING + RUNNING
