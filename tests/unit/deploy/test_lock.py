"""The lock of a site, between real processes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.deploy import lock
from b2ct.errors import B2ctError
from tests.support.waiting import LONG_TIMEOUT_S

#: Takes the lock again and again, and fails if anybody else is inside at the same time.
_TAKER = """\
import os, sys, time
from pathlib import Path
from b2ct.deploy import lock
from b2ct.errors import B2ctError
folder = Path(sys.argv[1])
rounds = 0
while rounds < 50:
    try:
        with lock.hold(folder, folder):
            os.close(os.open(folder / "inside", os.O_CREAT | os.O_EXCL))
            time.sleep(0.0002)
            os.unlink(folder / "inside")
        rounds += 1
    except B2ctError:
        time.sleep(0.0001)
"""


def test_only_one_of_many_processes_is_inside(tmp_path: Path) -> None:
    takers = [
        subprocess.Popen([sys.executable, "-c", _TAKER, tmp_path], stderr=subprocess.PIPE)
        for _ in range(3)
    ]
    errors = [taker.communicate(timeout=LONG_TIMEOUT_S)[1] for taker in takers]
    assert errors == [b"", b"", b""]
    assert list(tmp_path.iterdir()) == []


def test_the_next_user_takes_over_what_a_killed_run_left(tmp_path: Path) -> None:
    with lock.hold(tmp_path, tmp_path):
        left = tmp_path / ".b2ct-lock"
        assert left.stat().st_mode & 0o666 == 0o666
        text = left.read_text()
    left.write_text(text)
    assert lock.holder(tmp_path) is None
    with lock.hold(tmp_path, tmp_path):
        found = lock.holder(tmp_path)
        assert found is not None
        assert found.process == os.getpid()


def test_a_damaged_record_steers_no_terminal(tmp_path: Path) -> None:
    with lock.hold(tmp_path, tmp_path):
        record = tmp_path / ".b2ct-lock"
        record.write_text(record.read_text().replace('"user": "', '"user": "\\u001b[2J'))
        assert "\x1b" not in str(lock.holder(tmp_path))
        for text in ("", "[]", '{"user": 3}', "\x00"):
            record.write_text(text)
            with pytest.raises(B2ctError, match=r"another run is changing the nodes of this site$"):
                lock.hold(tmp_path, tmp_path).__enter__()


def test_a_site_that_cannot_be_written_to(tmp_path: Path) -> None:
    """Not even root can make a file in /sys: so it is with a site on a read-only medium."""
    site = Path("/sys")
    with lock.hold(site, tmp_path), pytest.raises(B2ctError, match="another run"):
        lock.hold(site, tmp_path).__enter__()
