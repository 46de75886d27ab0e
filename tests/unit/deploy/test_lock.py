"""Test the lock of a site folder, with real processes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.deploy import lock
from b2ct.errors import B2ctError
from tests.support.waiting import LONG_TIMEOUT_S

#: Takes the lock 50 times, and fails if another process holds it at the same time.
_CONTENDER_SCRIPT = """\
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


def test_only_one_of_three_processes_holds_lock_at_a_time(tmp_path: Path) -> None:
    processes = [
        subprocess.Popen(
            [sys.executable, "-c", _CONTENDER_SCRIPT, tmp_path], stderr=subprocess.PIPE
        )
        for _ in range(3)
    ]
    errors = [process.communicate(timeout=LONG_TIMEOUT_S)[1] for process in processes]
    assert errors == [b"", b"", b""]
    assert list(tmp_path.iterdir()) == []


def test_any_user_can_take_over_lock_file_of_killed_run(tmp_path: Path) -> None:
    """Writing the file back after the release simulates what a killed run leaves behind."""
    with lock.hold(tmp_path, tmp_path):
        lock_file = tmp_path / ".b2ct-lock"
        assert lock_file.stat().st_mode & 0o666 == 0o666
        text = lock_file.read_text()
    lock_file.write_text(text)
    assert lock.holder(tmp_path) is None
    with lock.hold(tmp_path, tmp_path):
        holder = lock.holder(tmp_path)
        assert holder is not None
        assert holder.process == os.getpid()


def test_damaged_lock_file_prints_no_escape_codes_and_still_locks(tmp_path: Path) -> None:
    with lock.hold(tmp_path, tmp_path):
        lock_file = tmp_path / ".b2ct-lock"
        lock_file.write_text(lock_file.read_text().replace('"user": "', '"user": "\\u001b[2J'))
        assert "\x1b" not in str(lock.holder(tmp_path))
        for text in ("", "[]", '{"user": 3}', "\x00"):
            lock_file.write_text(text)
            with pytest.raises(B2ctError, match=r"another run is changing the nodes of this site$"):
                lock.hold(tmp_path, tmp_path).__enter__()


def test_lock_works_for_read_only_site_folder(tmp_path: Path) -> None:
    """/sys stands for a read-only site folder: not even root can create a file there."""
    site = Path("/sys")
    with lock.hold(site, tmp_path), pytest.raises(B2ctError, match="another run"):
        lock.hold(site, tmp_path).__enter__()
