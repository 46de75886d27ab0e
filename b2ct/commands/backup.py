"""`b2ct backup`: back up the database, keys and images to a restic repository."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from b2ct.commands import backups
from b2ct.commands._options import consent_option
from b2ct.commands._site_path import SitePath
from b2ct.commands._work import maintenance_command
from b2ct.text.console import ProgressPrinter

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work


class _BackupGroup(click.Group):
    """A group that runs as a plain command, unless its first argument is ``list``.

    This allows both ``b2ct backup SITE`` and ``b2ct backup list SITE``.
    """

    allow_extra_args = False
    allow_interspersed_args = True
    parse_args = click.Command.parse_args
    invoke = click.Command.invoke

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: Any,  # noqa: ANN401 - click's own signature
    ) -> click.Context:
        """Parse the arguments for the subcommand ``list``, or else for the backup itself."""
        if args[:1] == ["list"] and not self._is_site_named_list(args):
            return self.commands["list"].make_context(
                f"{info_name} list", args[1:], parent, **extra
            )
        return super().make_context(info_name, args, parent, **extra)

    def _is_site_named_list(self, args: list[str]) -> bool:
        """Return whether ``list`` is the only argument and a site of that name exists.

        ``b2ct backup list`` then backs up that site, instead of listing backups.
        """
        _, extra_args, _ = self.make_parser(click.Context(self)).parse_args(list(args))
        return not extra_args and SitePath().convert(args[0], None, None).exists()


@click.group(
    cls=_BackupGroup, commands=[backups.command], no_args_is_help=False, subcommand_metavar=""
)
@maintenance_command
@click.option("--init", is_flag=True, help="Create the repository before the first backup.")
@consent_option("Accept a cloud that differs from the last backup's, or a part that is now empty.")
@click.option("--prune", is_flag=True, help="Remove old backups even if backup.prune is false.")
def command(running: RunningSite, *, init: bool, consent: bool, prune: bool) -> Work:
    """Back up the database, keys and images to a restic repository.

    The backup contains the site's CA; OpenNebula's database, keys, configuration and images; and
    the batch queue's home directories. Of a deployed VM, it contains only the persistent disks.
    If it lacks one, the exit code is 1.

    Each part is read back, file by file. A part that cannot be saved is reported, and taken from
    the previous backup. A part that has become empty is reported, too. Old backups are then
    removed, according to backup.keep in site.yml.

    \b
    Example:
      b2ct backup torino --init
      b2ct backup torino
      b2ct backup list torino
    """
    from b2ct.maintain.backups.backup import backup
    from b2ct.maintain.backups.restic import open_restic

    restic = open_restic(running.loaded, running.vault)
    context = click.get_current_context()
    progress = context.with_resource(ProgressPrinter(as_json=context.params["as_json"]))
    return backup(running, restic, progress, create=init, consent=consent, prune=prune)
