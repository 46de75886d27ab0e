"""The weekly verification ends when DRBD has compared the copies. drbdadm is a test double."""

from __future__ import annotations

import pytest

from tests.support.clusters.drbd import ROLE, rendered
from tests.support.doubles.node_commands import run_with_fake_programs

#: As DRBD 9, whose connection is Connected during a verification. Each sleep is a step of time.
DRBDADM = """time=$(cat "${0%%/*}/time")
case $1:$time in
role:*) echo Primary ;;
cstate:*) echo Connected ;;
dstate:xxx) echo %s ;;
dstate:*) echo UpToDate/UpToDate ;;
status:x | status:xx) echo '    replication:VerifyS peer-disk:UpToDate done:10.00' ;;
esac"""


@pytest.mark.parametrize(
    ("disks", "output"),
    [
        ("UpToDate/UpToDate", "database: compared\n0"),
        ("UpToDate/DUnknown", "database: the comparison was interrupted\n1"),
    ],
)
def test_it_waits_for_the_end(tmp_path, disks, output):
    variables = {"drbd_resources": [{"name": "database"}], "ansible_managed": ""}
    script = tmp_path / "verify"
    script.write_text(rendered(ROLE / "templates/usr/local/sbin/b2ct-drbd-verify.j2", variables))
    time = tmp_path / "time"
    time.touch()
    programs = {"drbdadm": DRBDADM % disks, "sleep": f"printf x >>{time}"}
    assert run_with_fake_programs(f"bash {script} 2>&1; echo $?", tmp_path, programs).text == output
    assert time.read_text() == "xxx"
