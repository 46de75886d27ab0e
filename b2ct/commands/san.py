"""`b2ct san`: check, show and grow the hypervisors' shared SAN storage."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._site import EXIT_PROBLEMS, print_status, site_options
from b2ct.commands._unreachable import fail_stage_if_unreachable
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions, read_site
from b2ct.remote.fleet import Login


@click.group()
def command() -> None:
    """Check, show and grow SAN storage (LUNs, clustered LVM, GFS2).

    \b
    Example:
      b2ct san check torino
      b2ct san status torino
      b2ct san grow torino
    """


@command.command()
@site_options
def check(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Check the LUNs before the first deployment, without changing anything.

    This reports LUNs that a member cannot see or sees over too few paths, data on a LUN that would
    be lost, and a volume group that belongs to another cluster. iSCSI LUNs and multipath names
    exist only after the storage stage has run once.

    The exit code is 0 if no problem was found, 1 if one was, and 2 for bad input.

    \b
    Example:
      b2ct san check torino
    """
    _run_playbook(site, "san_check", as_json=as_json, login=login, vault=vault)


@command.command()
@site_options
def grow(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Grow the shared file system onto new or enlarged LUNs.

    Add new LUNs to site.yml first. The volume group, logical volume and file system grow online,
    and new members get their GFS2 journals. Nothing is shrunk, and no LUN is erased without
    consent.

    \b
    Example:
      b2ct san grow torino
    """
    _run_playbook(site, "storage", "--tags", "san", as_json=as_json, login=login, vault=vault)


@command.command()
@site_options
def status(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Show each member's LUNs, and the free space.

    The exit code is 0 if no problem was found, 1 if one was, and 2 for bad input.

    \b
    Example:
      b2ct san status torino --json
    """
    from b2ct.clusters import san
    from b2ct.clusters.cluster import open_members

    with open_members(_read_site_with_san(site), vault, login) as members:
        report = san.query_san_status(members)
    print_status(report, as_json=as_json, good=not report.problems)


def _run_playbook(
    site: Path, playbook: str, *extra_args: str, as_json: bool, login: Login, vault: VaultOptions
) -> None:
    """Run a playbook on the SAN's member nodes, with a progress display; exit 1 if it fails."""
    from b2ct.deploy.session import open_session

    interrupt_message = "Interrupted; Ansible has ended."
    with (
        fail_stage_if_unreachable(playbook),
        open_session(
            _read_site_with_san(site), f"san-{playbook}", vault, login, limit="san", command="san"
        ) as session,
    ):
        stage_end = session.play(
            playbook, *extra_args, as_json=as_json, interrupt_message=interrupt_message
        )
    if not stage_end.good:
        click.echo(f"Log: {session.log}", err=True)
        click.get_current_context().exit(EXIT_PROBLEMS)


def _read_site_with_san(site: Path) -> LoadedSite:
    """Read the site; raise an error if site.yml has no ``san`` section."""
    loaded = read_site(site)
    if loaded.site.san is None:
        name = loaded.site.site.name
        raise B2ctError(
            f"the site {name} has no section san",
            "add one to site.yml; see docs/core/set-up-the-san.md",
        )
    return loaded
