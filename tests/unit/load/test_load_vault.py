"""vault.yml: Ansible's encryption, Ansible's ways to give the password, nothing in clear."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from passlib.hash import sha512_crypt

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

CLEAR = """\
vault_root_password: the-root-password
vault_admin_passwords:
  ada: the-password-of-ada
vault_bootloader_password: the-boot-password
vault_oneadmin_password: the-cloud-password
"""
EXAMPLE = Path(__file__).parents[3] / "inventories" / "example"


def inline(text: str) -> str:
    body = "\n".join(f"      {line}" for line in encrypted(text).decode().splitlines())
    return f"!vault |\n{body}"


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "site.yml").write_text(BASE)
    (tmp_path / "password").write_text(PASSWORD + "\n")
    return tmp_path


def load(site: Path, content: bytes | str, options: VaultOptions | None = None) -> Secrets:
    raw = content if isinstance(content, bytes) else content.encode()
    (site / "vault.yml").write_bytes(raw)
    if options is None:
        options = VaultOptions(password_files=(str(site / "password"),))
    return load_secrets(site, load_site(site), options)


def refused(site: Path, content: bytes | str, options: VaultOptions | None = None) -> str:
    with pytest.raises(B2ctError) as caught:
        load(site, content, options)
    if isinstance(caught.value, ProblemsError):
        return "\n".join(str(problem) for problem in caught.value.problems)
    return f"{caught.value.message}; {caught.value.hint}"


def passwords(secrets: Secrets) -> tuple[str, ...]:
    """Return the different passwords that were read."""
    read = (secrets.root_password, secrets.bootloader_password, *secrets.admin_passwords.values())
    return tuple(dict.fromkeys(one.get_secret_value() for one in read if one))


def test_whole_file(site: Path) -> None:
    secrets = load(site, encrypted(CLEAR))
    assert set(passwords(secrets)) == {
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
    for text in passwords(secrets):
        assert text not in repr(secrets)


def test_inline_values(site: Path) -> None:
    root = "not a common one"
    ada = "nor this one"
    text = f"vault_root_password: {inline(root)}\nvault_admin_passwords:\n  ada: {inline(ada)}\n"
    secrets = load(site, text)
    assert passwords(secrets) == (root, ada)


def test_no_vault_means_no_passwords(site: Path) -> None:
    secrets = load_secrets(site / "site.yml", load_site(site))
    assert secrets.hashed("root") is None
    assert secrets.bootloader_hash() is None
    assert passwords(secrets) == ()


def test_hashes_are_the_same_each_time_and_differ_by_account_and_site() -> None:
    from pydantic import SecretStr

    def secrets(name: str) -> Secrets:
        same = SecretStr("same")
        return Secrets(name, same, {"ada": same})

    assert secrets("a").hashed("root") == secrets("a").hashed("root")
    salts = {
        str(secrets(name).hashed(account)).split("$")[3]
        for name in ("a", "b")
        for account in ("root", "ada")
    }
    assert len(salts) == 4


@pytest.mark.parametrize(
    "way",
    ["b2ct_variable", "ansible_variable", "identity_list", "vault_id", "program", "ask"],
)
def test_ways_to_give_the_password(way: str, site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = str(site / "password")
    options = VaultOptions()
    if way == "b2ct_variable":
        monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", file)
    elif way == "ansible_variable":
        monkeypatch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", file)
    elif way == "identity_list":
        monkeypatch.setenv("ANSIBLE_VAULT_IDENTITY_LIST", f"prod@{file}")
    elif way == "vault_id":
        options = VaultOptions(ids=(f"prod@{file}",))
    elif way == "program":
        program = site / "password-program"
        program.write_text(f"#!/bin/sh\necho '{PASSWORD}'\n")
        program.chmod(0o755)
        options = VaultOptions(password_files=(str(program),))
    else:
        monkeypatch.setattr("getpass.getpass", lambda *_args, **_kwargs: PASSWORD)
        options = VaultOptions(ask=True)
    vault_id = "prod" if way in {"identity_list", "vault_id"} else None
    secrets = load(site, encrypted(CLEAR, vault_id=vault_id), options)
    assert secrets.hashed("root") is not None


def test_ansible_cfg_names_the_password_file(site: Path) -> None:
    """ansible.cfg is read once per process, so this takes one of its own."""
    (site / "vault.yml").write_bytes(encrypted(CLEAR))
    (site / "ansible.cfg").write_text("[defaults]\nvault_password_file = ./password\n")
    site.chmod(0o755)
    code = (
        "import sys; sys.path.insert(0, sys.argv[2]); from pathlib import Path;"
        "from b2ct.load import load_secrets, load_site;"
        "p = Path(sys.argv[1]); print(len(load_secrets(p, load_site(p)).admin_passwords))"
    )
    root = str(Path(__file__).parents[3])
    done = subprocess.run(
        [sys.executable, "-c", code, str(site), root],
        cwd=site,
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.strip() == "1"


def test_a_later_password_may_fit(site: Path) -> None:
    (site / "other").write_text("something else")
    files = (str(site / "other"), str(site / "missing"), str(site / "password"))
    assert load(site, encrypted(CLEAR), VaultOptions(password_files=files)).hashed("root")


@pytest.mark.parametrize(
    ("content", "told"),
    [
        (CLEAR, "vault.yml: is not encrypted; encrypt it with: b2ct vault encrypt"),
        (
            f"vault_root_password: {inline('x')}\nvault_admin_passwords: {{ada: clear}}\n",
            "vault.yml:8: the value of vault_admin_passwords.ada is not encrypted;"
            " encrypt the file with: b2ct vault encrypt",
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
        (encrypted(CLEAR, "another password"), "the vault password is wrong"),
        (encrypted(CLEAR)[:-80], "its encrypted text is damaged; restore it"),
        (b"$ANSIBLE_VAULT;1.1;AES256\n0000\n", "its encrypted text is damaged"),
        (b"$ANSIBLE_VAULT;\nzz", "its encrypted text is damaged"),
    ],
)
def test_faults_are_told_without_a_secret(content: bytes | str, told: str, site: Path) -> None:
    text = refused(site, content)
    assert told in text
    assert "123456" not in text
    assert "the-root-password" not in text


def test_no_password_given(site: Path) -> None:
    text = refused(site, encrypted(CLEAR), VaultOptions())
    assert "is encrypted and no vault password is given; set B2CT_VAULT_PASSWORD_FILE" in text


def test_password_file_missing(site: Path) -> None:
    text = refused(site, encrypted(CLEAR), VaultOptions(password_files=("/nowhere/password",)))
    assert "/nowhere/password was not found" in text


def test_the_example_vault_opens_with_the_example_password() -> None:
    options = VaultOptions(password_files=(str(EXAMPLE / "vault-password.example"),))
    secrets = load_secrets(EXAMPLE, load_site(EXAMPLE), options)
    assert secrets.hashed("root") is not None
    assert secrets.hashed("ada") is not None
    assert all(len(text) >= 16 for text in vault_texts(EXAMPLE, EXAMPLE / "vault-password.example"))


def _checked(site: Path, text: str) -> str:
    (site / "vault.yml").write_bytes(encrypted(text))
    options = VaultOptions(password_files=(str(site / "password"),))
    try:
        notes = check_vault(site, load_site(site), options)
    except ProblemsError as error:
        return "\n".join(str(problem) for problem in error.problems)
    assert notes == ()
    return ""


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("vault_root_password: a", "vault_root_password is too short: it has 1 character; give"),
        ("vault_bootloader_password: qwertzu", "it has 7 characters; give one of 8"),
        ("vault_admin_passwords: {ada: b}", "vault_admin_passwords.ada is too short"),
        ("vault_root_password: Change-Me!", "vault_root_password is a placeholder;"),
    ],
)
def test_a_weak_password_of_a_login_works_and_gets_a_note(text: str, told: str, site: Path) -> None:
    assert len(passwords(load(site, encrypted(text)))) == 1
    options = VaultOptions(password_files=(str(site / "password"),))
    notes = "\n".join(map(str, check_vault(site, load_site(site), options)))
    assert told in notes
    assert "for b2ct deploy, vault_oneadmin_password is missing" in notes


DATABASE = "vault_opennebula_db_password: correct-horse\n"


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (DATABASE + "vault_oneadmin_password: battery-staple\n", ""),
        (DATABASE, "vault.yml: vault_oneadmin_password is missing: the password of oneadmin,"
         " the administrator of OpenNebula; add it with: b2ct vault edit "),
        (DATABASE + "vault_oneadmin_password: short\n", "vault_oneadmin_password is too short"),
        (DATABASE + "vault_oneadmin_password: with blanks in it\n", "holds a blank"),
        (DATABASE + "vault_oneadmin_password: <your password here>\n", "holds a blank"),
        (DATABASE + "vault_oneadmin_password: your-new-password\n", "is a placeholder"),
        (DATABASE + "vault_oneadmin_password: xxxxxxxxxxxxxxxx\n", "is a placeholder"),
        (DATABASE + "vault_oneadmin_password: 012345\n", "it has 6 characters"),
    ],
)  # fmt: skip
def test_what_a_role_will_want_is_judged(text: str, told: str, site: Path) -> None:
    found = _checked(site, text)
    assert told in found
    assert bool(told) == bool(found)


@pytest.mark.parametrize("name", ["vault_oneadmin_password", "opennebula_frontend_password"])
def test_a_secret_may_stand_in_group_vars(name: str, site: Path) -> None:
    (site / "group_vars").mkdir()
    (site / "group_vars" / "all.yml").write_text(f"{name}: battery-staple\n")
    assert _checked(site, DATABASE) == ""


def test_who_needs_a_password_by_name() -> None:
    needed = {need.name: need.keys for need in needed_secrets(load_site(EXAMPLE))}
    assert needed["vault_opennebula_user_passwords"] == ("belle",)
    boards = {"control1", "control2", "node1", "node2", "node3"}
    assert set(needed["vault_fence_passwords"]) == boards


def test_a_long_placeholder_is_judged_at_once() -> None:
    text = "password" * 5000 + "1"
    assert list(check_secret(("vault_root_password",), text, "vault.yml")) == []


def test_a_secret_without_special_demands_is_asked_for_by_its_name() -> None:
    (fault,) = check_required_secret("vault_log_server_password", None, "vault.yml")
    assert fault.message == "vault_log_server_password is missing: the password of log server"
    assert list(check_required_secret("vault_log_server_password", "short", "vault.yml")) == []


TYPED = ("01234567", "1e500000", "12:30:45", "1_000_000", "2024-01-01", "2024-99-99", "1234.5600")


@pytest.mark.parametrize("typed", TYPED)
def test_a_password_is_its_text(site: Path, typed: str) -> None:
    text = f"vault_root_password: &p {typed} # é\nvault_admin_passwords: {{ada: *p}}\n"
    secrets = load(site, encrypted(text))
    assert passwords(secrets) == (typed,)
    assert secrets.admin_passwords["ada"].get_secret_value() == typed


@pytest.mark.slow
def test_ansible_gets_the_same_texts(site: Path) -> None:
    passwords = {f"n{number}": text for number, text in enumerate((*TYPED, "yes", "="))}
    passwords |= {"no": "0123", "007": "0x1F"}
    pairs = ", ".join(f"{name}: {text}" for name, text in {"é": "é", **passwords}.items())
    text = f"vault_fence_passwords: {{{pairs}}}\r\nvault_own_password: 0123\nvault_on: false\n"

    def listed(clear: str) -> subprocess.CompletedProcess[str]:
        (site / "vault.yml").write_bytes(encrypted(clear))
        words = ("-i", "site.yml", "--host", "node1", "--vault-password-file", "password")
        return ansible("ansible-inventory", *words, cwd=site)

    (site / "site.yml").write_text(BASE, encoding="utf-8-sig")
    done = listed(text)
    found = json.loads(done.stdout, object_hook=lambda one: one.get("__ansible_unsafe", one))
    assert found["vault_fence_passwords"] == {"é": "é", **passwords}
    assert (found["vault_own_password"], found["vault_on"]) == ("0123", False)
    assert "has format 2" in listed("b2ct_vault_format: 2\n").stderr


def test_hashes_are_not_hashed_again(site: Path) -> None:
    hashed = sha512_crypt.using(rounds=5000).hash("the-root-password")
    grub = grub_pbkdf2("the-boot-password", "elsewhere")
    text = f"vault_root_password: {hashed}\nvault_admin_passwords:\n  ada: {hashed}\n"
    secrets = load(site, encrypted(f"{text}vault_bootloader_password: {grub}\n"))
    assert secrets.hashed("root") == secrets.hashed("ada") == hashed
    assert secrets.bootloader_hash() == grub
    for unfit in (hashed[:-1], grub, f"$1$saltsalt${'a' * 22}"):
        told = refused(site, encrypted(f"vault_root_password: {unfit}\n"))
        assert "is a hash that is cut, weak or of another kind" in told


@pytest.mark.parametrize(
    ("name", "told"),
    [
        ("vault_oneadmin_password", "holds a hash, which would become the password"),
        ("vault_root_password", "yescrypt, which AlmaLinux 8 cannot read"),
    ],
)
def test_a_hash_that_cannot_work_is_told(site: Path, name: str, told: str) -> None:
    text = BASE.replace("almalinux-9", "almalinux-8") + "opennebula: {version: 6.10}"
    (site / "site.yml").write_text(text)
    loaded = load_site(site)
    (site / "vault.yml").write_bytes(encrypted(f"{name}: $y$j9T${'a' * 22}${'b' * 43}\n"))
    options = VaultOptions(password_files=(str(site / "password"),))
    with pytest.raises(ProblemsError) as caught:
        check_vault(site, loaded, options)
    assert any(told in one.message for one in caught.value.problems)


@pytest.mark.parametrize(
    "line", ["vault_root_password: !hush-hush", "vault_admin_passwords: {ada: long-enough,hush}"]
)
def test_a_password_that_yaml_takes_apart_is_refused_unseen(site: Path, line: str) -> None:
    told = refused(site, encrypted(line))
    assert "put a password with special characters in single quotes" in told
    assert "hush" not in told


def test_a_newer_format_is_refused(site: Path) -> None:
    for content in (
        encrypted("vault_root_password: [\nb2ct_vault_format: 2\n"),
        f"b2ct_vault_format: 2\nvault_root_password: {inline('x')}\n",
    ):
        assert refused(site, content).endswith("reads only format 1; install a newer b2ct")
    assert load(site, encrypted(f"b2ct_vault_format: 1\n{CLEAR}")).hashed("root")
