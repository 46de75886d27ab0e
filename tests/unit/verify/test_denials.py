"""The check of the audit log. `make selinux-test` runs the same command with the real ausearch."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.verify.checks import test_base
from tests.support.verify.clients import HOST, fake_program  # noqa: F401 - a fixture

NODE = SimpleNamespace(
    file=lambda _: SimpleNamespace(exists=True), run=HOST.run, run_expect=HOST.run_expect
)
OF_SYSTEMD = (
    "type=USER_AVC msg=audit(1798500000.1:9): pid=1 uid=0 subj=system_u:system_r:init_t:s0"
    " msg='avc:  denied  { start } for auid=n/a"
    " scontext=system_u:system_r:logrotate_t:s0-s0:c0.c1023"
    " tcontext=system_u:object_r:squid_unit_file_t:s0 tclass=service permissive=0 terminal=?'"
)


def avc(source, *, verdict="denied", name="b2ct.prom"):
    return (
        f"type=AVC msg=audit(1798500000.1:7): avc:  {verdict}  {{ read open }} for  pid=812"
        f' comm="b2ct-metrics" name="{name}" dev="vda" ino=9 scontext=system_u:system_r:{source}:s0'
        " tcontext=unconfined_u:object_r:var_lib_t:s0 tclass=file permissive=0"
    )


@pytest.fixture
def warnings(fake_program, tmp_path):  # noqa: F811 - the fixture
    def run(*lines, auditd=0, error=""):
        (tmp_path / "log").write_text("".join(f"{line}\n" for line in lines))
        fake_program("systemctl", f"exit {auditd}")
        # It ends with 1 if nothing matches.
        fake_program("ausearch", f'echo "{error}" >&2; grep . {tmp_path}/log')
        found = []
        test_base.test_selinux_denies_nothing(NODE, found.append)
        return found

    return run


def test_denials_of_services_are_counted_and_named(warnings):
    (warning,) = warnings(OF_SYSTEMD, avc("nrpe_t"), avc("nrpe_t", name="\x1b[2J"), avc("cupsd_t"))
    assert warning == (
        "denied since the node's start: nrpe_t: read open on var_lib_t:file (2 times);"
        " logrotate_t: start on squid_unit_file_t:service; see docs/reference/roles.md, SELinux"
    )


@pytest.mark.parametrize("lines", [(), (avc("user_t"),), (avc("httpd_t", verdict="granted"),)])
def test_other_entries_are_no_warning(warnings, lines):
    assert warnings(*lines) == []


def test_a_long_list_is_cut(warnings):
    (warning,) = warnings(*(avc(f"nagios_{number}_plugin_t") for number in range(8)))
    assert "; and 3 more; " in warning


def test_silence_without_auditd_is_not_taken_for_no_denial(warnings):
    (warning,) = warnings(auditd=3)
    assert "auditd does not run" in warning


def test_a_log_that_cannot_be_read_is_not_taken_for_no_denial(warnings):
    # The words of ausearch 3.0.9; it ends with 1 after both.
    harmless = "Config file /etc/audit/auditd.conf doesn't exist, skipping"
    error = "Error opening /var/log/audit/audit.log (No such file or directory)"
    assert warnings(error=harmless) == []
    assert warnings(error=f"{harmless}\n{error}") == [f"denials cannot be read: {error}"]


def test_a_command_line_in_an_entry_does_not_reach_the_report(warnings):
    # systemd writes the caller's command line as it is, where the kernel would encode it.
    own = 'cmdline="systemctl avc: denied { words of a user } x"'
    (warning,) = warnings(OF_SYSTEMD.replace("auid=n/a", own))
    assert "logrotate_t: start on squid_unit_file_t:service" in warning


@pytest.mark.parametrize("source", ["rpcd_t", "nfsidmap_t", "mdadm_t", "system_mail_t", "initrc_t"])
def test_the_helpers_of_nfs_raid_and_drbd_count(warnings, source):
    (warning,) = warnings(avc(source))
    assert source in warning
