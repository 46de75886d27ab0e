"""Tests of the CLI as a whole: mistyped commands, and encodings other than UTF-8."""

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
    ("argv", "suggestion"),
    [
        (["chek"], "check"),
        (["depoly"], "deploy"),
        (["usb", "wrte"], "write"),
        (["iso", "bild"], "build"),
    ],
)
def test_a_mistyped_command_gets_a_suggestion(argv: list[str], suggestion: str) -> None:
    result = CliRunner().invoke(main, argv)
    assert result.exit_code == 2
    assert f"No such command '{argv[-1]}'" in result.stderr
    assert "Did you mean" in result.stderr
    assert f"'{suggestion}'" in result.stderr


def latin1_output(*argv: str | Path) -> str:
    """Run b2ct with Latin-1 as its output encoding, and return its standard output."""
    program = "from b2ct.cli import main; main(prog_name='b2ct')"
    result = subprocess.run(
        [sys.executable, "-c", program, *argv],
        env={**os.environ, "PYTHONIOENCODING": "latin-1"},
        cwd=ROOT,
        capture_output=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr.decode("latin-1")
    return result.stdout.decode("latin-1")


def test_box_drawing_characters_fall_back_to_ascii_in_latin1() -> None:
    output = latin1_output("show", "inventories/example")
    assert "control1 -* 10.20.0.11 ----------+-" in output


def test_help_replaces_ellipsis_character_in_latin1() -> None:
    assert "usb-..." in latin1_output("usb", "write", "--help")


def test_non_utf8_path_is_printed_unchanged_in_error(tmp_path: Path) -> None:
    site = os.fsencode(tmp_path) + b"/t\xfcrin"
    program = "from b2ct.cli import main; main(prog_name='b2ct')"
    result = subprocess.run(
        [sys.executable, "-c", program, "check", site], capture_output=True, check=False
    )
    assert result.returncode == 2
    assert b"/t\xfcrin" in result.stderr
    assert b"Traceback" not in result.stderr


def test_ansible_gets_utf8_locale_when_workstation_uses_latin1(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("LC_ALL", "de_DE.ISO-8859-1")
    monkeypatch.setattr(sys, "getfilesystemencoding", lambda: "iso8859-1")
    assert playbook._build_environment(3, playbook.PlaybookOptions(Path()))["LC_ALL"] == "C.UTF-8"


def test_main_help_imports_few_modules_besides_click() -> None:
    """The commands together import several hundred."""
    program = (
        "import sys, click; before = set(sys.modules); from b2ct.cli import main;"
        "main(['--help'], standalone_mode=False);"
        "print(*set(sys.modules) - before, file=sys.stderr)"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert b"support-bundle" in result.stdout
    assert len(result.stderr.split()) <= 60, result.stderr
