"""Tests of the check for SELinux denials in the audit log.

``make selinux-test`` runs the same command with the real ausearch.
"""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.verify.checks import test_base
from tests.support.verify.clients import HOST, fake_program  # noqa: F401 - a fixture

NODE = SimpleNamespace(
    file=lambda _: SimpleNamespace(exists=True), run=HOST.run, run_expect=HOST.run_expect
)
SYSTEMD_DENIAL = (
    "type=USER_AVC msg=audit(1798500000.1:9): pid=1 uid=0 subj=system_u:system_r:init_t:s0"
    " msg='avc:  denied  { start } for auid=n/a"
    " scontext=system_u:system_r:logrotate_t:s0-s0:c0.c1023"
    " tcontext=system_u:object_r:squid_unit_file_t:s0 tclass=service permissive=0 terminal=?'"
)


def avc_entry(source, *, verdict="denied", name="b2ct.prom"):
    return (
        f"type=AVC msg=audit(1798500000.1:7): avc:  {verdict}  {{ read open }} for  pid=812"
        f' comm="b2ct-metrics" name="{name}" dev="vda" ino=9 scontext=system_u:system_r:{source}:s0'
        " tcontext=unconfined_u:object_r:var_lib_t:s0 tclass=file permissive=0"
    )


@pytest.fixture
def denial_warnings(fake_program, tmp_path):  # noqa: F811 - the fixture
    """Provide a function that runs the check on given log lines and returns warnings."""

    def run_check(*lines, auditd_exit_code=0, error=""):
        (tmp_path / "log").write_text("".join(f"{line}\n" for line in lines))
        fake_program("systemctl", f"exit {auditd_exit_code}")
        # ausearch exits with 1 if nothing matches, and so does grep.
        fake_program("ausearch", f'echo "{error}" >&2; grep . {tmp_path}/log')
        messages = []
        test_base.test_selinux_denies_nothing(NODE, messages.append)
        return messages

    return run_check


def test_denials_of_services_are_counted_and_named(denial_warnings):
    """cupsd is not a service of the site, and is left out. File names never reach the message."""
    (warning,) = denial_warnings(
        SYSTEMD_DENIAL,
        avc_entry("nrpe_t"),
        avc_entry("nrpe_t", name="\x1b[2J"),
        avc_entry("cupsd_t"),
    )
    assert warning == (
        "denied since the node's start: nrpe_t: read open on var_lib_t:file (2 times);"
        " logrotate_t: start on squid_unit_file_t:service; see docs/reference/roles.md, SELinux"
    )


@pytest.mark.parametrize(
    "lines", [(), (avc_entry("user_t"),), (avc_entry("httpd_t", verdict="granted"),)]
)
def test_user_denials_and_granted_entries_give_no_warning(denial_warnings, lines):
    assert denial_warnings(*lines) == []


def test_long_list_of_denials_is_truncated(denial_warnings):
    (warning,) = denial_warnings(*(avc_entry(f"nagios_{index}_plugin_t") for index in range(8)))
    assert "; and 3 more; " in warning


def test_empty_log_gives_warning_when_auditd_is_not_running(denial_warnings):
    (warning,) = denial_warnings(auditd_exit_code=3)
    assert "auditd does not run" in warning


def test_unreadable_audit_log_gives_warning(denial_warnings):
    # Messages of ausearch 3.0.9, which exits with 1 after either of them.
    harmless = "Config file /etc/audit/auditd.conf doesn't exist, skipping"
    error = "Error opening /var/log/audit/audit.log (No such file or directory)"
    assert denial_warnings(error=harmless) == []
    assert denial_warnings(error=f"{harmless}\n{error}") == [f"denials cannot be read: {error}"]


def test_fake_denial_in_logged_command_line_is_ignored(denial_warnings):
    """A user's command line imitates a denial. Only the entry's real denial is reported."""
    # systemd logs the caller's command line verbatim, whereas the kernel would encode it.
    cmdline_field = 'cmdline="systemctl avc: denied { words of a user } x"'
    (warning,) = denial_warnings(SYSTEMD_DENIAL.replace("auid=n/a", cmdline_field))
    assert "logrotate_t: start on squid_unit_file_t:service" in warning


@pytest.mark.parametrize("source", ["rpcd_t", "nfsidmap_t", "mdadm_t", "system_mail_t", "initrc_t"])
def test_denials_of_nfs_raid_and_drbd_helpers_are_reported(denial_warnings, source):
    (warning,) = denial_warnings(avc_entry(source))
    assert source in warning
