"""One word for one thing on the command line; the old words keep working."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.old_names import Kind, old_names

EXAMPLE = str(Path(__file__).resolve().parents[2] / "inventories/example")


def leaves(group: click.Group, path: str = "") -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from leaves(command, f"{path}{name} ")
        else:
            yield f"{path}{name}", command


@pytest.mark.parametrize("row", [row for row in old_names(Kind.OPTION) if row.new], ids=str)
def test_an_old_spelling_works_but_is_not_offered(row) -> None:
    command = dict(leaves(main))[row.within]
    old, new = (command.make_context("", [EXAMPLE, name, "77"]) for name in (row.old, row.new))
    assert old.params == new.params
    assert 77 in old.params.values()
    assert row.new in new.get_help()
    assert row.old not in new.get_help()


def test_limit_always_selects_hosts() -> None:
    lines = [
        record[0]
        for _, command in leaves(main)
        for option in command.params
        if (record := option.get_help_record(click.Context(command)))
    ]
    assert {line for line in lines if "--limit" in line} == {"--limit PATTERN"}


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
    monkeypatch.setattr("b2ct.lab.rehearse.install", lambda *_: {"node1": 3.0})
    monkeypatch.setattr("b2ct.commands.rehearse._run", lambda *_: click.echo("a stage"))
    done = CliRunner().invoke(main, ["rehearse", EXAMPLE, "--json"])
    result = json.loads(done.stdout)
    assert (done.exit_code, result["failed"]) == (1, "deploy")
    assert {"step": "install node1", "seconds": 3.0} in result["steps"]
    assert "a stage" in done.stderr
