"""The command line as a whole: what is mistyped, and what a terminal cannot show."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.deploy import playbook

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    ("argv", "near"),
    [
        (["chek"], "check"),
        (["depoly"], "deploy"),
        (["usb", "wrte"], "write"),
        (["iso", "bild"], "build"),
    ],
)
def test_a_mistyped_command_gets_a_suggestion(argv: list[str], near: str) -> None:
    result = CliRunner().invoke(main, argv)
    assert result.exit_code == 2
    assert f"No such command '{argv[-1]}'" in result.stderr
    assert "Did you mean" in result.stderr
    assert f"'{near}'" in result.stderr


def latin(*argv: str | Path) -> str:
    program = "from b2ct.cli import main; main(prog_name='b2ct')"
    done = subprocess.run(
        [sys.executable, "-c", program, *argv],
        env={**os.environ, "PYTHONIOENCODING": "latin-1"},
        cwd=ROOT,
        capture_output=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr.decode("latin-1")
    return done.stdout.decode("latin-1")


def test_a_terminal_without_line_characters_gets_plain_ones() -> None:
    shown = latin("show", "inventories/example")
    assert "control1 -* 10.20.0.11 ----------+-" in shown


def test_help_is_shown_in_any_encoding() -> None:
    assert "usb-..." in latin("usb", "write", "--help")


def test_a_name_that_is_not_utf8_is_written_as_it_is(tmp_path: Path) -> None:
    site = os.fsencode(tmp_path) + b"/t\xfcrin"
    program = "from b2ct.cli import main; main(prog_name='b2ct')"
    done = subprocess.run(
        [sys.executable, "-c", program, "check", site], capture_output=True, check=False
    )
    assert done.returncode == 2
    assert b"/t\xfcrin" in done.stderr
    assert b"Traceback" not in done.stderr


def test_ansible_gets_the_encoding_that_it_demands(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LC_ALL", "de_DE.ISO-8859-1")
    monkeypatch.setattr(sys, "getfilesystemencoding", lambda: "iso8859-1")
    assert playbook._build_environment(3, playbook.PlaybookOptions(Path()))["LC_ALL"] == "C.UTF-8"
