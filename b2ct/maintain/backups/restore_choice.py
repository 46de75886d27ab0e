"""Choose the backup and the parts to restore, and check the OpenNebula releases involved."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from b2ct.deploy.installed import version_command
from b2ct.errors import B2ctError
from b2ct.maintain.backups import restore_keys
from b2ct.maintain.backups.dumps import expendable_nodes
from b2ct.maintain.backups.emptied import last_full_backup, part_stats
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.restore_database import unreachable_message
from b2ct.maintain.backups.restore_files import QUERY_TIMEOUT_S
from b2ct.maintain.backups.saved import StoredBackup, complete_backups
from b2ct.maintain.backups.stores import ONED_LISTED_PARTS, SiteStore
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import line_name, major_minor
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.shared.suggest import did_you_mean

DATABASE: Final = "database"
OPENNEBULA: Final = "opennebula"
NodeReports = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True)
class RestoreOptions:
    """The command-line options of a restore.

    ``backup`` names the backup, and ``only`` limits the parts. ``replace`` (``--consent``) allows
    overwriting data that the nodes still have. ``lost`` (``--is-off``) names the hypervisors that
    are gone for good.
    """

    backup: str = ""
    only: Collection[str] = ()
    replace: bool = False
    lost: Collection[str] = ()
    #: Continue even if the current database cannot be dumped.
    discard: bool = False


def require_known_parts(stores: Sequence[SiteStore], only: Iterable[str]) -> None:
    """Raise if ``only`` names a backup part that the site does not have."""
    names = [store.name for store in stores]
    for name in only:
        if name not in names:
            hint = did_you_mean(name, names) or f"its parts are {', '.join(names)}"
            raise B2ctError(f"the site has no part {name!r}", hint)


def query_nodes(
    running: RunningSite, nodes: Iterable[str], stores: list[SiteStore], work: Work
) -> NodeReports:
    """Ask each node which parts, keys and OpenNebula release it has; return that by node.

    A store's ``found`` command succeeds if the node still has that part's data. A node that cannot
    be queried becomes an obstacle of ``work``.
    """
    scripts = {}
    for name in nodes:
        part_probes = {
            site_store.name: (
                f"{site_store.command(site_store.store.found)} >/dev/null 2>&1 && echo yes"
            )
            for site_store in stores
            if site_store.store.found and name in site_store.nodes
        }
        scripts[name] = in_sections(
            part_probes | restore_keys.KEY_QUERIES | {"release": version_command()}
        )
    node_reports = {}
    for name, result in running.hosts.run_each(scripts, QUERY_TIMEOUT_S).items():
        if result.code == 0:
            node_reports[name] = parse_sections(result.text)
        else:
            work.obstacles.append(unreachable_message(running, name, result))
    return node_reports


def choose_backup(
    running: RunningSite, backups: list[StoredBackup], name: str, work: Work
) -> StoredBackup:
    """Return the named backup, or else the latest; add an obstacle if that is suspicious.

    The latest backup may show a cloud that was deployed by mistake, or a broken one. So the admin
    must choose if, unlike an earlier backup, it has another cloud ID, has no VMs, or was made while
    oned did not answer.
    """
    matching = [backup for backup in backups if name in ("", backup.name)]
    if not matching:
        description = f"no whole backup {name}".rstrip()
        raise B2ctError(
            f"the repository has {description}", f"list them: {running.command('backup list')}"
        )
    *earlier, latest = matching
    for backup in reversed(earlier):
        if backup.about.cloud and latest.about.cloud and backup.about.cloud != latest.about.cloud:
            suspicion = "another cloud than"
        elif latest.about.machines == 0 and backup.about.machines != 0:
            suspicion = "a cloud without VMs, perhaps unlike"
        elif latest.is_suspect and not backup.is_suspect:
            suspicion = "a cloud whose oned did not answer, unlike"
        else:
            continue
        work.obstacles.append(
            f"the last backup, {latest.name}, is one of {suspicion} {backup.name}"
        )
        work.remedy = f"choose one with --backup, from: {running.command('backup list')}"
        break
    return latest


def stores_in_backup(
    backup: StoredBackup, stores: list[SiteStore], options: RestoreOptions, work: Work
) -> list[SiteStore]:
    """Return the stores that a backup contains; report the others as notes or obstacles.

    A missing part is an obstacle if it is the database, or if it is the only part requested and has
    a ``found`` command, which detects its data on a node.
    """
    work.notes += [f"the backup {backup.name}: {line}" for line in backup.about.missing]
    for site_store in stores:
        if site_store.name not in backup.snapshots:
            # Without its database, OpenNebula would start as an empty cloud.
            is_needed = site_store.name == DATABASE or (
                site_store.store.found and {*options.only} == {site_store.name}
            )
            message = (
                f"the backup {backup.name} has no part {site_store.name}: {site_store.store.what}"
            )
            (work.obstacles if is_needed else work.notes).append(message)
    return [site_store for site_store in stores if site_store.name in backup.snapshots]


def with_dependent_parts(
    stores: Iterable[SiteStore], parts: Collection[str], backup: StoredBackup
) -> set[str]:
    """Return ``parts`` plus the parts of the backup that are always restored with them."""
    dependent_parts = {store.name for store in stores if store.store.follows in parts}
    return {*parts} | (dependent_parts & backup.snapshots.keys())


def check_emptied_parts(
    restic: Restic,
    backups: list[StoredBackup],
    backup: StoredBackup,
    stores: Iterable[SiteStore],
    work: Work,
    *,
    is_chosen: bool,
) -> None:
    """Report the empty parts of a backup.

    If such a part had data in an earlier backup, the admin must name a backup explicitly
    (``is_chosen``); otherwise this adds an obstacle. Images, VM disks and dumps are not checked.
    Earlier b2ct releases recorded no ``contents``, so for their backups the older ones are
    searched.
    """
    for store in stores:
        part = store.name
        if part in ONED_LISTED_PARTS or store.store.load:
            continue
        contents = part_stats(restic, backup, part)
        full_backup_name = backup.emptied.get(part)
        if not contents.files:
            work.notes.append(f"the part {part} of the backup {backup.name} has no files")
        if is_chosen:
            continue
        if not contents.files and part not in backup.contents:
            earlier = last_full_backup(restic, backups[: backups.index(backup)], part, contents)
            full_backup_name = earlier.name if earlier else None
        if full_backup_name:
            work.obstacles.append(
                f"the part {part} has become empty in the last backup, {backup.name};"
                f" the backup {full_backup_name} has {store.store.what}"
            )
            work.remedy = (
                f"choose one with --backup, such as: --only {part} --backup {full_backup_name}"
            )


def other_lost_parts(
    all_stores: Iterable[SiteStore],
    restored: Collection[SiteStore],
    backup: StoredBackup,
    node_reports: NodeReports,
) -> list[str]:
    """Return a note for each part that this restore skips although no node has its data.

    Only parts with a ``found`` command can be detected on the nodes. A part that is empty in the
    backup, or whose nodes did not all answer, gets no note.
    """
    skipped = backup.snapshots.keys() - {store.name for store in restored}
    notes = []
    for store in all_stores:
        contents = backup.contents.get(store.name)
        if store.name not in skipped or not store.store.found or (contents and not contents.files):
            continue
        if all(
            node in node_reports and not node_reports[node].get(store.name) for node in store.nodes
        ):
            notes.append(f"no node has {store.store.what}; to restore it, add --only {store.name}")
    return notes


def check_not_lost_again(
    running: RunningSite,
    restic: Restic,
    all_stores: list[SiteStore],
    options: RestoreOptions,
    work: Work,
) -> None:
    """Add an obstacle if a finished restore's parts have disappeared from the nodes again.

    A rerun of a finished restore normally repeats only its final check, which would then be wrong.
    A part counts as lost if all of its nodes answer without it, and some backup has files of it.
    """
    stores = [store.without(options.lost) for store in all_stores if store.store.found]
    stores = [store for store in stores if not options.only or store.name in options.only]
    node_reports = query_nodes(
        running, {node for store in stores for node in store.nodes}, stores, Work()
    )
    for store in stores:
        part = store.name
        if not store.nodes or any(
            node not in node_reports or node_reports[node].get(part) for node in store.nodes
        ):
            continue
        backups = reversed(complete_backups(restic, running.site.site.name))
        backups_with_part = (backup for backup in backups if part in backup.snapshots)
        if any(part_stats(restic, backup, part).files for backup in backups_with_part):
            work.obstacles.append(f"no node has {store.store.what} any more (part {part})")
            work.remedy = (
                "if it is only stopped or not mounted, correct that; to restore it anew, first"
                f" run: {running.command('give-up')} restore check"
            )


def hypervisors_in_update(running: RunningSite, work: Work) -> list[str]:
    """Return the hypervisors with an unfinished update, and note that they are skipped.

    They may be held out of their cluster until OpenNebula is back.
    """
    names = [
        name for name in expendable_nodes(running.site) if running.job("update", name).is_started
    ]
    work.notes += [f"{name} is not deployed, because its update is not finished" for name in names]
    return names


def check_release_lines(
    running: RunningSite, node_reports: NodeReports, release: str, work: Work
) -> list[str]:
    """Return the hypervisors of another release line, whose packages must stay untouched.

    Add an obstacle if the backup is newer than site.yml's line, or a control node has another line.

    :param release: the OpenNebula release of the backup, if known.
    """
    line = running.site.opennebula.version
    skipped_hypervisors = []
    if major_minor(release) > major_minor(line):
        work.obstacles.append(f"the backup is one of OpenNebula {release}, and site.yml has {line}")
        work.remedy = f"OpenNebula has no downgrade; {set_version_hint(release)}"
    control_nodes = running.site.with_role(Role.CONTROL)
    installed = [node_reports.get(name, {}).get("release", "") for name in control_nodes]
    newest_release = max([release, *installed], key=major_minor)
    for name in running.site.with_role(Role.CONTROL, Role.HYPERVISOR):
        version = node_reports.get(name, {}).get("release")
        if not version or major_minor(version) == major_minor(line):
            continue
        mismatch = f"{name} has OpenNebula {version}, and site.yml has {line}"
        if name in control_nodes:
            work.obstacles.append(mismatch)
            work.remedy = _control_node_remedy(running, name, version, newest_release)
        else:
            skipped_hypervisors.append(name)
            work.notes.append(
                f"{mismatch}, so it is not deployed; afterwards, with the newer line in site.yml:"
                f" {running.command('upgrade')}"
            )
    return skipped_hypervisors


def _control_node_remedy(running: RunningSite, name: str, installed: str, needed: str) -> str:
    """Return the remedy for a control node whose release line differs from site.yml's.

    :param needed: the newest release of the backup and the control nodes.
    """
    if major_minor(needed) > major_minor(installed):
        upgrade = running.command("upgrade")
        return f"with the line of {needed} in site.yml, install {name} again, or run: {upgrade}"
    return f"{set_version_hint(installed)}; older backups migrate"


def set_version_hint(release: str) -> str:
    """Return the advice to set opennebula.version in site.yml to a release's line."""
    return f'set opennebula.version to "{line_name(release)}", and run the command again'
