"""Arguments and options that several commands share."""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar, cast

import click

from b2ct.commands import _complete
from b2ct.commands._output_path import OutputPath
from b2ct.commands._site_path import SitePath
from b2ct.downloads.route import downloads_for
from b2ct.load import VaultOptions, load_site
from b2ct.system.workstation import neutral_locale
from iso_builder.atomic import write_atomically

Command = TypeVar("Command", bound=Callable[..., Any])


def site_argument(command: Command) -> Command:
    """Add the argument ``SITE`` to a command; its function gets ``site: Path``.

    Pass ``site`` unchanged to :func:`b2ct.load.load_site` and :func:`b2ct.load.load_secrets`.
    """
    # Eager, like the vault options, because OutputPath needs them.
    return click.argument(
        "site", type=SitePath(), metavar="SITE", callback=_use_site_proxy, is_eager=True
    )(command)


def optional_site_argument(command: Command) -> Command:
    """Add the argument ``[SITE]`` to a command; its function gets ``site: Path | None``."""
    return click.argument(
        "site",
        type=SitePath(),
        metavar="[SITE]",
        required=False,
        callback=_use_site_proxy,
        is_eager=True,
    )(command)


def download_site_option(command: Command) -> Command:
    """Add ``--site`` to a command that downloads files and has no ``SITE`` argument.

    The option only selects the proxy and CA certificates for the downloads.
    """
    return click.option(
        "--site",
        type=SitePath(),
        expose_value=False,
        callback=_use_site_proxy,
        help="Download with this site's proxy and CA certificates.",
    )(command)


def _use_site_proxy(ctx: click.Context, _: click.Parameter, site: Path | None) -> Path | None:
    """Make the command's downloads use the site's proxy and CA certificates.

    This is a click callback. It has no effect during shell completion (``resilient_parsing``).
    """
    # `b2ct usb create --kickstart` takes a device in the place of SITE.
    if site is not None and not ctx.resilient_parsing and not site.is_block_device():
        # Use the root context: click frees its resources even if a later argument is invalid.
        ctx.find_root().with_resource(downloads_for(lambda: load_site(site)))
    return site


def json_option(help_text: str = "Report as JSON.") -> Callable[[Command], Command]:
    """Return the ``--json`` flag; the command's function gets ``as_json: bool``."""
    return click.option("--json", "as_json", is_flag=True, help=help_text)


def dry_run_option(help_text: str) -> Callable[[Command], Command]:
    """Return the ``--dry-run`` flag; the command's function gets ``dry_run: bool``."""
    return click.option("--dry-run", is_flag=True, help=help_text)


def consent_option(help_text: str, metavar: str = "") -> Callable[[Command], Command]:
    """Return the ``--consent`` option; the command's function gets ``consent``.

    With ``metavar``, the option takes a value: the admin must type the name of what will be lost.
    Otherwise it is a flag.
    """
    return click.option("--consent", is_flag=not metavar, metavar=metavar or None, help=help_text)


def is_off_option(help_text: str, *, names: bool = True) -> Callable[[Command], Command]:
    """Return ``--is-off``, with which the admin confirms that a node is powered off.

    The command's function gets ``is_off``. If ``names`` is true, the option takes node names.
    Otherwise it is a flag that applies to the nodes in the command's argument.
    """
    if not names:
        return click.option("--is-off", is_flag=True, help=help_text)
    return click.option(
        "--is-off",
        multiple=True,
        metavar="NODE",
        shell_complete=_complete.nodes,
        help=f"{help_text} Repeatable.",
    )


ignore_check_option = click.option(
    "--ignore-check",
    "ignored",
    multiple=True,
    metavar="AREA.NAME",
    help="Go on where this check already fails, such as system.test_no_unit_has_failed."
    " Repeatable.",
)


def refuse_unknown_checks(site_file: Path, ignored: tuple[str, ...]) -> None:
    """Raise an error if a value of ``--ignore-check`` is not the name of a check."""
    if ignored:
        from b2ct.verify import find_areas, gate

        gate.refuse_unknown(ignored, find_areas(site_file.parent, ()))


def nodes_argument(*, required: bool = False) -> Callable[[Command], Command]:
    """Return the arguments ``NODE...``; the function gets ``nodes: tuple[str, ...]``."""
    return click.argument(
        "nodes",
        nargs=-1,
        required=required,
        metavar="NODE..." if required else "[NODE]...",
        shell_complete=_complete.nodes,
    )


node_argument = click.argument("node", shell_complete=_complete.nodes)
output_option = click.option(
    "-o",
    "--output",
    type=OutputPath(),
    help="File to write. Default: standard output.",
)


def print_json(data: object) -> None:
    """Print a report as indented JSON; paths and the like become strings."""
    click.echo(json.dumps(data, indent=2, default=str))


def write_output(file: Path | None, text: str) -> None:
    """Write ``text`` to ``file`` and report that, or to standard output if ``file`` is None."""
    if file is None:
        click.echo(text, nl=False)
        return
    write_atomically(file, text)
    click.echo(f"wrote {file}", err=True)


def vault_options(command: Command) -> Command:
    """Add Ansible's vault options to a command; its function gets ``vault: VaultOptions``."""

    @click.option(
        "--vault-id",
        multiple=True,
        is_eager=True,
        metavar="ID@SOURCE",
        help="Vault ID and its password source: a file, a program, or prompt.",
    )
    @click.option(
        "--vault-password-file",
        "--vault-pass-file",
        multiple=True,
        is_eager=True,
        metavar="FILE",
        help="File with the vault password, or a program that prints it"
        " [env: B2CT_VAULT_PASSWORD_FILE].",
    )
    @click.option(
        "-J",
        "--ask-vault-pass",
        "--ask-vault-password",
        is_flag=True,
        help="Ask for the vault password.",
    )
    @functools.wraps(command)
    def with_vault(
        *,
        vault_id: tuple[str, ...],
        vault_password_file: tuple[str, ...],
        ask_vault_pass: bool,
        **other_options: object,
    ) -> None:
        """Call the command with the three vault options combined into ``VaultOptions``."""
        command(vault=VaultOptions(vault_id, vault_password_file, ask_vault_pass), **other_options)

    return cast(Command, with_vault)


sudo_option = click.option(
    "-K", "--ask-become-pass", is_flag=True, help="Ask for the sudo password."
)


def sudo_password(*, ask: bool) -> str | None:
    """Prompt for the sudo password if ``ask`` (option -K) is set; otherwise return None."""
    return click.prompt("sudo password", hide_input=True, err=True) if ask else None


def login_options(command: Command) -> Command:
    """Add Ansible's login options to a command; its function gets ``login: Login``."""

    @click.option("-u", "--user", metavar="NAME", help="Log in as this user on every host.")
    @sudo_option
    @functools.wraps(command)
    def with_login(*, user: str | None, ask_become_pass: bool, **other_options: object) -> None:
        """Call the command with a ``Login`` built from the options, in a neutral locale."""
        from b2ct.remote.fleet import Login

        # If another command invoked this one, reuse the login of that command.
        login = click.get_current_context().find_object(Login)
        with neutral_locale():
            command(login=login or Login(user, sudo_password(ask=ask_become_pass)), **other_options)

    return cast(Command, with_login)


def stage_options(command: Command) -> Command:
    """Add the options that select deploy stages and control how Ansible runs them.

    The command's function gets ``names`` (of the stages), ``full`` and ``verbose``.
    """
    for option in (
        click.option("-v", "--verbose", count=True, help="Make Ansible's log more verbose."),
        click.option(
            "--plain-ssh",
            is_flag=True,
            expose_value=False,
            callback=lambda _, __, is_set: is_set and os.environ.update(ANSIBLE_STRATEGY="linear"),
            help="Use plain ssh instead of the faster Mitogen; same as ANSIBLE_STRATEGY=linear.",
        ),
        click.option("--full", is_flag=True, help="Include unchanged roles."),
        click.option(
            "--stage",
            "names",
            multiple=True,
            metavar="STAGE",
            shell_complete=_complete.stages,
            help="Run only this stage. Repeatable.",
        ),
    ):
        command = option(command)
    return command
