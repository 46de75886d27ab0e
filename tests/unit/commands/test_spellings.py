"""`--json` asks each command for JSON, and for nothing else on standard output."""

from __future__ import annotations

import json
from pathlib import Path
from unittest.mock import MagicMock

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import main

EXAMPLE = str(Path(__file__).resolve().parents[3] / "inventories/example")


def test_json_is_asked_for_with_one_word() -> None:
    def run(*words: str):
        return CliRunner().invoke(main, words)

    shown = json.loads(run("show", EXAMPLE, "--json").stdout)
    assert shown == json.loads(run("show", EXAMPLE, "--format", "json").stdout)
    assert run("show", EXAMPLE, "--json", "--format", "svg").exit_code == 2
    assert "properties" in json.loads(run("schema", "--json").stdout)


def test_the_json_of_a_rehearsal_is_alone_on_stdout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The machines are stand-ins."""
    lab = MagicMock(folder=tmp_path)
    for name in ("rehearse.lock_rehearsal", "rehearse.equip", "inventory.write_inventory"):
        monkeypatch.setattr(f"b2ct.lab.{name}", MagicMock())
    monkeypatch.setattr("b2ct.lab.rehearse.open_rehearsal", lambda *_, **__: lab)
    monkeypatch.setattr("b2ct.lab.rehearse.install_servers", lambda *_: {"node1": 3.0})
    monkeypatch.setattr("b2ct.commands.rehearse._run_step", lambda *_: click.echo("a stage"))
    done = CliRunner().invoke(main, ["rehearse", EXAMPLE, "--json"])
    result = json.loads(done.stdout)
    assert (done.exit_code, result["failed"]) == (1, "deploy")
    assert {"step": "install node1", "seconds": 3.0} in result["steps"]
    assert "a stage" in done.stderr
