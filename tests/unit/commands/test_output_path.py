"""No option that names an output can overwrite a site's own files."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import COMMANDS, main
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site_path import SitePath
from b2ct.system.ssh_keys import new_key

EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"


@pytest.fixture(autouse=True)
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("torino/group_vars").mkdir(parents=True)
    shutil.copy(EXAMPLE, "torino")
    shutil.copy(EXAMPLE, "draft.yml")
    Path("link").symlink_to("torino/site.yml")
    Path("old.vault").write_text("$ANSIBLE_VAULT;1.1;AES256\n00\n")
    Path("id_ed25519").write_text(new_key("ada").private)
    Path("minisign.key").write_text("untrusted comment: minisign encrypted secret key\nRWRT\n")
    for name in ("password", "torino/group_vars/all.yml", "torino/post.sh", "steps.yml"):
        Path(name).write_text("mine\n")


@pytest.mark.parametrize(
    "name",
    [
        *("torino/site.yml", "torino/vault.yml", "torino/lab.yml", "torino/group_vars/all.yml"),
        *("torino/group_vars/../site.yml", "link", "draft.yml", "old.vault", "password"),
        *("torino/post.sh", "steps.yml", "id_ed25519", "minisign.key"),
    ],
)
def test_own_file_is_refused(name: str) -> None:
    with Path("torino/site.yml").open("a") as site_file:
        site_file.write("script: post.sh\nplaybooks:\n  - ../steps.yml\n")
    file = Path(name)
    before = file.exists() and file.read_bytes()
    arguments = ["oemdrv", "-o", name, "torino", "--all", "--vault-password-file=password"]
    result = CliRunner().invoke(main, arguments)
    assert (result.exit_code, "choose another name" in result.stderr) == (2, True), result.output
    assert (file.exists() and file.read_bytes()) == before


def test_earlier_output_in_the_sites_folder_is_replaced() -> None:
    for command in (["schema"], ["show", "torino"]):
        result = CliRunner().invoke(main, [*command, "-o", "torino/site.schema.json"])
        assert result.exit_code == 0, result.output


def options_of(command: click.Command) -> Iterator[click.Parameter]:
    yield from command.params
    for subcommand in getattr(command, "commands", {}).values():
        yield from options_of(subcommand)


def test_every_option_that_writes_a_file_has_the_check() -> None:
    outputs = []
    for name in COMMANDS:
        for option in options_of(main.get_command(click.Context(main), name)):
            help_text = getattr(option, "help", None) or ""
            is_path = isinstance(option.type, click.Path)
            if "-o" in option.opts or (is_path and "write" in help_text.lower()):
                outputs.append((name, option))
    assert len(outputs) > 10
    assert [output for output in outputs if not isinstance(output[1].type, OutputPath)] == []


def test_name_with_a_leading_dot_is_a_path() -> None:
    assert SitePath().convert("./milano", None, None) == Path("milano")
    assert SitePath().convert("milano", None, None) == Path("inventories/milano")
