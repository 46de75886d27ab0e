"""`b2ct new`: create the site.yml of a new site."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import click

from b2ct.commands._options import Command, site_argument, vault_options
from b2ct.errors import B2ctError
from b2ct.inventory.secrets import FENCE_PASSWORDS
from b2ct.load import SITE_FILE, VaultOptions, load_site
from b2ct.model import RELEASES, Family
from b2ct.model.marks import BARE_LETTER
from b2ct.new.answers import FIELDS, FIRST_ANSWERS, OPTIONS, Answers, check_answers
from b2ct.new.defaults import WorkstationDefaults, read_defaults
from b2ct.new.field import Field
from b2ct.new.vault import CHAP
from b2ct.new.vault_password import new_site_vault, stored_password_note
from b2ct.new.write import write_site

#: Only root can open a USB key's device, and sudo does not search the admin's PATH.
_AS_ROOT = 'sudo "$(command -v b2ct)"'


def _field_options(command: Command) -> Command:
    """Add an option to ``b2ct new`` for each setting of a new site, such as ``--domain``."""
    for field in reversed(list(OPTIONS.values())):
        option = click.option(field.option, field.key, metavar="TEXT", help=field.help)
        command = option(command)
    return command


@click.command()
@site_argument
@_field_options
@click.option("--yes", is_flag=True, help="Use the defaults without prompting.")
@vault_options
def command(site: Path, *, yes: bool, vault: VaultOptions, **values: str | None) -> None:
    """Create a commented site.yml for a new site.

    SITE is a directory path, or a name for a directory in ./inventories. In a terminal, b2ct
    prompts for the values that you did not pass as options; press Enter to accept its suggestion.
    It asks about a bond, a direct HA cable or a SAN once an answer or an option names one.

    The new file passes b2ct check. Add your servers' MAC addresses or serial numbers to it, by hand
    or with b2ct discover.

    b2ct also writes an encrypted vault.yml with random passwords for root, the admin, the boot menu
    and the cloud's services. Unless you supply a vault password, it stores a random one in
    ~/.config/b2ct/vault-passwords, where every command finds it.

    \b
    Example:
      b2ct new torino --release debian-13
      b2ct new torino --controls 2 --boards 10.20.1.11,10.20.1.12 --dns 192.0.2.53,192.0.2.54
      b2ct new torino --domain example.org --ssh-key ~/.ssh/id_rsa.pub --disk 'ssd 480GB' --yes
      b2ct new torino --card eno1,eno2 --bond-mode 802.3ad --disk 'mirror ssd 480GB'
      b2ct new torino --hypervisors 4 --san fc --luns 3600508b400105e210000900000490000
      b2ct new torino --san iscsi --portals 10.40.0.1,10.41.0.1 --san-cards eno2,eno3
    """
    file = site if site.suffix in (".yml", ".yaml") else site / SITE_FILE
    if file.exists():
        raise B2ctError(f"{file} already exists", "choose another name, or edit it")
    name = file.parent.resolve().name.lower()
    workstation_defaults = read_defaults(Path.home())
    if not yes and sys.stdin.isatty() and sys.stdout.isatty():
        _prompt_for_missing(values, workstation_defaults)
    answers = check_answers(name, values, workstation_defaults)
    site_arg = name if file.parent == Path("inventories") / name else shlex.quote(str(site))
    with new_site_vault(vault, file.parent / "vault.yml") as site_vault:
        written_files = write_site(answers, file, site_arg, site_vault)
    for path in written_files:
        click.echo(f"wrote {path}")
    if site_vault.stored_file:
        click.echo(stored_password_note(site_vault.stored_file))
    for note in _default_warnings(answers, values):
        click.echo(f"note: {note}", err=True)
    _print_next_steps(written_files, site_arg)


def _prompt_for_missing(
    values: dict[str, str | None], workstation_defaults: WorkstationDefaults
) -> None:
    """Prompt for each setting that no option has given, and store the answers in ``values``.

    A question is repeated until its answer is valid. Options and defaults are validated along the
    way, because earlier answers decide which later questions apply.
    """
    answers = dict(FIRST_ANSWERS)
    for field in FIELDS:
        if not field.applies(answers):
            continue
        if values[field.key] is None and field.question:
            for line in field.preface:
                click.echo(line)
            suggestion = field.default(workstation_defaults, answers)
            values.update(_prompt_for_field(field, suggestion, answers))
        value = values[field.key]
        try:
            answers[field.key] = field.check(
                field.default(workstation_defaults, answers) if value is None else value
            )
        # the value came from an option; prompts validate their own input
        except ValueError as error:
            message, _, hint = str(error).partition("; ")
            raise B2ctError(f"{field.option}: {message}", hint) from None


def _prompt_for_field(
    field: Field, suggestion: str, earlier_answers: Mapping[str, str]
) -> dict[str, str]:
    """Prompt until the answer is valid, and return it under the field's key.

    One prompt can answer two fields. If ``field.second_word`` names another field, the first word
    answers this one and the remaining words answer the other. The result then has both keys.
    """

    def validated(text: str) -> dict[str, str]:
        """Split the input into the answers to one or two fields, and validate each."""
        first_word, *other_words = text.replace(",", " ").split() or [""]
        if not field.second_word or not other_words:
            return {field.key: _validate_answer(field, text.strip(), earlier_answers)}
        answer = {field.key: _validate_answer(field, first_word, earlier_answers)}
        second_answer = _validate_answer(
            OPTIONS[field.second_word], " ".join(other_words), {**earlier_answers, **answer}
        )
        return {**answer, field.second_word: second_answer}

    field_answers: dict[str, str] = click.prompt(
        field.question, default=suggestion or None, value_proc=validated
    )
    return field_answers


def _validate_answer(field: Field, text: str, earlier_answers: Mapping[str, str]) -> str:
    """Return the normalised answer to a prompt, or raise a usage error to ask again.

    An answer is refused if it is malformed, if it conflicts with earlier answers, or if the field
    applies only to another kind of site (``field.only``).
    """
    if field.only is not None and not field.applies(earlier_answers):
        raise click.UsageError(f"{text!r} is only for {field.only.subject}")
    try:
        answer = field.check(text)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if conflict := field.conflict({**earlier_answers, field.key: answer}):
        raise click.UsageError(conflict)
    return answer


def _default_warnings(answers: Answers, values: Mapping[str, str | None]) -> Iterator[str]:
    """Yield notes on an ambiguous disk size, and on defaults that may not suit the site.

    A size is ambiguous if its unit is a bare letter, as in 480G. ``values`` holds what the admin
    gave, with None where the default was used.
    """
    if size_warning := BARE_LETTER.about(answers.disk.rpartition(" ")[2]):
        message, _hint = size_warning
        yield f"{message}; the rule at disk: in site.yml has that size"
    if values["disk"] is None:
        yield (
            "without --disk, each server must have exactly one fixed disk of 100GB or more,"
            " or the installer stops and erases nothing; see disk: in site.yml"
        )
    if answers.bmcs and values["boards"] is None:
        yield (
            f"without --boards, the HA pair expects its BMCs at"
            f" {' and '.join(answers.bmcs.values())}; see fence: in site.yml"
        )
    if answers.san and values["hypervisor_boards"] is None:
        yield (
            "without --hypervisor-boards, the hypervisors' BMCs are expected at"
            f" {answers.san.bmc_pattern}; see fence: in site.yml"
        )
    if answers.san and answers.san.networks and values["san_cards"] is None:
        nics = ", ".join(network.nic for network in answers.san.networks)
        yield f"without --san-cards, the hypervisors use {nics} for iSCSI; see attach: in site.yml"


def _print_next_steps(written_files: tuple[Path, ...], site_arg: str) -> None:
    """Print the numbered steps from the new site.yml to a deployed and verified cloud.

    ``written_files`` holds site.yml, followed by vault.yml.
    """
    file = shlex.quote(str(written_files[0]))
    site = load_site(written_files[0])
    click.echo("\nNext steps:")
    click.echo(f"  1. Add the MAC addresses or serial numbers: $EDITOR {file}")
    click.echo(f"  2. See the passwords: b2ct vault view {site_arg}")
    if site.ha or site.san:
        click.echo(f"     Put the BMC passwords into {FENCE_PASSWORDS}: b2ct vault edit {site_arg}")
    if site.san and site.san.iscsi and site.san.iscsi.chap_user:
        click.echo(f"     Set {CHAP} on the array, or put the array's there.")
    click.echo(f"  3. Check the site:    b2ct check {site_arg}")
    click.echo(f"  4. Look at it:        b2ct show {site_arg}")
    image = f"{site.site.name}.img"
    image_commands = [f"b2ct usb image {site_arg} --all -o {image}"]
    # A Debian USB key needs no base ISO: it carries a system image that b2ct builds itself.
    if RELEASES[site.install.release].family is Family.EL:
        image_commands.insert(0, f"b2ct base fetch {site.install.release}")
    click.echo("  5. Create a USB key:  " + f"\n{' ' * 24}".join(image_commands))
    click.echo(f"                        {_AS_ROOT} usb write {image} /dev/disk/by-id/usb-…")
    click.echo(
        "  6. Boot each server from it. It records servers that have no MAC address in site.yml:"
    )
    click.echo(f"                        {_AS_ROOT} discover /dev/disk/by-id/usb-… {site_arg}")
    first_address = next(iter(site.resolved.values())).address
    click.echo("     Log in to each once, to accept its ssh host key:")
    click.echo(f"                        ssh {site.site.admins[0].name}@{first_address} hostname")
    click.echo(f"  7. Set up the cloud:  b2ct deploy {site_arg}")
    click.echo(f"  8. Check it:          b2ct verify {site_arg}")
