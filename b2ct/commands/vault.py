"""`b2ct vault`: run the ansible-vault in b2ct's own environment, which may not be on the PATH."""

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
    _run_ansible_vault("create", site, vault, "--skip-tty-check")


@command.command()
@site_argument
@vault_options
def edit(site: Path, vault: VaultOptions) -> None:
    """Edit vault.yml in your editor.

    \b
    Example:
      b2ct vault edit torino
    """
    _run_ansible_vault("edit", site, vault)


@command.command()
@site_argument
@vault_options
def view(site: Path, vault: VaultOptions) -> None:
    """Show the passwords in vault.yml.

    \b
    Example:
      b2ct vault view torino
    """
    _run_ansible_vault("view", site, vault)


@command.command()
@site_argument
@vault_options
def encrypt(site: Path, vault: VaultOptions) -> None:
    """Encrypt a plaintext vault.yml.

    \b
    Example:
      b2ct vault encrypt torino
    """
    _run_ansible_vault("encrypt", site, vault)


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
    _run_ansible_vault("rekey", site, vault, *extra_args)


def _vault_file(action: str, site: Path) -> Path:
    """Return the vault file that the ``SITE`` argument refers to.

    ``site`` is a site's directory, its site.yml, or the path of an encrypted file. The file must
    exist, except for the action ``create``, where it must not.
    """
    file = site / VAULT_FILE
    if site.is_file() or (site.suffix in {".yml", ".yaml"} and not site.is_dir()):
        file = site.with_name(VAULT_FILE) if site.stem == "site" else site
    if not file.parent.is_dir():
        raise B2ctError(f"there is no site {site}", "name its folder, or write one with: b2ct new")
    if action == "create" and file.exists():
        raise B2ctError(f"{file} already exists", f"change it with: b2ct vault edit {quoted(file)}")
    if action != "create" and not file.exists():
        raise B2ctError(
            f"{file} does not exist", f"write it with: b2ct vault create {quoted(file)}"
        )
    return file


def _prefill_editor_env(file: Path) -> dict[str, str]:
    """Return environment variables that make the editor start with the site's passwords.

    They set the editor to a wrapper that fills Ansible's empty file, and then starts the admin's
    editor. The result is empty unless ``file`` is the vault.yml next to a site.yml.
    """
    site_file = file.with_name(SITE_FILE)
    if file.name != VAULT_FILE or not site_file.is_file():
        return {}
    editor_command = editor_setting()
    try:
        editor_argv = shlex.split(editor_command)
    except ValueError:  # an unclosed quote
        editor_argv = []
    if not editor_argv or shutil.which(editor_argv[0]) is None:
        raise B2ctError(
            f"cannot run the editor {editor_command!r}", "set EDITOR to one, such as nano"
        )
    wrapper_argv = [
        sys.executable,
        "-P",
        "-m",
        "b2ct.new.vault_editor",
        str(site_file),
        *editor_argv,
    ]
    return dict.fromkeys(("EDITOR", "ANSIBLE_EDITOR"), shlex.join(wrapper_argv))


def _run_ansible_vault(action: str, site: Path, vault: VaultOptions, *extra_args: str) -> None:
    """Run ``ansible-vault ACTION`` on the site's vault file; raise an error if it fails."""
    file = _vault_file(action, site)
    password_args = [f"--vault-id={source}" for source in vault.ids]
    password_args += [f"--vault-password-file={name}" for name in vault.password_files]
    password_args += ["--ask-vault-pass"] if vault.ask else []
    environment = os.environ | ansible_locale()
    if action == "create":
        environment |= _prefill_editor_env(file)
    # Ansible encrypts only with exactly one password, so options replace the environment's file.
    if password_args:
        environment.pop("ANSIBLE_VAULT_PASSWORD_FILE", None)
    elif b2ct_password_file := environment.get(PASSWORD_FILE_VARIABLE):
        environment["ANSIBLE_VAULT_PASSWORD_FILE"] = b2ct_password_file
    argv = [
        sys.executable,
        "-P",
        "-m",
        "ansible.cli.vault",
        action,
        *password_args,
        *extra_args,
        "--",
        str(file),
    ]
    # Leave Ctrl-C to Ansible and the editor. Killing Ansible would leave the decrypted copy behind.
    old_handler = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        exit_code = subprocess.run(argv, env=environment, check=False).returncode
    finally:
        signal.signal(signal.SIGINT, old_handler)
    if exit_code:
        raise B2ctError(f"cannot {action} {file}", "the reason is in Ansible's message above")
