"""`b2ct vault`: create and change a vault in memory, then replace its file in one step."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import click

from b2ct.commands._editor import run_editor, secret_copy
from b2ct.commands._options import site_argument, vault_options
from b2ct.errors import B2ctError, ProblemsError
from b2ct.load import SITE_FILE, VAULT_FILE, Vault, VaultOptions
from b2ct.load.variable_paths import variable_files
from b2ct.load.vault import parse_plaintext
from b2ct.load.vault_file import VaultFile, check_plaintext, is_encrypted
from b2ct.load.vault_passwords import VaultKey, editor_setting
from b2ct.new.vault import initial_vault_text
from b2ct.new.vault_password import store_password, stored_password_note
from b2ct.text.console import say
from b2ct.text.suggest import quoted
from iso_builder.atomic import ChangedError, write_if_unchanged
from iso_builder.errors import MediaError

_NEW_FILE_MODE = 0o600


@click.group()
def command() -> None:
    """Create, view and edit vault.yml, the site's encrypted password file.

    SITE is the site, or the path of an encrypted file. b2ct prompts for the vault password unless
    an option or setting supplies it, or b2ct new has stored it. $EDITOR selects the editor.

    \b
    Example:
      b2ct vault edit torino
    """


@command.command()
@site_argument
@vault_options
def create(site: Path, vault: VaultOptions) -> None:
    """Create vault.yml in your editor, starting with the passwords that the site needs.

    Passwords that b2ct can choose are random. Replace those of the BMCs with the real ones. Secrets
    that are issued elsewhere, such as a Ceph key, are comments for you to fill in.

    \b
    Example:
      b2ct vault create torino
    """
    file = _vault_file(site)
    if file.exists():
        raise B2ctError(f"{file} already exists", f"change it with: b2ct vault edit {quoted(file)}")
    key = _passwords(vault, file, is_new=True).first_key()
    site_file = file.with_name(SITE_FILE)
    is_site_vault = file.name == VAULT_FILE and site_file.is_file()
    text = initial_vault_text(site_file) if is_site_vault else ""
    _edit_and_save(file, None, text.encode(), key.encrypt)


@command.command()
@site_argument
@vault_options
def edit(site: Path, vault: VaultOptions) -> None:
    """Edit vault.yml in your editor.

    The file stays as it is if the editor fails, if the text is not valid YAML, or if somebody else
    has changed the file meanwhile.

    \b
    Example:
      b2ct vault edit torino
    """
    file = _vault_file(site)
    raw = _read_encrypted(file)
    opened = VaultFile(file, raw, _passwords(vault, file))
    _edit_and_save(file, raw, opened.plaintext(tags=True), opened.encrypted)


@command.command()
@site_argument
@click.argument("name", required=False)
@vault_options
def view(site: Path, name: str | None, vault: VaultOptions) -> None:
    """Show the passwords in vault.yml, or only the one called NAME.

    \b
    Example:
      b2ct vault view torino
      b2ct vault view torino vault_oneadmin_password
      b2ct vault view torino vault_admin_passwords.ada
    """
    file = _vault_file(site)
    raw = _read_encrypted(file)
    plaintext = VaultFile(file, raw, _passwords(vault, file)).plaintext()
    if name is not None:
        click.echo(_secret_named(name, plaintext, file))
    elif sys.stdout.isatty():
        click.echo_via_pager(plaintext.decode(errors="replace"))
    else:
        click.echo(plaintext, nl=False)


@command.command()
@site_argument
@vault_options
def encrypt(site: Path, vault: VaultOptions) -> None:
    """Encrypt a plaintext vault.yml, or the plain values among its encrypted ones.

    \b
    Example:
      b2ct vault encrypt torino
    """
    file = _vault_file(site)
    raw = _read(file)
    if is_encrypted(raw):
        opened = VaultFile(file, raw, _passwords(vault, file))
        if opened.is_whole:
            raise B2ctError(
                f"{file} is already encrypted", f"change it with: b2ct vault edit {quoted(file)}"
            )
        content = opened.encrypted(opened.plaintext(tags=True))
    else:
        content = _passwords(vault, file, is_new=True).first_key().encrypt(raw)
    write_if_unchanged(file, raw, content)
    say(f"encrypted {file}")


@command.command()
@site_argument
@click.option(
    "--new-vault-password-file",
    "new",
    type=click.Path(exists=True, dir_okay=False),
    help="File with the new password. Default: ask for it.",
)
@vault_options
def rekey(site: Path, new: str | None, vault: VaultOptions) -> None:
    """Re-encrypt vault.yml with a new vault password.

    The site's group_vars and host_vars that have the same password get the new one, too. If b2ct
    has stored the old password, it stores the new one beside it, unless a program supplies it.

    \b
    Example:
      b2ct vault rekey torino
    """
    file = _vault_file(site)
    raw = _read_encrypted(file)
    old_passwords = _passwords(vault, file)
    opened = VaultFile(file, raw, old_passwords)
    plaintext = opened.plaintext(tags=True)
    source = str(Path(new).absolute()) if new else "prompt"
    new_key = Vault(VaultOptions(), file, is_new=True, sources=[("", source)]).first_key()
    content = opened.encrypted(plaintext, new_key)
    is_from_program = bool(new) and os.access(source, os.X_OK)
    password_file = None
    if old_passwords.stored_file and not is_from_program:
        password_file = store_password(new_key.secret.bytes, file.parent)
    # vault.yml comes last, so that the old password can repeat an interrupted run.
    if file.name == VAULT_FILE:
        old_key = opened.key()
        for other_file in variable_files(file.parent):
            if not other_file.samefile(file):
                _rekey_variables(other_file, old_key, new_key)
    write_if_unchanged(file, raw, content)
    say(f"encrypted {file} with the new password")
    if password_file:
        say(stored_password_note(password_file))


def _secret_named(name: str, plaintext: bytes, file: Path) -> str:
    """Return one value of a decrypted vault. In ``name``, a dot separates nested keys."""
    document = parse_plaintext(plaintext, file, [name.partition(".")[0]])
    secrets = dict(_named_values(document.data))
    if name not in secrets:
        raise B2ctError(f"{file} has no password {name!r}", f"it has: {', '.join(secrets)}")
    return secrets[name]


def _named_values(data: object, path: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
    if isinstance(data, dict):
        for key, value in data.items():
            yield from _named_values(value, (*path, str(key)))
    elif isinstance(data, str):
        yield ".".join(path), data


def _rekey_variables(file: Path, old_key: VaultKey, new_key: VaultKey) -> None:
    """Give a file of variables the new password, if the old one opens all that it has encrypted."""
    raw = _read(file)
    if not is_encrypted(raw):
        return
    opened = VaultFile(file, raw, Vault.of(old_key, file))
    try:
        plaintext = opened.plaintext(tags=True)
    except ProblemsError:
        say(f"left {file} as it is, because the old password does not open it")
        return
    write_if_unchanged(file, raw, opened.encrypted(plaintext, new_key))
    say(f"encrypted {file} with the new password")


def _vault_file(site: Path) -> Path:
    """Return the vault file for a site's directory, its site.yml, or the path of a vault."""
    file = site / VAULT_FILE
    if site.is_file() or (site.suffix in {".yml", ".yaml"} and not site.is_dir()):
        file = site.with_name(VAULT_FILE) if site.stem == "site" else site
    if not file.parent.is_dir():
        raise B2ctError(f"there is no site {site}", "name its folder, or write one with: b2ct new")
    return file


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        hint = f"write it with: b2ct vault create {quoted(file)}"
        raise B2ctError(f"{file} does not exist", hint) from None
    except OSError as error:
        raise B2ctError(f"cannot read {file}: {error.strerror}", "check its permissions") from None


def _read_encrypted(file: Path) -> bytes:
    raw = _read(file)
    if not is_encrypted(raw):
        hint = f"encrypt it with: b2ct vault encrypt {quoted(file)}"
        raise B2ctError(f"{file} is not encrypted", hint)
    return raw


def _passwords(options: VaultOptions, file: Path, *, is_new: bool = False) -> Vault:
    """Return the vault passwords; prompt for one if no option or setting names any.

    A new vault needs all named sources to work, so that it does not get an unintended password.
    """
    vault = Vault(options, file, is_new=is_new)
    if not vault.has_passwords and not vault.failures:
        vault = Vault(replace(options, ask=True), file, is_new=is_new)
    if vault.failures and (is_new or not vault.has_passwords):
        reasons = "; ".join(filter(None, vault.failures)) or "none was typed"
        raise B2ctError(f"cannot get the vault password: {reasons}")
    return vault


def _edit_and_save(
    file: Path, before: bytes | None, plaintext: bytes, encrypt: Callable[[bytes], bytes]
) -> None:
    """Run the editor on ``plaintext``, and save the result; in a terminal, offer to try again.

    ``before`` is the file's present content, or None for a new file.
    """
    with secret_copy(file.name, plaintext) as copy:
        while True:
            exit_code = run_editor(editor_setting(), copy)
            try:
                if exit_code:
                    raise B2ctError(f"the editor ended with exit code {exit_code}")
                edited = _read(copy) if copy.exists() else b""
                if before is not None and edited == plaintext:
                    return
                check_plaintext(edited, file)
                content = encrypt(edited)
                write_if_unchanged(file, before, content, mode=_NEW_FILE_MODE)
            except ChangedError:
                raise _keep_unsaved(file, content) from None
            except (B2ctError, MediaError) as error:
                if not _wants_to_edit_again(error):
                    raise B2ctError(f"your edit was not saved; {file} is as before") from None
            else:
                return


def _wants_to_edit_again(error: B2ctError | MediaError) -> bool:
    """Print why an edit cannot be saved, and ask whether to continue with it."""
    if isinstance(error, ProblemsError):
        for problem in error.problems:
            say(str(problem))
    else:
        say("; ".join(filter(None, (error.message, error.hint))))
    return sys.stdin.isatty() and click.confirm("Open the editor again?", default=True, err=True)


def _keep_unsaved(file: Path, content: bytes) -> B2ctError:
    """Save an encrypted edit beside the file that another writer has changed; return the error."""
    # Ansible ignores a hidden file, also in group_vars.
    unsaved = file.with_name(f".{file.name}.unsaved-{time.time_ns()}")
    write_if_unchanged(unsaved, None, content, mode=_NEW_FILE_MODE)
    return B2ctError(
        f"{file} has changed while you were editing it, so it was not replaced",
        f"edit it again; your version is shown by: b2ct vault view {quoted(unsaved.absolute())}",
    )
