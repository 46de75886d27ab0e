"""``b2ct vault create`` pre-fills the vault with the passwords that the site needs."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.inventory import NeededSecret
from b2ct.inventory.secrets import SECRET_RULES, check_required_secret
from b2ct.new.vault import initial_vault_text

REFERENCE_SITE = Path(__file__).resolve().parents[3] / "inventories/reference/site.yml"


@pytest.fixture
def site_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copy of the reference site.yml, with a vault password in the environment."""
    folder = tmp_path / "my site"
    folder.mkdir()
    (tmp_path / "password").write_text("correct horse\n")
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(tmp_path / "password"))
    monkeypatch.delenv("ANSIBLE_EDITOR", raising=False)
    return Path(shutil.copy(REFERENCE_SITE, folder))


@pytest.mark.slow
def test_the_editor_gets_a_vault_that_passes_the_check(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The editor is ``cp``, which saves the plaintext for the test to inspect.

    The reference site has four nodes with fencing, and each needs a BMC password.
    """
    copy_folder = site_file.parent.parent / "seen"
    copy_folder.mkdir()
    monkeypatch.setenv("ANSIBLE_EDITOR", f"cp -t '{copy_folder}'")
    assert CliRunner().invoke(main, ["vault", "create", str(site_file)]).exit_code == 0
    (plaintext_copy,) = copy_folder.iterdir()
    assert len(yaml.safe_load(plaintext_copy.read_text())["vault_fence_passwords"]) == 4
    check_result = CliRunner().invoke(main, ["check", str(site_file)])
    assert (check_result.exit_code, "vault.yml" in check_result.output) == (0, False), (
        check_result.output
    )


def test_without_an_editor_no_vault_is_written(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDITOR", "no-such-editor")
    result = CliRunner().invoke(main, ["vault", "create", str(site_file)])
    assert (result.exit_code, "set EDITOR" in result.stderr) == (2, True)
    assert not site_file.with_name("vault.yml").exists()


def test_each_secret_is_generated_valid_or_left_as_a_commented_line(
    site_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Secrets that are issued elsewhere, such as a Ceph key, cannot be generated.

    The site is made to need every known secret. The first three (root, admins, boot menu) are
    skipped, as every vault gets them.
    """
    needed_secrets = [NeededSecret(name, (), ()) for name in list(SECRET_RULES)[3:]]
    monkeypatch.setattr("b2ct.new.vault.needed_secrets", lambda site: needed_secrets)
    text = initial_vault_text(site_file)
    values = yaml.safe_load(text)
    assert {"vault_vpn_key", "vault_backup_password"} <= values.keys()
    assert not {"vault_ceph_key", "vault_ldap_password", "vault_tls_key_grid"} & values.keys()
    for secret in needed_secrets:
        if secret.name in values:
            assert list(check_required_secret(secret.name, values[secret.name], "vault.yml")) == []
        else:
            assert f"\n# {secret.name}:\n" in text


def test_backup_password_is_generated_only_for_a_site_with_backups(site_file: Path) -> None:
    assert "vault_backup_password" not in initial_vault_text(site_file)
    site_file.write_text(site_file.read_text() + "backup: {repository: /srv/backup}\n")
    assert "vault_backup_password" in yaml.safe_load(initial_vault_text(site_file))


def test_password_defined_in_group_vars_is_not_generated(site_file: Path) -> None:
    (site_file.parent / "group_vars").mkdir()
    (site_file.parent / "group_vars/all.yml").write_text("vault_oneadmin_password: mine\n")
    values = yaml.safe_load(initial_vault_text(site_file))
    assert "vault_oneadmin_password" not in values
    assert "vault_opennebula_db_password" in values


def test_invalid_site_gets_an_empty_vault_that_points_to_b2ct_check(site_file: Path) -> None:
    site_file.write_text("nodes: [\n")
    assert yaml.safe_load(initial_vault_text(site_file)) is None
    assert "b2ct check" in initial_vault_text(site_file)
