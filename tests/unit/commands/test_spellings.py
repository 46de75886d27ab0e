"""With `--json`, a command prints JSON and nothing else on standard output."""

from __future__ import annotations

import json
from pathlib import Path
from unittest.mock import MagicMock

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import main

EXAMPLE = str(Path(__file__).resolve().parents[3] / "inventories/example")


def test_json_option_equals_format_json_and_excludes_other_formats() -> None:
    def run(*argv: str):
        return CliRunner().invoke(main, argv)

    report = json.loads(run("show", EXAMPLE, "--json").stdout)
    assert report == json.loads(run("show", EXAMPLE, "--format", "json").stdout)
    assert run("show", EXAMPLE, "--json", "--format", "svg").exit_code == 2
    assert "properties" in json.loads(run("schema", "--json").stdout)


def test_rehearse_json_keeps_stage_output_off_stdout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lab and its VMs are mocks. The mocked deploy step prints a line, and then fails."""
    lab = MagicMock(folder=tmp_path)
    for name in ("rehearse.lock_rehearsal", "rehearse.equip_servers", "inventory.write_inventory"):
        monkeypatch.setattr(f"b2ct.lab.{name}", MagicMock())
    monkeypatch.setattr("b2ct.lab.rehearse.open_rehearsal", lambda *_, **__: lab)
    monkeypatch.setattr("b2ct.lab.rehearse.install_servers", lambda *_: {"node1": 3.0})
    monkeypatch.setattr("b2ct.commands.rehearse._run_step", lambda *_: click.echo("a stage"))
    cli_result = CliRunner().invoke(main, ["rehearse", EXAMPLE, "--json"])
    report = json.loads(cli_result.stdout)
    assert (cli_result.exit_code, report["failed"]) == (1, "deploy")
    assert {"step": "install node1", "seconds": 3.0} in report["steps"]
    assert "a stage" in cli_result.stderr
