"""Test vault.yml: Ansible Vault encryption, its password sources, and that no secret leaks."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from passlib.hash import sha512_crypt

from b2ct.cli import main
from b2ct.errors import B2ctError, ProblemsError
from b2ct.inventory import needed_secrets
from b2ct.inventory.secrets import check_required_secret, check_secret
from b2ct.load import Secrets, VaultOptions, check_vault, load_secrets, load_site
from b2ct.load.hashing import grub_pbkdf2
from tests.support.ansible.inventory import ansible
from tests.support.sites.encrypted_vault import PASSWORD, encrypted
from tests.support.sites.site_texts import BASE
from tests.support.sites.vaults import vault_texts

pytestmark = pytest.mark.integration

PLAINTEXT = """\
vault_root_password: the-root-password
vault_admin_passwords:
  ada: the-password-of-ada
vault_bootloader_password: the-boot-password
vault_oneadmin_password: the-cloud-password
"""
EXAMPLE = Path(__file__).parents[3] / "inventories" / "example"


def inline_vault(text: str) -> str:
    """Return ``text`` as an inline ``!vault`` YAML value."""
    body = "\n".join(f"      {line}" for line in encrypted(text).decode().splitlines())
    return f"!vault |\n{body}"


@pytest.fixture
def site_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder with site.yml and a vault password file, but no vault.yml yet."""
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "site.yml").write_text(BASE)
    (tmp_path / "password").write_text(PASSWORD + "\n")
    return tmp_path


def load_vault(
    site_dir: Path, content: bytes | str, options: VaultOptions | None = None
) -> Secrets:
    """Write ``content`` to vault.yml and load it, by default with the right password."""
    raw = content if isinstance(content, bytes) else content.encode()
    (site_dir / "vault.yml").write_bytes(raw)
    if options is None:
        options = VaultOptions(password_files=(str(site_dir / "password"),))
    return load_secrets(site_dir, load_site(site_dir), options)


def load_error(site_dir: Path, content: bytes | str, options: VaultOptions | None = None) -> str:
    """Load a vault that must be rejected, and return the error text."""
    with pytest.raises(B2ctError) as caught:
        load_vault(site_dir, content, options)
    if isinstance(caught.value, ProblemsError):
        return "\n".join(str(problem) for problem in caught.value.problems)
    return f"{caught.value.message}; {caught.value.hint}"


def distinct_passwords(secrets: Secrets) -> tuple[str, ...]:
    """Return the distinct root, bootloader and admin passwords, in that order."""
    values = (secrets.root_password, secrets.bootloader_password, *secrets.admin_passwords.values())
    return tuple(dict.fromkeys(secret.get_secret_value() for secret in values if secret))


def test_encrypted_file_yields_hashes_and_hides_passwords_in_repr(site_dir: Path) -> None:
    secrets = load_vault(site_dir, encrypted(PLAINTEXT))
    assert set(distinct_passwords(secrets)) == {
        "the-root-password",
        "the-password-of-ada",
        "the-boot-password",
    }
    for account, password in (("root", "the-root-password"), ("ada", "the-password-of-ada")):
        hashed = secrets.hashed(account)
        assert hashed is not None
        assert sha512_crypt.verify(password, hashed)
    assert secrets.hashed("bob") is None
    assert str(secrets.bootloader_hash()).startswith("grub.pbkdf2.sha512.10000.")
    for text in distinct_passwords(secrets):
        assert text not in repr(secrets)


def test_inline_encrypted_values_are_decrypted(site_dir: Path) -> None:
    root_password = "not a common one"
    ada_password = "nor this one"
    text = (
        f"vault_root_password: {inline_vault(root_password)}\nvault_admin_passwords:\n  ada:"
        f" {inline_vault(ada_password)}\n"
    )
    secrets = load_vault(site_dir, text)
    assert distinct_passwords(secrets) == (root_password, ada_password)


def test_no_vault_means_no_passwords(site_dir: Path) -> None:
    secrets = load_secrets(site_dir / "site.yml", load_site(site_dir))
    assert secrets.hashed("root") is None
    assert secrets.bootloader_hash() is None
    assert distinct_passwords(secrets) == ()


def test_hashes_are_stable_and_salted_per_account_and_site() -> None:
    from pydantic import SecretStr

    def secrets_of_site(name: str) -> Secrets:
        same_password = SecretStr("same")
        return Secrets(name, same_password, {"ada": same_password})

    assert secrets_of_site("a").hashed("root") == secrets_of_site("a").hashed("root")
    salts = {
        str(secrets_of_site(name).hashed(account)).split("$")[3]
        for name in ("a", "b")
        for account in ("root", "ada")
    }
    assert len(salts) == 4


@pytest.mark.parametrize(
    "source",
    ["b2ct_variable", "ansible_variable", "identity_list", "vault_id", "program", "ask"],
)
def test_every_source_of_the_vault_password_works(
    source: str, site_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = str(site_dir / "password")
    options = VaultOptions()
    if source == "b2ct_variable":
        monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", file)
    elif source == "ansible_variable":
        monkeypatch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", file)
    elif source == "identity_list":
        monkeypatch.setenv("ANSIBLE_VAULT_IDENTITY_LIST", f"prod@{file}")
    elif source == "vault_id":
        options = VaultOptions(ids=(f"prod@{file}",))
    elif source == "program":
        program = site_dir / "password-program"
        program.write_text(f"#!/bin/sh\necho '{PASSWORD}'\n")
        program.chmod(0o755)
        options = VaultOptions(password_files=(str(program),))
    else:
        monkeypatch.setattr("getpass.getpass", lambda *_args, **_kwargs: PASSWORD)
        options = VaultOptions(ask=True)
    vault_id = "prod" if source in {"identity_list", "vault_id"} else None
    secrets = load_vault(site_dir, encrypted(PLAINTEXT, vault_id=vault_id), options)
    assert secrets.hashed("root") is not None


def test_ansible_cfg_names_the_password_file(site_dir: Path) -> None:
    """Ansible reads ansible.cfg once per process, so this test starts a new process."""
    (site_dir / "vault.yml").write_bytes(encrypted(PLAINTEXT))
    (site_dir / "ansible.cfg").write_text("[defaults]\nvault_password_file = ./password\n")
    site_dir.chmod(0o755)
    code = (
        "import sys; sys.path.insert(0, sys.argv[2]); from pathlib import Path;"
        "from b2ct.load import load_secrets, load_site;"
        "p = Path(sys.argv[1]); print(len(load_secrets(p, load_site(p)).admin_passwords))"
    )
    root = str(Path(__file__).parents[3])
    result = subprocess.run(
        [sys.executable, "-c", code, str(site_dir), root],
        cwd=site_dir,
        capture_output=True,
        text=True,
        check=True,
    )
    assert result.stdout.strip() == "1"


def test_wrong_and_missing_password_files_are_skipped(site_dir: Path) -> None:
    (site_dir / "other").write_text("something else")
    files = (str(site_dir / "other"), str(site_dir / "missing"), str(site_dir / "password"))
    assert load_vault(site_dir, encrypted(PLAINTEXT), VaultOptions(password_files=files)).hashed(
        "root"
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (PLAINTEXT, "vault.yml: is not encrypted; encrypt it with: b2ct vault encrypt"),
        (
            f"vault_root_password: {inline_vault('x')}\nvault_admin_passwords: {{ada: clear}}\n",
            "vault.yml:8: the value of vault_admin_passwords.ada is not encrypted;"
            " encrypt it with: b2ct vault encrypt",
        ),
        (
            encrypted("vault_root_pasword: x\n"),
            "unknown variable 'vault_root_pasword'; did you mean 'vault_root_password'?",
        ),
        (
            encrypted("vault_admin_passwords: {adda: x}\n"),
            "vault_admin_passwords: 'adda' is not an admin of the site; did you mean 'ada'?",
        ),
        (encrypted("vault_root_password:\n"), "vault_root_password is empty"),
        (encrypted("vault_root_password: [x]\n"), "vault_root_password must be one text"),
        (encrypted('vault_root_password: "a\\nb"\n'), "holds a control character"),
        (encrypted("vault_admin_passwords: x\n"), "must map names to passwords"),
        (encrypted("- x\n"), "this is not a mapping of variables"),
        (encrypted("vault_bootloader_password: pä\n"), "use ASCII characters only"),
        (encrypted("a: 'b\n"), "line 2 of its decrypted text is not valid YAML"),
        (encrypted("vault_admin_passwords:\n\tada: x\n"), "text: this line is indented with a tab"),
        (encrypted("a: b\nvault_root_password:\u00a0x\n"), "has a non-breaking or invisible space"),
        (encrypted("vault_admin_passwords: {ada: p,a=1,b=2: x}\n"), "is not valid YAML"),
        (encrypted(PLAINTEXT, "another password"), "the vault password is wrong"),
        (encrypted(PLAINTEXT)[:-80], "its encrypted text is damaged; restore it"),
        (b"$ANSIBLE_VAULT;1.1;AES256\n0000\n", "its encrypted text is damaged"),
        (b"$ANSIBLE_VAULT;\nzz", "its encrypted text is damaged"),
    ],
)
def test_vault_errors_are_reported_without_leaking_secrets(
    content: bytes | str, message: str, site_dir: Path
) -> None:
    error = load_error(site_dir, content)
    assert message in error
    assert "123456" not in error
    assert "the-root-password" not in error


def test_missing_vault_password_is_reported_with_hint(site_dir: Path) -> None:
    error = load_error(site_dir, encrypted(PLAINTEXT), VaultOptions())
    assert "is encrypted and no vault password is given; set B2CT_VAULT_PASSWORD_FILE" in error


def test_missing_password_file_is_reported(site_dir: Path) -> None:
    error = load_error(
        site_dir, encrypted(PLAINTEXT), VaultOptions(password_files=("/nowhere/password",))
    )
    assert "/nowhere/password was not found" in error


def test_the_example_vault_opens_with_the_example_password() -> None:
    options = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
    secrets = load_secrets(EXAMPLE, load_site(EXAMPLE), options)
    assert secrets.hashed("root") is not None
    assert secrets.hashed("ada") is not None
    assert all(len(text) >= 16 for text in vault_texts(EXAMPLE, EXAMPLE / "vault-password.example"))


def _vault_problems(site_dir: Path, text: str) -> str:
    """Encrypt ``text`` as vault.yml, check it, and return its problems as text, if any."""
    (site_dir / "vault.yml").write_bytes(encrypted(text))
    options = VaultOptions(password_files=(str(site_dir / "password"),))
    try:
        notes = check_vault(site_dir, load_site(site_dir), options)
    except ProblemsError as error:
        return "\n".join(str(problem) for problem in error.problems)
    assert notes == ()
    return ""


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("vault_root_password: a", "vault_root_password is too short: it has 1 character; give"),
        ("vault_bootloader_password: qwertzu", "it has 7 characters; give one of 8"),
        ("vault_admin_passwords: {ada: b}", "vault_admin_passwords.ada is too short"),
        ("vault_root_password: Change-Me!", "vault_root_password is a placeholder;"),
        ("vault_root_password: Summer2026!", "vault_root_password is easy to guess"),
    ],
)
def test_weak_login_password_stops_check_and_media_but_nothing_else(
    text: str, message: str, site_dir: Path
) -> None:
    assert len(distinct_passwords(load_vault(site_dir, encrypted(text)))) == 1
    assert message in _vault_problems(site_dir, text)
    for command in (["kickstart"], ["oemdrv", "--all", "-o", str(site_dir / "oemdrv.img")]):
        options = [str(site_dir), f"--vault-password-file={site_dir / 'password'}"]
        result = CliRunner().invoke(main, [command[0], *options, *command[1:]])
        assert (result.exit_code, message in result.stderr) == (2, True)


def test_weak_backup_password_fails_the_check_but_still_opens_the_backups(site_dir: Path) -> None:
    text = "vault_backup_password: abcd1234abcd1234\n"
    assert "vault_backup_password is easy to guess" in _vault_problems(site_dir, text)
    secrets = load_vault(site_dir, encrypted(text))
    assert secrets.backup_password.get_secret_value() == "abcd1234abcd1234"
    assert secrets.weak_logins == ()


DB_PASSWORD_LINE = "vault_opennebula_db_password: correct-horse\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (DB_PASSWORD_LINE + "vault_oneadmin_password: battery-staple\n", ""),
        (DB_PASSWORD_LINE, "vault.yml: vault_oneadmin_password is missing: the password of"
         " oneadmin, the administrator of OpenNebula; add it with: b2ct vault edit "),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: short\n",
         "vault_oneadmin_password is too short"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: with blanks in it\n", "holds a blank"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: <your password here>\n", "holds a blank"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: your-new-password\n", "is a placeholder"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: xxxxxxxxxxxxxxxx\n", "is a placeholder"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: 012345\n", "it has 6 characters"),
        (DB_PASSWORD_LINE + "vault_oneadmin_password: 123456789012\n", "is easy to guess"),
    ],
)  # fmt: skip
def test_password_required_by_a_role_is_validated(text: str, message: str, site_dir: Path) -> None:
    """An empty ``message`` means that the password is accepted."""
    problems = _vault_problems(site_dir, text)
    assert message in problems
    assert bool(message) == bool(problems)


@pytest.mark.parametrize("name", ["vault_oneadmin_password", "opennebula_frontend_password"])
def test_required_secret_may_be_set_in_group_vars(name: str, site_dir: Path) -> None:
    (site_dir / "group_vars").mkdir()
    (site_dir / "group_vars" / "all.yml").write_text(f"{name}: battery-staple\n")
    assert _vault_problems(site_dir, DB_PASSWORD_LINE) == ""


def test_needed_secrets_lists_users_and_fenced_nodes_by_name() -> None:
    needed = {need.name: need.keys for need in needed_secrets(load_site(EXAMPLE))}
    assert needed["vault_opennebula_user_passwords"] == ("belle",)
    fenced_nodes = {"control1", "control2", "node1", "node2", "node3"}
    assert set(needed["vault_fence_passwords"]) == fenced_nodes


def test_placeholder_check_does_not_hang_on_long_password() -> None:
    """The text is almost a repeated placeholder word, which could make a regex backtrack."""
    text = "password" * 5000 + "1"
    (problem,) = check_secret(("vault_root_password",), text, "vault.yml")
    assert "is easy to guess" in problem.message


def test_generic_secret_is_described_by_name_and_may_be_short() -> None:
    """For a secret that has no rules of its own, the description is derived from its name."""
    (fault,) = check_required_secret("vault_log_server_password", None, "vault.yml")
    assert fault.message == "vault_log_server_password is missing: the password of log server"
    assert list(check_required_secret("vault_log_server_password", "short", "vault.yml")) == []


NUMBER_LIKE_TEXTS = (
    "01234567",
    "1e500000",
    "12:30:45",
    "1_000_000",
    "2024-01-01",
    "2024-99-99",
    "1234.5600",
)


@pytest.mark.parametrize("password", NUMBER_LIKE_TEXTS)
def test_number_like_password_is_read_verbatim(site_dir: Path, password: str) -> None:
    text = f"vault_root_password: &p {password} # é\nvault_admin_passwords: {{ada: *p}}\n"
    secrets = load_vault(site_dir, encrypted(text))
    assert distinct_passwords(secrets) == (password,)
    assert secrets.admin_passwords["ada"].get_secret_value() == password


@pytest.mark.slow
def test_ansible_inventory_also_reads_passwords_verbatim(site_dir: Path) -> None:
    """Ansible gets number-like passwords and names as typed, but ``false`` stays a boolean.

    The inventory also refuses a vault with a newer format.
    """
    passwords = {f"n{index}": text for index, text in enumerate((*NUMBER_LIKE_TEXTS, "yes", "="))}
    passwords |= {"no": "0123", "007": "0x1F"}
    pairs = ", ".join(f"{name}: {text}" for name, text in {"é": "é", **passwords}.items())
    text = f"vault_fence_passwords: {{{pairs}}}\r\nvault_own_password: 0123\nvault_on: false\n"

    def run_inventory(plaintext: str) -> subprocess.CompletedProcess[str]:
        (site_dir / "vault.yml").write_bytes(encrypted(plaintext))
        argv = ("-i", "site.yml", "--host", "node1", "--vault-password-file", "password")
        return ansible("ansible-inventory", *argv, cwd=site_dir)

    (site_dir / "site.yml").write_text(BASE, encoding="utf-8-sig")
    result = run_inventory(text)
    host_vars = json.loads(
        result.stdout, object_hook=lambda mapping: mapping.get("__ansible_unsafe", mapping)
    )
    assert host_vars["vault_fence_passwords"] == {"é": "é", **passwords}
    assert (host_vars["vault_own_password"], host_vars["vault_on"]) == ("0123", False)
    assert "has format 2" in run_inventory("b2ct_vault_format: 2\n").stderr


def test_valid_hashes_are_used_as_is_and_others_rejected(site_dir: Path) -> None:
    hashed = sha512_crypt.using(rounds=5000).hash("the-root-password")
    grub_hash = grub_pbkdf2("the-boot-password", "elsewhere")
    text = f"vault_root_password: {hashed}\nvault_admin_passwords:\n  ada: {hashed}\n"
    secrets = load_vault(site_dir, encrypted(f"{text}vault_bootloader_password: {grub_hash}\n"))
    assert secrets.hashed("root") == secrets.hashed("ada") == hashed
    assert secrets.bootloader_hash() == grub_hash
    for bad_hash in (hashed[:-1], grub_hash, f"$1$saltsalt${'a' * 22}"):
        message = load_error(site_dir, encrypted(f"vault_root_password: {bad_hash}\n"))
        assert "is a hash that is cut, weak or of another kind" in message


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("vault_oneadmin_password", "holds a hash, which would become the password"),
        ("vault_root_password", "yescrypt, which AlmaLinux 8 cannot read"),
    ],
)
def test_hash_that_its_consumer_cannot_use_is_reported(
    site_dir: Path, name: str, message: str
) -> None:
    """The value is a yescrypt hash: oneadmin needs a plain password, and EL 8 lacks yescrypt."""
    text = BASE.replace("almalinux-9", "almalinux-8") + "opennebula: {version: 6.10}"
    (site_dir / "site.yml").write_text(text)
    loaded = load_site(site_dir)
    (site_dir / "vault.yml").write_bytes(encrypted(f"{name}: $y$j9T${'a' * 22}${'b' * 43}\n"))
    options = VaultOptions(password_files=(str(site_dir / "password"),))
    with pytest.raises(ProblemsError) as caught:
        check_vault(site_dir, loaded, options)
    assert any(message in problem.message for problem in caught.value.problems)


@pytest.mark.parametrize(
    "line", ["vault_root_password: !hush-hush", "vault_admin_passwords: {ada: long-enough,hush}"]
)
def test_unquoted_special_password_is_refused_without_echoing_it(site_dir: Path, line: str) -> None:
    """YAML reads ``!`` as a tag and ``,`` as a separator; "hush" is part of the password."""
    message = load_error(site_dir, encrypted(line))
    assert "put a password with special characters in single quotes" in message
    assert "hush" not in message


def test_a_newer_format_is_refused(site_dir: Path) -> None:
    for content in (
        encrypted("vault_root_password: [\nb2ct_vault_format: 2\n"),
        f"b2ct_vault_format: 2\nvault_root_password: {inline_vault('x')}\n",
    ):
        assert load_error(site_dir, content).endswith("reads only format 1; install a newer b2ct")
    assert load_vault(site_dir, encrypted(f"b2ct_vault_format: 1\n{PLAINTEXT}")).hashed("root")
