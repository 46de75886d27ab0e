"""External programs run with limits, as their input may be damaged, and end with b2ct."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.system.process import process
from iso_builder import programs
from iso_builder.errors import MediaError
from iso_builder.programs import run_limited, run_program
from tests.support.media.endless import endless_iso
from tests.support.waiting import until

ROOT = Path(__file__).parents[3]


def test_run_program_passes_input_and_reports_each_kind_of_failure() -> None:
    assert run_program(["cat"], content=b"x" * 300_000) == "x" * 300_000
    with pytest.raises(MediaError, match=r"^sh failed: two; three; four$"):
        run_program(["sh", "-c", "printf 'one\ntwo\nthree\nfour\n' >&2; exit 3"])
    with pytest.raises(MediaError, match="was ended by SIGTERM"):
        run_program(["sh", "-c", "kill $$"])
    with pytest.raises(MediaError, match="b2ct-none is not installed"):
        run_program(["b2ct-none"])


def test_looping_program_is_killed_at_cpu_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The damaged ISO sends xorriso into an endless loop."""
    monkeypatch.setattr(programs, "_CPU_LIMIT_S", 1)
    iso = endless_iso(tmp_path)
    with pytest.raises(
        MediaError, match="xorriso did not finish: it was killed after 1 s"
    ) as caught:
        run_program(["xorriso", "-no_rc", "-dev", f"stdio:{iso}", "-toc"])
    assert "damaged" in caught.value.hint


def test_endless_output_is_truncated_or_raises_at_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    assert run_limited(["yes"], None, 5) == b"y\ny\ny"
    monkeypatch.setattr(programs, "_MAX_OUTPUT_BYTES", 1 << 20)
    with pytest.raises(MediaError, match="yes did not finish: it wrote more than 1 MiB"):
        run_program(["yes"])


def test_child_program_ends_when_b2ct_is_killed(tmp_path: Path) -> None:
    sleep_script = f"echo $$ > {tmp_path}/part; mv {tmp_path}/part {tmp_path}/pid; exec sleep 1h"
    script = (
        f"from iso_builder.programs import run_program; run_program(['sh', '-c', {sleep_script!r}])"
    )
    caller = subprocess.Popen([sys.executable, "-c", script], cwd=ROOT, env={**os.environ})
    try:
        until("the program runs", (tmp_path / "pid").exists)
        child = process(int((tmp_path / "pid").read_text()))
        assert child is not None
    finally:
        caller.kill()
        caller.wait()
    until("it ended with its caller", lambda: not child.alive)
