"""`b2ct new` stores a vault password outside the site, and every command finds it there."""

from __future__ import annotations

import shutil
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest
from ansible.parsing.vault import VaultLib, VaultSecret
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import VaultOptions
from b2ct.load.vault_passwords import Vault
from b2ct.remote.fleet import select_hosts
from iso_builder.errors import MediaError
from tests.support.sites.new_command import REQUIRED_OPTIONS, blank_workstation, run_new

__all__ = ["blank_workstation"]

STORE = Path(".config/b2ct/vault-passwords")
SITE = Path("inventories/torino")


def b2ct(*arguments: str) -> Result:
    return CliRunner().invoke(main, arguments)


def new_site(site: str = "torino", *options: str) -> Result:
    result = run_new(site, *REQUIRED_OPTIONS, *options)
    assert result.exit_code == 0, result.output
    return result


def opens(site: str | Path) -> bool:
    return "vault_oneadmin_password: p" in b2ct("vault", "view", str(site)).stdout


def test_new_stores_a_private_password_that_commands_and_ansible_can_use() -> None:
    result = new_site()
    file = STORE / "torino"
    password = file.read_text().strip()
    assert f"The vault password is in {file.absolute()}" in result.stdout
    assert len(password) >= 40
    assert password not in result.output
    assert [stat.S_IMODE(path.stat().st_mode) for path in (STORE, file)] == [0o700, 0o600]
    ansible_vault = VaultLib([("default", VaultSecret(password.encode()))])
    assert b"vault_root_password" in ansible_vault.decrypt((SITE / "vault.yml").read_bytes())
    assert "vault" not in b2ct("check", "torino").output


def test_two_sites_of_one_name_keep_their_own_passwords_when_moved_or_linked() -> None:
    new_site("a/torino")
    first_password = (STORE / "torino").read_text()
    new_site("b/torino")
    assert (STORE / "torino").read_text() == first_password != (STORE / "torino-2").read_text()
    shutil.move("b/torino", "b/milano")
    Path("b/lab").mkdir()
    Path("b/lab/vault.yml").symlink_to("../milano/vault.yml")
    assert all(map(opens, ("a/torino", "b/milano", "b/lab")))


def test_a_given_password_is_not_stored_and_wins_over_the_stored_one() -> None:
    Path("own").write_text("my own password\n")
    new_site("milano", "--vault-password-file", "own")
    assert not STORE.exists()
    new_site()
    result = b2ct("vault", "view", "torino", "--vault-password-file", "own")
    assert "the vault password is wrong" in result.stderr
    # Another site's stored password must not count as a wrong one.
    result = b2ct("check", "milano")
    assert (result.exit_code, "no vault password is given" in result.output) == (0, True)


def test_the_hand_made_shared_password_file_is_found() -> None:
    STORE.parent.mkdir(parents=True)
    shared_file = STORE.with_name("vault-password")
    shared_file.write_text("from the tutorial\n")
    new_site("torino", "--vault-password-file", str(shared_file))
    assert opens("torino")


def test_sudo_finds_the_password_of_its_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    new_site()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("root").absolute()))
    assert not Vault(VaultOptions(), SITE / "vault.yml").has_passwords
    monkeypatch.setenv("SUDO_USER", "ada")
    monkeypatch.setattr("pwd.getpwnam", lambda _: SimpleNamespace(pw_dir=str(Path.cwd())))
    assert opens("torino")


def test_inline_values_and_new_files_of_the_site_get_the_stored_password() -> None:
    new_site()
    variables = SITE / "group_vars/all/vault.yml"
    ciphertext = Vault(VaultOptions(), variables).encrypt("1234").decode()
    indented = "".join(f"  {line}\n" for line in ciphertext.splitlines())
    Path("inline.yml").write_text(f"pin: !vault |\n{indented}face: 1\n")
    assert "1234" in b2ct("vault", "view", "./inline.yml").stdout


def test_rekey_stores_the_new_password_and_keeps_the_old_one() -> None:
    new_site()
    shutil.copytree(SITE, "old/torino")
    Path("next").write_text("the next password\n")
    result = b2ct("vault", "rekey", "torino", "--new-vault-password-file", "next")
    assert f"{STORE}/torino-2" in result.output
    assert (STORE / "torino-2").read_text() == "the next password\n"
    assert all(map(opens, ("torino", "old/torino")))


def test_rekey_does_not_store_the_password_from_a_program() -> None:
    new_site()
    Path("manager").write_text("#!/bin/sh\necho from the password manager\n")
    Path("manager").chmod(0o700)
    assert not b2ct("vault", "rekey", "torino", "--new-vault-password-file", "manager").exit_code
    assert [file.name for file in STORE.iterdir()] == ["torino"]


def test_failed_rekey_does_not_name_the_new_password_as_the_vaults(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def write_to_full_disk(*_: object) -> None:
        raise MediaError("No space left on device")

    new_site()
    Path("next").write_text("the next password\n")
    monkeypatch.setattr("b2ct.commands.vault.write_if_unchanged", write_to_full_disk)
    result = b2ct("vault", "rekey", "torino", "--new-vault-password-file", "next")
    assert (result.exit_code, "torino-2" in result.output) == (2, False)
    assert opens("torino")


def test_site_works_while_its_files_have_two_stored_passwords() -> None:
    """A rekey that is killed before vault.yml leaves the same state."""
    new_site()
    variables = SITE / "group_vars/all/vault.yml"
    variables.parent.mkdir(parents=True)
    variables.write_text("pin: '1234'\n")
    Path("next").write_text("the next password\n")
    assert not b2ct("vault", "encrypt", str(variables)).exit_code
    assert not b2ct("vault", "rekey", str(variables), "--new-vault-password-file", "next").exit_code
    assert select_hosts(SITE / "site.yml", None, VaultOptions()).hosts


def test_password_restored_from_a_fat_drive_is_not_run_as_a_program() -> None:
    new_site()
    (STORE / "torino").chmod(0o755)
    assert opens("torino")


def test_mistyped_password_file_does_not_give_a_new_site_another_password(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    Path("other").write_text("of another site\n")
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", "other")
    result = run_new("torino", *REQUIRED_OPTIONS, "--vault-id", "torino@missing")
    assert (result.exit_code, SITE.exists()) == (2, False), result.output


def test_no_output_replaces_a_stored_password() -> None:
    new_site()
    result = b2ct("schema", "-o", str(STORE / "torino"))
    assert (result.exit_code, "holds a vault password" in result.stderr) == (2, True)
    assert opens("torino")


def test_a_refused_site_leaves_no_password() -> None:
    Path("file").write_text("")
    assert run_new("file/torino", *REQUIRED_OPTIONS).exit_code == 2
    assert not any(STORE.iterdir())


@pytest.mark.parametrize(
    ("config_home", "message"),
    [("a-file", "cannot store the vault password"), (SITE / "config", "inside the site")],
)
def test_no_site_is_written_without_a_safe_place_for_its_password(
    config_home: str | Path, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("a-file").touch()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path(config_home).absolute()))
    result = run_new("torino", *REQUIRED_OPTIONS)
    assert (result.exit_code, message in result.stderr) == (2, True)
    assert not SITE.exists()
