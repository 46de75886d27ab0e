"""`b2ct vault` works without Ansible's programs on the PATH, as after `pipx install`."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return an empty site folder; set up password files and an editor that appends a line."""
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


def run_vault(*args: str):
    return CliRunner().invoke(main, ["vault", *args])


@pytest.mark.slow
def test_vault_can_be_created_edited_rekeyed_and_viewed(
    site: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """The fake editor appends "line" on create and on edit. Rekeying voids the old password."""
    assert run_vault("create", "torino").exit_code == 0
    assert run_vault("edit", str(site / "vault.yml")).exit_code == 0
    assert (
        run_vault("rekey", str(site / "site.yml"), "--new-vault-password-file", "new").exit_code
        == 0
    )
    assert (site / "vault.yml").read_text().startswith("$ANSIBLE_VAULT;")
    assert run_vault("view", "torino").exit_code == 2
    capfd.readouterr()
    assert run_vault("view", "torino", "--vault-password-file", "new").exit_code == 0
    assert capfd.readouterr().out.split() == ["line", "line"]


def test_missing_vault_unknown_site_and_existing_vault_are_reported(site: Path) -> None:
    assert "b2ct vault create" in run_vault("edit", "torino").stderr
    assert "there is no site" in run_vault("create", "milano").stderr
    (site / "vault.yml").write_text("kept")
    result = run_vault("create", "torino")
    assert (result.exit_code, (site / "vault.yml").read_text()) == (2, "kept")
    assert "b2ct vault edit" in result.stderr
