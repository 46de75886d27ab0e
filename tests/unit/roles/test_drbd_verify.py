"""Tests, with a fake drbdadm, that the weekly DRBD verification waits for the comparison."""

from __future__ import annotations

import pytest

from tests.support.clusters.drbd import ROLE, rendered
from tests.support.doubles.node_commands import run_with_fake_programs

#: Behaves like DRBD 9, whose connection state stays Connected during a verification. Each sleep
#: advances the clock by appending an x to the file `time`.
FAKE_DRBDADM = """time=$(cat "${0%%/*}/time")
case $1:$time in
role:*) echo Primary ;;
cstate:*) echo Connected ;;
dstate:xxx) echo %s ;;
dstate:*) echo UpToDate/UpToDate ;;
status:x | status:xx) echo '    replication:VerifyS peer-disk:UpToDate done:10.00' ;;
esac"""


@pytest.mark.parametrize(
    ("final_disk_states", "expected"),
    [
        ("UpToDate/UpToDate", "database: compared\n0"),
        ("UpToDate/DUnknown", "database: the comparison was interrupted\n1"),
    ],
)
def test_verify_script_waits_for_comparison_and_reports_its_result(
    tmp_path, final_disk_states, expected
):
    """The fake comparison ends after three sleeps, each of which adds an x to the clock file.

    ``expected`` is the script's output, followed by its exit code.
    """
    variables = {"drbd_resources": [{"name": "database"}], "ansible_managed": ""}
    script = tmp_path / "verify"
    script.write_text(rendered(ROLE / "templates/usr/local/sbin/b2ct-drbd-verify.j2", variables))
    clock_file = tmp_path / "time"
    clock_file.touch()
    programs = {"drbdadm": FAKE_DRBDADM % final_disk_states, "sleep": f"printf x >>{clock_file}"}
    assert (
        run_with_fake_programs(f"bash {script} 2>&1; echo $?", tmp_path, programs).text == expected
    )
    assert clock_file.read_text() == "xxx"
