"""`b2ct vault` works without Ansible's programs on the PATH, as after `pipx install`."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "inventories/torino").mkdir(parents=True)
    for name in ("old", "new", "other"):
        (tmp_path / name).write_text(f"the {name} password\n")
    editor = tmp_path / "editor"
    editor.write_text('#!/bin/sh\necho "line" >> "$1"\n')
    editor.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path / "nothing"))
    monkeypatch.setenv("EDITOR", str(editor))
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(tmp_path / "old"))
    monkeypatch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", str(tmp_path / "other"))
    return tmp_path / "inventories/torino"


def vault(*words: str):
    return CliRunner().invoke(main, ["vault", *words])


@pytest.mark.slow
def test_the_life_of_a_vault(site: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert vault("create", "torino").exit_code == 0
    assert vault("edit", str(site / "vault.yml")).exit_code == 0
    assert vault("rekey", str(site / "site.yml"), "--new-vault-password-file", "new").exit_code == 0
    assert (site / "vault.yml").read_text().startswith("$ANSIBLE_VAULT;")
    assert vault("view", "torino").exit_code == 2
    capfd.readouterr()
    assert vault("view", "torino", "--vault-password-file", "new").exit_code == 0
    assert capfd.readouterr().out.split() == ["line", "line"]


def test_mistakes_are_named(site: Path) -> None:
    assert "b2ct vault create" in vault("edit", "torino").stderr
    assert "there is no site" in vault("create", "milano").stderr
    (site / "vault.yml").write_text("kept")
    done = vault("create", "torino")
    assert (done.exit_code, (site / "vault.yml").read_text()) == (2, "kept")
    assert "b2ct vault edit" in done.stderr
