"""`b2ct vault`: the ansible-vault of b2ct's own environment, which need not be on the PATH."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import click

from b2ct.commands._options import site_argument, vault_options
from b2ct.errors import B2ctError
from b2ct.load import SITE_FILE, VaultOptions
from b2ct.load.vault import VAULT_FILE
from b2ct.load.vault_passwords import PASSWORD_FILE_VARIABLE, editor_setting
from b2ct.system.workstation import ansible_locale
from b2ct.text.suggest import quoted


@click.group()
def command() -> None:
    """Create, view and edit vault.yml, the site's encrypted password file.

    SITE is the site, or the path of an encrypted file. b2ct prompts for the vault password unless
    an option or setting supplies it. $EDITOR selects the editor.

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
    _run("create", site, vault, "--skip-tty-check")


@command.command()
@site_argument
@vault_options
def edit(site: Path, vault: VaultOptions) -> None:
    """Edit vault.yml in your editor.

    \b
    Example:
      b2ct vault edit torino
    """
    _run("edit", site, vault)


@command.command()
@site_argument
@vault_options
def view(site: Path, vault: VaultOptions) -> None:
    """Show the passwords in vault.yml.

    \b
    Example:
      b2ct vault view torino
    """
    _run("view", site, vault)


@command.command()
@site_argument
@vault_options
def encrypt(site: Path, vault: VaultOptions) -> None:
    """Encrypt a plaintext vault.yml.

    \b
    Example:
      b2ct vault encrypt torino
    """
    _run("encrypt", site, vault)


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

    \b
    Example:
      b2ct vault rekey torino
    """
    extra_args = [f"--new-vault-password-file={new}"] if new else []
    _run("rekey", site, vault, *extra_args)


def _file(verb: str, site: Path) -> Path:
    file = site / VAULT_FILE
    if site.is_file() or (site.suffix in {".yml", ".yaml"} and not site.is_dir()):
        file = site.with_name(VAULT_FILE) if site.stem == "site" else site
    if not file.parent.is_dir():
        raise B2ctError(f"there is no site {site}", "name its folder, or write one with: b2ct new")
    if verb == "create" and file.exists():
        raise B2ctError(f"{file} already exists", f"change it with: b2ct vault edit {quoted(file)}")
    if verb != "create" and not file.exists():
        raise B2ctError(
            f"{file} does not exist", f"write it with: b2ct vault create {quoted(file)}"
        )
    return file


def _filling_editor(file: Path) -> dict[str, str]:
    """Return the settings for an editor that starts with the site's passwords, for its vault."""
    site_file = file.with_name(SITE_FILE)
    if file.name != VAULT_FILE or not site_file.is_file():
        return {}
    setting = editor_setting()
    try:
        editor = shlex.split(setting)
    except ValueError:  # an open quote
        editor = []
    if not editor or shutil.which(editor[0]) is None:
        raise B2ctError(f"cannot run the editor {setting!r}", "set EDITOR to one, such as nano")
    filling = [sys.executable, "-P", "-m", "b2ct.new.vault_editor", str(site_file), *editor]
    return dict.fromkeys(("EDITOR", "ANSIBLE_EDITOR"), shlex.join(filling))


def _run(verb: str, site: Path, vault: VaultOptions, *more: str) -> None:
    file = _file(verb, site)
    sources = [f"--vault-id={source}" for source in vault.ids]
    sources += [f"--vault-password-file={name}" for name in vault.password_files]
    sources += ["--ask-vault-pass"] if vault.ask else []
    environment = os.environ | ansible_locale()
    if verb == "create":
        environment |= _filling_editor(file)
    # Ansible encrypts only if it has exactly one password: so one source replaces the other.
    if sources:
        environment.pop("ANSIBLE_VAULT_PASSWORD_FILE", None)
    elif ours := environment.get(PASSWORD_FILE_VARIABLE):
        environment["ANSIBLE_VAULT_PASSWORD_FILE"] = ours
    argv = [sys.executable, "-P", "-m", "ansible.cli.vault", verb, *sources, *more, "--", str(file)]
    # Ctrl-C is for Ansible and the editor. If b2ct killed Ansible, the decrypted copy would stay.
    before = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        code = subprocess.run(argv, env=environment, check=False).returncode
    finally:
        signal.signal(signal.SIGINT, before)
    if code:
        raise B2ctError(f"cannot {verb} {file}", "the reason is in Ansible's message above")
