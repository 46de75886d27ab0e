"""b2ct vault create starts with the passwords that the site needs."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.inventory import NeededSecret
from b2ct.inventory.secrets import SECRET_RULES, check_required_secret
from b2ct.new.vault_editor import initial_vault_text

REFERENCE = Path(__file__).resolve().parents[3] / "inventories/reference/site.yml"


@pytest.fixture
def site_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "my site"
    folder.mkdir()
    (tmp_path / "password").write_text("correct horse\n")
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(tmp_path / "password"))
    monkeypatch.delenv("ANSIBLE_EDITOR", raising=False)
    return Path(shutil.copy(REFERENCE, folder))


@pytest.mark.slow
def test_the_editor_gets_a_vault_that_passes_the_check(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = site_file.parent.parent / "seen"
    seen.mkdir()
    monkeypatch.setenv("ANSIBLE_EDITOR", f"cp -t '{seen}'")
    assert CliRunner().invoke(main, ["vault", "create", str(site_file)]).exit_code == 0
    (copy,) = seen.iterdir()
    assert len(yaml.safe_load(copy.read_text())["vault_fence_passwords"]) == 4
    checked = CliRunner().invoke(main, ["check", str(site_file)])
    assert (checked.exit_code, "vault.yml" in checked.output) == (0, False), checked.output


def test_without_an_editor_no_vault_is_written(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDITOR", "no-such-editor")
    done = CliRunner().invoke(main, ["vault", "create", str(site_file)])
    assert (done.exit_code, "set EDITOR" in done.stderr) == (2, True)
    assert not site_file.with_name("vault.yml").exists()


def test_each_secret_is_valid_or_left_to_the_admin(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs = [NeededSecret(name, (), ()) for name in list(SECRET_RULES)[3:]]
    monkeypatch.setattr("b2ct.new.vault.needed_secrets", lambda site: needs)
    text = initial_vault_text(site_file)
    values = yaml.safe_load(text)
    assert {"vault_vpn_key", "vault_backup_password"} <= values.keys()
    assert not {"vault_ceph_key", "vault_ldap_password", "vault_tls_key_grid"} & values.keys()
    for need in needs:
        if need.name in values:
            assert list(check_required_secret(need.name, values[need.name], "vault.yml")) == []
        else:
            assert f"\n# {need.name}:\n" in text


def test_a_site_with_backups_gets_their_password(site_file: Path) -> None:
    assert "vault_backup_password" not in initial_vault_text(site_file)
    site_file.write_text(site_file.read_text() + "backup: {repository: /srv/backup}\n")
    assert "vault_backup_password" in yaml.safe_load(initial_vault_text(site_file))


def test_a_password_of_group_vars_is_not_replaced(site_file: Path) -> None:
    (site_file.parent / "group_vars").mkdir()
    (site_file.parent / "group_vars/all.yml").write_text("vault_oneadmin_password: mine\n")
    values = yaml.safe_load(initial_vault_text(site_file))
    assert "vault_oneadmin_password" not in values
    assert "vault_opennebula_db_password" in values


def test_a_site_with_problems_gets_an_empty_vault_and_the_reason(site_file: Path) -> None:
    site_file.write_text("nodes: [\n")
    assert yaml.safe_load(initial_vault_text(site_file)) is None
    assert "b2ct check" in initial_vault_text(site_file)
