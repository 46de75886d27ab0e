"""`b2ct backup`: save what cannot be rebuilt."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from b2ct.commands._work import planned
from b2ct.console import ProgressPrinter
from b2ct.errors import B2ctError
from b2ct.inventory.secrets import BACKUP
from b2ct.load import VAULT_FILE, load_secrets

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


@click.command()
@planned
@click.option("--init", is_flag=True, help="Create the repository, for the first backup.")
def command(running: RunningSite, *, init: bool) -> Work:
    """Save what cannot be rebuilt in the site's repository of restic.

    That is the certificate authority, OpenNebula's database, keys, settings and images, and the
    homes of the batch queue. Each part is read back. Then the backups that site.yml no longer keeps
    are removed. The disks of running machines are not saved.

    \b
    Example:
      b2ct backup torino --init
      b2ct backup torino
    """
    from b2ct.maintain.backup import backup
    from b2ct.maintain.restic import Restic

    site, folder = running.site, running.loaded.path.parent
    if site.backup is None:
        raise B2ctError(
            f"the site {site.site.name} has no section backup",
            "add backup: {repository: sftp:HOST:/FOLDER}; see docs/how-to/back-up-and-restore.md",
        )
    password = load_secrets(folder, site, running.vault).backup_password
    if password is None:
        hint = f"add {BACKUP} with: b2ct vault edit {folder / VAULT_FILE}"
        raise B2ctError("the vault has no password for the backups", hint)
    context = click.get_current_context()
    progress = context.with_resource(ProgressPrinter(as_json=context.params["as_json"]))
    restic = Restic(site.backup.repository, password.get_secret_value())
    return backup(running, restic, progress, create=init)
