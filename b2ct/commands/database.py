"""`b2ct database`: list the dumps of OpenNebula's database, and restore one."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace
from pathlib import Path

import click

from b2ct.commands._options import consent_option, print_json
from b2ct.commands._site import EXIT_PROBLEMS, discard_option, lost_hypervisor_option, site_options
from b2ct.commands._unreachable import exit_if_unreachable, fail_stage_if_unreachable
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions, read_site
from b2ct.remote.fleet import Login
from b2ct.text.console import say


@click.group()
def command() -> None:
    """List and restore dumps of OpenNebula's database.

    \b
    Example:
      b2ct database list torino
    """


@command.command("list")
@site_options
def list_command(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """List the dumps on the nodes, with their dates and contents.

    The exit code is 0 if every database server listed its dumps, 2 for bad input or if only other
    nodes are reachable, and 1 otherwise.

    \b
    Example:
      b2ct database list torino
    """
    if not _print_dumps(_read_site_with_database(site), vault, login, as_json=as_json):
        click.get_current_context().exit(EXIT_PROBLEMS)


@command.command()
@consent_option("Required, because the database is replaced.")
@discard_option
@lost_hypervisor_option
@site_options
@click.argument("file", required=False, metavar="[FILE]")
def restore(
    site: Path,
    *,
    file: str | None,
    consent: bool,
    discard_current: bool,
    is_off: tuple[str, ...],
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Replace OpenNebula's database with a dump.

    FILE is a name from b2ct database list, or the absolute path of a dump on the database node.
    Without FILE, the dumps are listed and nothing is changed.

    b2ct stops OpenNebula, then dumps and replaces the current database. It reconciles the result
    with the hypervisors, as b2ct restore does, and starts OpenNebula. After a failure, OpenNebula
    stays stopped: run the command again. Deploy afterwards, to reset passwords and objects to match
    site.yml.

    The exit code is 0 if the dump was restored, 1 if a step failed, 2 for bad input or without
    FILE, and 130 after Ctrl-C.

    \b
    Example:
      b2ct database list torino
      b2ct database restore torino opennebula-daily-20261201T013000.123Z.sql.gz --consent
    """
    from b2ct.deploy.session import open_session
    from b2ct.maintain.backups.dumps import OLD_DATABASE_WARNING, require_expendable
    from b2ct.maintain.backups.restore_dump import JOB_NAME, recorded
    from b2ct.maintain.site import open_site

    loaded = _read_site_with_database(site)
    require_expendable(loaded.site, is_off)
    site_arg = shlex.quote(str(site))
    if not file:
        _print_dumps(loaded, vault, login, as_json=as_json)
        raise B2ctError(
            "no dump is named",
            f"choose one by its date and contents: b2ct database restore {site_arg} FILE --consent",
        )
    if not consent:
        raise B2ctError(
            f"this replaces the whole database with {file}, and stops OpenNebula meanwhile",
            "warn the users, then add --consent",
        )
    variables = {"consent": True, "file": file, "discard": discard_current, "lost": is_off}
    extra_vars = json.dumps({f"mariadb_restore_{name}": value for name, value in variables.items()})
    retry_hint = (
        "If OpenNebula was stopped and is not running again, run this command again: it starts it."
    )
    interrupt_message = f"Interrupted; the database may be incomplete. {retry_hint}"
    with (
        fail_stage_if_unreachable("database_restore"),
        open_session(loaded, "database-restore", vault, login, command=JOB_NAME) as session,
        open_site(loaded, vault, login) as running_site,
        recorded(running_site, file, is_off),
    ):
        stage_end = replace(session, restoring=True).play(
            "database_restore",
            "--extra-vars",
            extra_vars,
            as_json=as_json,
            interrupt_message=interrupt_message,
        )
    for failure in stage_end.unfinished:
        say(f"{failure.host}: {failure.message.strip()}")
    if not stage_end.good:
        say(f"The restore did not succeed on every node. {retry_hint}\nLog: {session.log}")
        click.get_current_context().exit(EXIT_PROBLEMS)
    say(f"note: {OLD_DATABASE_WARNING}")
    say(f"Restored {file}. Log: {session.log}\nContinue with: b2ct deploy {site_arg}")


def _read_site_with_database(site: Path) -> LoadedSite:
    """Read the site; raise an error if it has no MariaDB server."""
    from b2ct.inventory.roles.mariadb import database_members

    loaded = read_site(site)
    if not database_members(loaded.site):
        raise B2ctError(
            f"the site {loaded.site.site.name} has no MariaDB, and so no dumps",
            "see docs/core/operate-the-site.md, Take a first backup",
        )
    return loaded


def _print_dumps(loaded: LoadedSite, vault: VaultOptions, login: Login, *, as_json: bool) -> bool:
    """Print the dumps on the database servers; return whether every server listed its dumps."""
    from b2ct.maintain.backups.dumps import Dumps, list_dumps

    say("Reading the dumps.")
    with exit_if_unreachable(
        lambda unreachable: print_json(Dumps({}, unreachable.errors).as_json())
    ):
        dumps = list_dumps(loaded, vault, login)
    click.echo(json.dumps(dumps.as_json(), indent=2) if as_json else dumps.as_text())
    return not dumps.problems
