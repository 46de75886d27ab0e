"""`b2ct new`: create the site.yml of a new site."""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.commands._discover_prompts import prompt_choice
from b2ct.commands._discover_use import mark_as_new
from b2ct.commands._list_options import list_options
from b2ct.commands._media import site_as_argument
from b2ct.commands._new_prompts import prompt_for_bmc_passwords, prompt_for_missing
from b2ct.commands._options import Command, site_argument, vault_options
from b2ct.errors import B2ctError
from b2ct.load import SITE_FILE, VAULT_FILE, VaultOptions, check_text
from b2ct.model import Role
from b2ct.model.types import HostOrAddress
from b2ct.new import report
from b2ct.new.answers import OPTIONS, check_answers
from b2ct.new.defaults import read_defaults
from b2ct.new.disk import check_system_disk
from b2ct.new.field import YES, fits_type
from b2ct.new.nodes import slug
from b2ct.new.servers import NO_SERVERS, ONE_UNLISTED_SERVER, Server, preset_for
from b2ct.new.vault import vault_text
from b2ct.new.vault_password import new_site_vault, stored_password_note
from b2ct.new.write import host_vars_texts, refuse_existing, site_text, write_site

if TYPE_CHECKING:
    from b2ct.discover import ListedServer
    from b2ct.discover.choices import Choose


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
@click.option(
    "--installed",
    is_flag=False,
    flag_value="",
    metavar="[USER@]ADDRESS",
    help="The server already has Debian or EL; b2ct asks it for its settings over SSH. With"
    " --servers, give no value, or only USER@.",
)
@click.option(
    "--disk-of",
    "disk_values",
    multiple=True,
    metavar="MODEL=DISK",
    help="Install disk of one model or hardware in the list, instead of --disk. Repeatable.",
)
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
    installed: str | None,
    disk_values: tuple[str, ...],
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
    or else b2ct asks. Without a list, b2ct discover adds your servers later.

    With --installed, no installer is needed, and the next step is b2ct up. The servers keep their
    network settings, unless VMs or iSCSI need new devices.

    b2ct also writes an encrypted vault.yml with random passwords for root, the admin, the boot menu
    and the cloud's services. Unless you supply a vault password, it stores a random one in
    ~/.config/b2ct/vault-passwords, where every command finds it.

    \b
    Example:
      b2ct new torino --servers servers.csv
      b2ct new torino --all-in-one --release almalinux-9
      b2ct new torino --installed ada@192.0.2.11
      b2ct new torino --controls 2 --boards 10.20.1.11,10.20.1.12 --dns 192.0.2.53,192.0.2.54
      b2ct new torino --domain example.org --ssh-key ~/.ssh/id_rsa.pub --disk 'ssd 480GB' --yes
      b2ct new torino --card eno1,eno2 --bond-mode 802.3ad --disk 'mirror ssd 480GB'
      b2ct new torino --hypervisors 4 --san fc --luns 3600508b400105e210000900000490000
      b2ct new torino --san iscsi --portals 10.40.0.1,10.41.0.1 --san-cards eno2,eno3
    """
    from b2ct.discover.new_site import new_site_servers

    file = site if site.suffix in (".yml", ".yaml") else site / SITE_FILE
    vault_file = file.parent / VAULT_FILE
    site_arg = site_as_argument(site)
    if list_file is not None and file.exists():
        discover = f"b2ct discover {shlex.quote(str(list_file))} {site_arg}"
        hint = f"choose another name, or add the servers to this site: {discover}"
        raise B2ctError(f"{file} already exists", hint)
    refuse_existing([file, vault_file])
    is_interactive = not yes and sys.stdin.isatty() and sys.stdout.isatty()
    servers: list[Server] = []
    if list_file is not None:
        choose = prompt_choice if is_interactive else None
        asks_for_nic = installed is None and not values["card"]
        listed = _read_list(list_file, columns, sheet, choose)
        control_count = {"1": 1, "2": 2}.get(values["controls"] or "")
        servers = new_site_servers(listed, control_count, choose, asks_for_nic=asks_for_nic)
    elif columns or sheet is not None:
        raise B2ctError("--column and --sheet are for a list of servers", "add --servers LIST")
    if all_in_one and len(servers) > 1:
        message = f"--all-in-one: {list_file} has {len(servers)} servers"
        raise B2ctError(message, "leave this option out")
    if installed is not None:
        servers = _ask_installed(servers, installed, values["admin"])
    unlisted_preset = ONE_UNLISTED_SERVER if all_in_one else NO_SERVERS
    preset = preset_for(servers) if servers else unlisted_preset
    disks = _disks_by_kind(disk_values, servers)
    workstation = read_defaults(Path.home())
    if is_interactive:
        prompt_for_missing(values, disks, workstation, preset)
    name = file.parent.resolve().name.lower()
    answers = check_answers(name, values, workstation, preset, disks)
    text = site_text(answers, file, site_arg)
    new_site = check_text(text, file)
    if preset is not NO_SERVERS:
        click.echo("\n".join(report.summary(answers, values, preset)))
    passwords = prompt_for_bmc_passwords(new_site) if is_interactive and preset.servers else {}
    texts = {file: text, **host_vars_texts(answers, file.parent)}
    with new_site_vault(vault, vault_file) as site_vault:
        encrypted_vault = site_vault.encrypt(vault_text(new_site, bmc_passwords=passwords))
        written_files = write_site(texts, vault_file, encrypted_vault)
    if not servers:
        mark_as_new(file, new_site)
    for path in written_files:
        click.echo(f"wrote {path}")
    if site_vault.stored_file:
        click.echo(stored_password_note(site_vault.stored_file))
    for note in report.notes(answers, values, preset):
        click.echo(f"note: {note}", err=True)
    click.echo()
    for line in report.next_steps(new_site, site_arg, preset, has_bmc_passwords=bool(passwords)):
        click.echo(line)


def _read_list(
    file: Path, columns: Mapping[str, str], sheet: str | None, choose: Choose | None
) -> Sequence[ListedServer]:
    """Read the admin's list, and show how each column was understood."""
    from b2ct.discover import describe_columns, read_list

    server_list = read_list(file, None, columns, sheet, choose)
    click.echo("\n".join(describe_columns(server_list)))
    return server_list.servers


def _ask_installed(listed: Sequence[Server], value: str, admin: str | None) -> list[Server]:
    """Return the listed servers, or the one that ``--installed`` names, with their systems."""
    from b2ct.maintain.installed import with_installed_systems

    user, _, host = value.rpartition("@")
    if listed and host:
        raise B2ctError("--installed: the list has the addresses", "give no value, or only USER@")
    if listed:
        return with_installed_systems(listed, user or admin)
    try:
        host = fits_type(HostOrAddress)(host)
    except ValueError:
        message = f"--installed: {value!r} names no server"
        raise B2ctError(message, "write ADDRESS or USER@ADDRESS, or add --servers") from None
    addresses = (IPv4Address(host),) if re.fullmatch(r"[\d.]+", host) else ()
    server = Server("", (Role.CONTROL, Role.HYPERVISOR), "--installed", addresses=addresses)
    return with_installed_systems([server], user or admin, host)


def _disks_by_kind(values: Sequence[str], servers: Sequence[Server]) -> dict[str, str]:
    """Parse the values of ``--disk-of``, and return the disks by the list's name for the kind."""
    kinds = {slug(server.kind): server.kind for server in servers if server.kind}
    disks = {}
    for value in values:
        kind, _, disk = value.partition("=")
        if slug(kind) not in kinds:
            hint = "use --disk, or name the column of models: --column 'HEADER=model'"
            if kinds:
                hint = f"it has: {', '.join(kinds.values())}"
            raise B2ctError(f"--disk-of: the list has no model or hardware {kind!r}", hint)
        try:
            disks[kinds[slug(kind)]] = check_system_disk(disk)
        except ValueError as error:
            message, _, hint = str(error).partition("; ")
            raise B2ctError(f"--disk-of: {message}", hint) from None
    return disks
