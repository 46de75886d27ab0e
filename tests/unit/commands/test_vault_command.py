"""`b2ct vault` never loses a vault or an edit, and needs no program of Ansible on the PATH."""

from __future__ import annotations

import contextlib
import os
import resource
import signal
import subprocess
import sys
from pathlib import Path

import pexpect
import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.integration

B2CT = [sys.executable, "-c", "from b2ct.cli import main; main()"]
TEXT = "vault_pin: first\n"


def ansible_vault(password: str = "old") -> VaultLib:
    return VaultLib([("default", VaultSecret(f"the {password} password".encode()))])


def set_editor(script: str) -> None:
    Path("editor").write_text(f"#!/bin/sh\nPATH={os.defpath}\n{script}\n")


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return an empty site folder; set up password files and an editor that appends a line."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "inventories/torino").mkdir(parents=True)
    for name in ("old", "new", "other"):
        (tmp_path / name).write_text(f"the {name} password\n")
    editor = tmp_path / "editor"
    editor.write_text('#!/bin/sh\necho "# line" >> "$1"\n')
    editor.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path / "nothing"))
    monkeypatch.setenv("EDITOR", str(editor))
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(tmp_path / "old"))
    monkeypatch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", str(tmp_path / "other"))
    return tmp_path / "inventories/torino"


def run_vault(*args: str):
    return CliRunner().invoke(main, ["vault", *args])


@pytest.fixture
def vault(site: Path) -> Path:
    """Return a vault.yml that Ansible has encrypted."""
    file = site / "vault.yml"
    file.write_bytes(ansible_vault().encrypt(TEXT))
    return file


@pytest.mark.main_path
def test_vault_can_be_created_edited_rekeyed_and_viewed(site: Path) -> None:
    """The fake editor appends a line on create and on edit. Rekeying voids the old password."""
    file = site / "vault.yml"
    assert run_vault("create", "torino").exit_code == 0
    assert file.stat().st_mode & 0o777 == 0o600
    assert run_vault("edit", str(file)).exit_code == 0
    assert (
        run_vault("rekey", str(site / "site.yml"), "--new-vault-password-file=new").exit_code == 0
    )
    assert ansible_vault("new").decrypt(file.read_bytes()) == b"# line\n# line\n"
    assert run_vault("view", "torino").exit_code == 2
    assert run_vault("view", "torino", "--vault-password-file", "new").stdout == "# line\n# line\n"


def test_missing_vault_unknown_site_and_existing_vault_are_reported(site: Path) -> None:
    assert "b2ct vault create" in run_vault("edit", "torino").stderr
    assert "there is no site" in run_vault("create", "milano").stderr
    (site / "vault.yml").write_text("kept")
    result = run_vault("create", "torino")
    assert (result.exit_code, (site / "vault.yml").read_text()) == (2, "kept")
    assert "b2ct vault edit" in result.stderr


@pytest.mark.parametrize("action", ["edit", "encrypt", "rekey"])
def test_vault_survives_a_write_that_is_cut_short(vault: Path, action: str) -> None:
    text = (TEXT + "# padding\n" * 100).encode()
    before = text if action == "encrypt" else ansible_vault().encrypt(text)
    vault.write_bytes(before)
    options = ["--new-vault-password-file=new"] if action == "rekey" else []
    result = subprocess.run(
        [*B2CT, "vault", action, "torino", *options],
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (2048, 2048)),
        env=os.environ | {"PYTHONDONTWRITEBYTECODE": "1"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, "File too large" in result.stderr) == (2, True), result.stderr
    assert vault.read_bytes() == before
    assert list(vault.parent.iterdir()) == [vault]


def test_rekey_includes_the_variables_that_have_the_same_password(vault: Path) -> None:
    folder = vault.parent / "group_vars"
    folder.mkdir()
    foreign = ansible_vault("other").encrypt(TEXT)
    (folder / "own.yml").write_bytes(ansible_vault().encrypt(TEXT))
    (folder / "foreign.yml").write_bytes(foreign)
    (folder / "link.yml").symlink_to(vault)
    result = run_vault("rekey", "torino", "--new-vault-password-file=new")
    assert result.exit_code == 0
    assert "foreign.yml as it is" in result.output
    assert (folder / "foreign.yml").read_bytes() == foreign
    for file in (folder / "own.yml", vault):
        assert ansible_vault("new").decrypt(file.read_bytes()).decode() == TEXT


def test_rekey_keeps_a_hard_linked_backup_a_symbolic_link_and_the_mode(vault: Path) -> None:
    real = vault.rename("real.yml")
    real.chmod(0o640)
    vault.symlink_to(real.absolute())
    os.link(real, "backup")
    assert run_vault("rekey", "torino", "--new-vault-password-file=new").exit_code == 0
    assert ansible_vault().decrypt(Path("backup").read_bytes()).decode() == TEXT
    assert ansible_vault("new").decrypt(real.read_bytes()).decode() == TEXT
    assert (vault.is_symlink(), real.stat().st_mode & 0o777) == (True, 0o640)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("""echo 'vault_x: "hush' >> "$1" """, "not valid YAML"),
        ('echo "vault_pin: hush" >> "$1"', "vault_pin"),
        ('echo hush > "$1"', "not a mapping"),
        ('echo "vault_x: hush" >> "$1"; exit 1', "exit code 1"),
        (': > "$1"', "empty"),
        ('rm "$1"', "empty"),
    ],
)
def test_bad_edit_is_not_saved(vault: Path, script: str, reason: str) -> None:
    before = vault.read_bytes()
    set_editor(script)
    result = run_vault("edit", "torino")
    assert (result.exit_code, vault.read_bytes()) == (2, before)
    assert reason in result.stderr
    assert "hush" not in result.output


def test_in_a_terminal_a_bad_edit_is_opened_again(vault: Path) -> None:
    set_editor("""grep -q vault_x "$1" && echo ']' >> "$1" || printf 'vault_x: [1' >> "$1" """)
    child = pexpect.spawn(B2CT[0], [*B2CT[1:], "vault", "edit", "torino"], timeout=LONG_TIMEOUT_S)
    child.expect("Open the editor again")
    child.sendline("")
    child.expect(pexpect.EOF)
    assert child.wait() == 0
    assert ansible_vault().decrypt(vault.read_bytes()).decode() == f"{TEXT}vault_x: [1]\n"


def test_both_of_two_concurrent_edits_are_kept(vault: Path) -> None:
    theirs = ansible_vault().encrypt("vault_pin: theirs\n")
    Path("theirs").write_bytes(theirs)
    set_editor(f'cp theirs {vault}; echo "vault_x: mine" >> "$1"')
    result = run_vault("edit", "torino")
    assert (result.exit_code, vault.read_bytes()) == (2, theirs)
    assert run_vault("view", result.stderr.split()[-1]).stdout == f"{TEXT}vault_x: mine\n"


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM, signal.SIGKILL])
def test_no_plain_text_remains_after_a_signal(vault: Path, number: int) -> None:
    before = vault.read_bytes()
    set_editor('cp "$1" "$1~"; echo "$1" > part; mv part opened; exec sleep 600')
    with subprocess.Popen([*B2CT, "vault", "edit", "torino"], start_new_session=True) as process:
        try:
            until("the editor starts", Path("opened").exists)
            copy = Path(Path("opened").read_text().strip())
            assert copy.read_text() == TEXT
            process.send_signal(number)
            process.wait()
            until("the plain text is gone", lambda: not copy.parent.exists())
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    assert vault.read_bytes() == before


def inline(text: str) -> str:
    lines = ansible_vault().encrypt(text).decode().split()
    return "!vault |\n" + "".join(f"      {line}\n" for line in lines)


def read_inline(file: Path, password: str = "old") -> object:
    """Return a file's data, in which Ansible has decrypted each ``!vault`` value to a tuple."""

    class Loader(yaml.SafeLoader):
        pass

    library = ansible_vault(password)
    Loader.add_constructor("!vault", lambda _, node: (library.decrypt(node.value).decode(),))
    return Loader(file.read_text()).get_single_data()


def test_values_that_are_encrypted_one_by_one_stay_so(vault: Path) -> None:
    key = 'a "key"\n\u2028é\n'
    kept = f"# a comment\nplain: 3\nvault_key: &key {inline(key)}\ncopy: *key\n"
    vault.write_text(f"{kept}vault_users:\n  ada: {inline('first')}")
    set_editor("""sed -i s/first/second/ "$1"; echo 'vault_new: {a: 12} # note' >> "$1" """)
    assert run_vault("edit", "torino").exit_code == 0
    expected = {
        "plain": 3,
        "vault_key": (key,),
        "copy": (key,),
        "vault_users": {"ada": ("second",)},
        "vault_new": {"a": ("12",)},
    }
    assert read_inline(vault) == expected
    assert "# a comment\n" in vault.read_text()
    assert kept.split()[-3] in vault.read_text()
    assert yaml.safe_load(run_vault("view", "torino").stdout)["vault_key"] == key
    assert run_vault("rekey", "torino", "--new-vault-password-file=new").exit_code == 0
    assert read_inline(vault, "new") == expected


def test_encrypt_covers_a_plain_value_among_encrypted_ones(vault: Path) -> None:
    vault.write_text(f"vault_a: plain  # note\nvault_b: {inline('hidden')}")
    assert run_vault("encrypt", "torino").exit_code == 0
    assert read_inline(vault) == {"vault_a": ("plain",), "vault_b": ("hidden",)}


def test_new_vault_gets_no_other_password_if_the_named_file_is_missing(site: Path) -> None:
    assert run_vault("create", "torino", "--vault-password-file=typo").exit_code == 2
    assert not (site / "vault.yml").exists()


@pytest.mark.parametrize(("repeated", "password"), [("new", "new"), ("nwe", "old")])
def test_typed_new_password_must_be_repeated(vault: Path, repeated: str, password: str) -> None:
    child = pexpect.spawn(B2CT[0], [*B2CT[1:], "vault", "rekey", "torino"], timeout=LONG_TIMEOUT_S)
    for prompt, word in (("New vault password", "new"), ("Confirm", repeated)):
        child.expect(prompt)
        child.sendline(f"the {word} password")
    child.expect(pexpect.EOF)
    assert child.wait() == (0 if password == "new" else 2)
    assert ansible_vault(password).decrypt(vault.read_bytes()).decode() == TEXT


def test_view_prints_only_the_named_password(site: Path) -> None:
    text = "vault_pin: '0123'\nvault_admin_passwords: {ada.l: \"it's: mine\"}\n"
    (site / "vault.yml").write_bytes(ansible_vault().encrypt(text))
    assert run_vault("view", "torino", "vault_pin").stdout == "0123\n"
    assert run_vault("view", "torino", "vault_admin_passwords.ada.l").stdout == "it's: mine\n"
    unknown = run_vault("view", "torino", "pin")
    assert (unknown.exit_code, "0123" in unknown.output) == (2, False)
    assert "it has: vault_pin, vault_admin_passwords.ada.l" in unknown.stderr
