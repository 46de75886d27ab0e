"""`b2ct new`: create the site.yml of a new site."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path

import click

from b2ct.commands._discover_prompts import prompt_choice
from b2ct.commands._list_options import list_options
from b2ct.commands._media import site_as_argument
from b2ct.commands._new_prompts import prompt_for_bmc_passwords, prompt_for_missing
from b2ct.commands._options import Command, site_argument, vault_options
from b2ct.errors import B2ctError
from b2ct.load import SITE_FILE, VAULT_FILE, VaultOptions, check_text
from b2ct.new import report
from b2ct.new.answers import OPTIONS, check_answers
from b2ct.new.defaults import read_defaults
from b2ct.new.field import YES
from b2ct.new.servers import NO_SERVERS, ONE_UNLISTED_SERVER, Preset, preset_for
from b2ct.new.vault_password import new_site_vault, stored_password_note
from b2ct.new.write import refuse_existing, site_text, write_site


def _yes_if_given(_ctx: click.Context, _param: click.Parameter, is_given: bool) -> str | None:
    return YES if is_given else None


def _field_options(command: Command) -> Command:
    """Add an option to ``b2ct new`` for each setting of a new site, such as ``--domain``."""
    for field in reversed(list(OPTIONS.values())):
        if field.is_flag:
            option = click.option(
                field.option, field.key, is_flag=True, callback=_yes_if_given, help=field.help
            )
        else:
            option = click.option(field.option, field.key, metavar="TEXT", help=field.help)
        command = option(command)
    return command


@click.command()
@site_argument
@click.option(
    "--servers",
    "list_file",
    type=click.Path(path_type=Path),
    metavar="LIST",
    help="CSV or .xlsx file with your servers, as b2ct discover reads it.",
)
@list_options
@click.option("--all-in-one", is_flag=True, help="One server: front-end, hypervisor and Squid.")
@_field_options
@click.option("--yes", is_flag=True, help="Use the defaults without prompting.")
@vault_options
def command(
    site: Path,
    *,
    list_file: Path | None,
    columns: Mapping[str, str],
    sheet: str | None,
    all_in_one: bool,
    yes: bool,
    vault: VaultOptions,
    **values: str | None,
) -> None:
    """Create a commented site.yml for a new site.

    SITE is a directory path, or a name for a directory in ./inventories. In a terminal, b2ct
    prompts for the values that neither the list nor an option gives; press Enter to accept its
    suggestion. It asks about a bond, a direct HA cable or a SAN once an answer or an option names
    one.

    With --servers, the nodes get the list's names, roles, addresses, serial numbers, MAC addresses
    and BMCs, and each model gets a hardware profile. One row gives an all-in-one site, and two
    control nodes an HA pair. Without roles, the control node is the server that is named like one,
    or else the first. Without a list, b2ct discover adds your servers later.

    b2ct also writes an encrypted vault.yml with random passwords for root, the admin, the boot menu
    and the cloud's services. Unless you supply a vault password, it stores a random one in
    ~/.config/b2ct/vault-passwords, where every command finds it.

    \b
    Example:
      b2ct new torino --servers servers.csv
      b2ct new torino --all-in-one --release almalinux-9
      b2ct new torino --controls 2 --boards 10.20.1.11,10.20.1.12 --dns 192.0.2.53,192.0.2.54
      b2ct new torino --domain example.org --ssh-key ~/.ssh/id_rsa.pub --disk 'ssd 480GB' --yes
      b2ct new torino --card eno1,eno2 --bond-mode 802.3ad --disk 'mirror ssd 480GB'
      b2ct new torino --hypervisors 4 --san fc --luns 3600508b400105e210000900000490000
      b2ct new torino --san iscsi --portals 10.40.0.1,10.41.0.1 --san-cards eno2,eno3
    """
    file = site if site.suffix in (".yml", ".yaml") else site / SITE_FILE
    refuse_existing(file)
    is_interactive = not yes and sys.stdin.isatty() and sys.stdout.isatty()
    if list_file is not None:
        preset = _read_servers(list_file, columns, sheet, values, is_interactive=is_interactive)
    elif columns or sheet is not None:
        raise B2ctError("--column and --sheet are for a list of servers", "add --servers LIST")
    else:
        preset = ONE_UNLISTED_SERVER if all_in_one else NO_SERVERS
    if all_in_one and len(preset.servers) > 1:
        message = f"--all-in-one: {list_file} has {len(preset.servers)} servers"
        raise B2ctError(message, "leave this option out")
    workstation = read_defaults(Path.home())
    if is_interactive:
        prompt_for_missing(values, workstation, preset)
    name = file.parent.resolve().name.lower()
    answers = check_answers(name, values, workstation, preset)
    site_arg = site_as_argument(site)
    text = site_text(answers, file, site_arg)
    new_site = check_text(text, file)
    if preset is not NO_SERVERS:
        click.echo("\n".join(report.summary(answers, values, preset)))
    passwords = prompt_for_bmc_passwords(new_site) if is_interactive and preset.servers else {}
    with new_site_vault(vault, file.parent / VAULT_FILE) as site_vault:
        written_files = write_site(text, new_site, file, site_vault, passwords)
    for path in written_files:
        click.echo(f"wrote {path}")
    if site_vault.stored_file:
        click.echo(stored_password_note(site_vault.stored_file))
    for note in report.notes(answers, values, preset):
        click.echo(f"note: {note}", err=True)
    click.echo()
    click.echo("\n".join(report.next_steps(new_site, site_arg, has_bmc_passwords=bool(passwords))))


def _read_servers(
    file: Path,
    columns: Mapping[str, str],
    sheet: str | None,
    values: Mapping[str, str | None],
    *,
    is_interactive: bool,
) -> Preset:
    """Read the admin's list, and show how each column was understood."""
    from b2ct.discover import describe_columns, read_list
    from b2ct.discover.new_site import new_site_servers

    choose = prompt_choice if is_interactive else None
    server_list = read_list(file, None, columns, sheet, choose)
    click.echo("\n".join(describe_columns(server_list)))
    control_count = {"1": 1, "2": 2}.get(values["controls"] or "")
    choose_nic = None if values["card"] else choose
    return preset_for(new_site_servers(server_list.servers, control_count, choose_nic))
