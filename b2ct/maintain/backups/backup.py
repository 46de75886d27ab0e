"""Back up a site: one tar archive for each part, stored in a restic repository.

The parts are independent. A part that cannot be read is reported, and its copy in the previous
backup is reused.
"""

from __future__ import annotations

import contextlib
import json
import secrets
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from functools import partial
from itertools import chain
from typing import Final

from b2ct.deploy.unfinished import blocking_entries
from b2ct.errors import B2ctError
from b2ct.maintain.backups import saved
from b2ct.maintain.backups.archive import (
    ArchiveStats,
    DamagedArchiveError,
    TarError,
    from_node,
    from_script,
    scan_archive,
)
from b2ct.maintain.backups.backup_cloud import backup_metadata, cloud_mismatch, describe_cloud
from b2ct.maintain.backups.backup_images import FileChangedError, ImageArchiver, paths_key
from b2ct.maintain.backups.backup_listing import list_part
from b2ct.maintain.backups.emptied import last_full_backup
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.retention import prune_backups
from b2ct.maintain.backups.saved import DATABASE, BackupMetadata, StoredBackup, complete_backups
from b2ct.maintain.backups.stores import (
    IMAGES,
    ONED_LISTED_PARTS,
    VOLUMES,
    member_with_san,
    site_stores,
)
from b2ct.maintain.backups.volumes import volumes_command
from b2ct.maintain.site import BOOT_ID, RunningSite, is_workstation
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.services.backup import backup_note_command
from iso_builder.progress import Progress

#: How many times the images are read, if files change during the read.
_IMAGE_ATTEMPTS: Final = 3
#: These parts work only with the OpenNebula release that wrote them.
_RELEASE_BOUND_PARTS: Final = (DATABASE, "opennebula")


@dataclass(frozen=True)
class BackupPart:
    """A set of files to back up from a node.

    ``what`` describes the files in messages. ``script`` prints their paths, and ``user`` reads
    them. If ``busy``, files may change while they are read. ``node`` is empty if no node is active.
    The nodes in ``others`` have the same files, and are tried if ``node`` fails.
    """

    name: str
    node: str
    what: str
    script: str
    busy: bool = False
    others: Sequence[str] = ()
    user: str = "root"
    #: Messages about the items that could not have been saved when the backup was planned.
    left_out: Sequence[str] = ()


def parts(running: RunningSite, notes: list[str]) -> Iterator[BackupPart]:
    """Yield the parts to back up, each with the node that has its data now.

    A part is one tar archive of the backup. The parts with images and VM disks are skipped if
    site.yml disables ``backup.images``, or if oned lists nothing for them. Items that will be left
    out are added to ``notes``.
    """
    assert running.site.backup is not None
    for site_store in site_stores(running):
        left_out: list[str] = []
        if site_store.name in ONED_LISTED_PARTS:
            if not running.site.backup.images:
                continue
            # the part's step lists again, and reports the error
            with contextlib.suppress(B2ctError):
                part_listing = list_part(running, site_store.name)
                left_out = part_listing.left_out()
                notes += left_out
                if not part_listing.owners and not part_listing.lacking:
                    continue
        node, *fallback_nodes = site_store.sources(running) or [""]
        store = site_store.store
        script = (
            volumes_command(running, "save")
            if site_store.name == VOLUMES
            else site_store.command(store.files)
        )
        yield BackupPart(
            site_store.name,
            node,
            store.what,
            script,
            store.busy,
            fallback_nodes,
            store.user,
            left_out,
        )


def backup(
    running: RunningSite,
    restic: Restic,
    progress: Progress,
    *,
    create: bool,
    consent: bool = False,
    prune: bool = False,
) -> Work:
    """Plan a backup.

    :param create: create a missing repository. An unmounted disk looks like a missing one.

    :param consent: accept a cloud other than the last backup's, and parts that became empty.

    :param prune: remove old backups even if site.yml disables pruning.
    """
    assert running.site.backup is not None
    work = Work(continue_on_error=True)
    if restic.repository.startswith("/"):
        boot_ids = running.hosts.run_each(dict.fromkeys(running.site.nodes, f"cat {BOOT_ID}"))
        work.obstacles = [
            f"this workstation is the node {name}, and the repository is a folder of it"
            for name, result in boot_ids.items()
            if is_workstation(result.text)
        ]
    backup_run = BackupRun(running, restic, progress, work.notes, describe_cloud(running))
    try:
        backups = complete_backups(restic, running.site.site.name)
    except saved.NewerBackupError:
        raise
    except B2ctError as error:
        backups = []
        if create:
            work.steps.append(Step(f"Create the repository {restic.repository}", backup_run.create))
        else:
            work.obstacles.append(error.message)
            work.remedy = "check the repository and its password; for the first backup, add --init"
    if mismatch := cloud_mismatch(running, restic, backup_run.about, backups):
        backup_run.is_new_cloud = True
        (work.notes if consent else work.obstacles).append(mismatch)
        work.remedy = (
            f"if it was deployed by mistake, see {running.command('backup list')} and restore one;"
            " to save it nevertheless, add --consent"
        )
    elif backups:
        backup_run.earlier = backups
    backup_run.may_be_empty = consent
    for part in parts(running, backup_run.missing):
        title = f"Save {part.name} from {part.node or 'the active node'}, and read it back"
        work.steps.append(Step(title, partial(backup_run.save, part), [part.what]))
    work.notes += backup_run.missing
    work.steps.append(
        Step("Mark the backup as complete", backup_run.finish, precheck=backup_run.site_changes)
    )
    if prune or running.site.backup.prune:
        work.steps.append(Step("Remove old backups", backup_run.prune))
    return work


@dataclass
class _CountedChunks:
    """Wraps an iterable of chunks, counts their bytes, and reports progress."""

    chunks: Iterable[bytes]
    progress: Progress
    title: str
    total: int = 0
    size: int = 0

    def __iter__(self) -> Iterator[bytes]:
        for chunk in self.chunks:
            self.size += len(chunk)
            self.progress(self.title, self.size, self.total)
            yield chunk


@dataclass
class BackupRun:
    """The steps and state of one backup.

    ``about`` describes the cloud that is being saved. ``earlier`` holds the existing backups,
    unless they are of a different cloud (``is_new_cloud``). ``may_be_empty`` accepts parts that
    have become empty. ``missing`` has a message for each item that this backup lacks.
    """

    running: RunningSite
    restic: Restic
    progress: Progress
    notes: list[str] = field(default_factory=list)
    about: BackupMetadata = field(default_factory=BackupMetadata)
    earlier: Sequence[StoredBackup] = ()
    is_new_cloud: bool = False
    may_be_empty: bool = False
    missing: list[str] = field(default_factory=list)
    _time: str = field(default_factory=lambda: time.strftime("%Y-%m-%d %H:%M:%S"))
    _name: str = field(default_factory=lambda: secrets.token_hex(4))
    _snapshots: dict[str, str] = field(default_factory=dict)
    #: For each part that could not be saved, the reason.
    _failed: dict[str, str] = field(default_factory=dict)
    _paths_by_key: dict[str, dict[str, str]] = field(default_factory=dict)
    #: For each part, a message for each persistent image that it lacks.
    _lacking: dict[str, list[str]] = field(default_factory=dict)
    _contents: dict[str, ArchiveStats] = field(default_factory=dict)
    _emptied: dict[str, str] = field(default_factory=dict)
    #: For each outdated part, the time of its last good copy; empty if there is none.
    _last_good_times: dict[str, str] = field(default_factory=dict)
    #: tar's messages about files that changed while it read the most recent part.
    _change_warnings: str = ""
    _is_marked: bool = False

    @property
    def previous(self) -> StoredBackup | None:
        """The most recent earlier backup, if any."""
        return self.earlier[-1] if self.earlier else None

    def create(self) -> None:
        """Create the repository."""
        self.restic.run("init")

    def save(self, part: BackupPart) -> list[str]:
        """Save and verify a part, trying each of its nodes in turn; return the problems.

        The first call removes stale restic locks. If no node can supply the part, it is recorded as
        failed, so that :meth:`finish` can reuse the previous backup's copy.
        """
        if not self._snapshots and not self._failed:
            self.restic.unlock()
        problems = []
        for node in (part.node, *part.others):
            try:
                if not node:
                    raise B2ctError(f"cannot read {part.what}: no control node is active")
                if part.name in ONED_LISTED_PARTS:
                    self._save_images(replace(part, node=node))
                else:
                    self._save_files(replace(part, node=node))
            except B2ctError as error:
                problems.append(error.message)
            else:
                self.notes += [f"{problem}; it is saved from {node}" for problem in problems]
                if part.name in ONED_LISTED_PARTS:
                    return self._lacking[part.name]
                return self._check_not_emptied(part.name)
        self._failed[part.name] = problems[0]
        self._inherit_age(part.name, self.previous)
        return problems

    def _inherit_age(self, part: str, source: StoredBackup | None) -> None:
        """Record that a part's data are only as recent as in the backup ``source``.

        The time is empty if there is no such backup, or if it lacks the part.
        """
        self._last_good_times[part] = (
            source.time_of(part) if source and part in source.snapshots else ""
        )

    def _check_not_emptied(self, part: str) -> list[str]:
        """Return a problem if a part has become (nearly) empty since an earlier backup.

        That usually means an unmounted or replaced disk. The last backup with the data is recorded,
        so that pruning keeps it. With ``--consent`` (``may_be_empty``), nothing is checked.
        """
        contents = self._contents[part]
        if self.may_be_empty:
            return []
        full_backup = last_full_backup(self.restic, self.earlier, part, contents)
        if not full_backup:
            return []
        self._emptied[part] = full_backup.name
        self._inherit_age(part, full_backup)
        state = f"nearly empty ({contents})" if contents.files else "empty"
        message = f"the part {part} has become {state}; the backup {full_backup.name} has its data"
        self.missing.append(message)
        restore_command = (
            f"{self.running.command('restore')} --only {part} --backup {full_backup.name}"
        )
        return [
            f"{message}. Mount its disk, or run: {restore_command}; if this is intended,"
            " add --consent"
        ]

    def _save_files(self, part: BackupPart) -> None:
        """Save a part without the holes of its sparse files, if that is safe.

        tar can write a damaged archive if a sparse file changes while it is read. The part is then
        saved again, with the holes included.
        """
        try:
            sparse_files = self._store_and_verify(part.name, self._stream_archive(part))
            # Check even if the archive looks intact: an extra block of a changed sparse file can
            # pass for a header.
            if not any(f"tar: {name}: " in self._change_warnings for name in sparse_files):
                return
        except DamagedArchiveError:
            if not self._change_warnings:
                raise
        self._snapshots.pop(part.name, None)
        self._contents.pop(part.name, None)
        self._store_and_verify(part.name, self._stream_archive(part, sparse=False))

    def _image_archiver(self, part: BackupPart) -> ImageArchiver:
        return ImageArchiver(
            self.running, self.restic, self.previous, part.name, partial(self._read_paths, part)
        )

    def _read_paths(self, part: BackupPart, paths: Sequence[str]) -> Iterator[bytes]:
        """Stream an archive of some image paths or logical volumes from the part's node.

        Access to the SAN is checked afterwards, also after a tar error, so that a lost SAN is not
        mistaken for missing files.
        """
        read = from_script if part.name == VOLUMES else partial(from_node, user=part.user)
        try:
            yield from read(self.running.hosts, part.node, part.what, part.script, paths)
        except TarError:
            self._require_san(part)
            raise
        self._require_san(part)

    def _require_san(self, part: BackupPart) -> None:
        """Raise if a SAN part's node cannot reach the SAN: all files would seem missing."""
        if part.name != IMAGES:
            member_with_san(self.running, [part.node])

    def _save_images(self, part: BackupPart) -> None:
        """Save a part with images or VM disks, retrying if a file changes while it is read.

        Afterwards, the planning-time messages about unsaved items (``part.left_out``) are replaced
        with those of the actual read. If none of the files existed, the part counts as no newer
        than the previous backup.
        """
        self._require_san(part)
        archiver = self._image_archiver(part)
        for tries_left in reversed(range(_IMAGE_ATTEMPTS)):
            try:
                # List after the database dump, so that the archive has every image that the dump
                # refers to.
                self._store_and_verify(
                    part.name, archiver.archive(list_part(self.running, part.name))
                )
                break
            except FileChangedError:
                if not tries_left:
                    raise
        self.notes[:] = [note for note in self.notes if note not in part.left_out]
        self.notes += archiver.notes
        self.notes += [line for line in archiver.missing if line not in archiver.lacking]
        self._lacking[part.name] = archiver.lacking
        self.missing = [
            line for line in self.missing if line not in part.left_out
        ] + archiver.missing
        self._paths_by_key[paths_key(part.name)] = archiver.held
        if archiver.all_missing:
            self._inherit_age(part.name, self.previous)

    def _stream_archive(self, part: BackupPart, *, sparse: bool = True) -> Iterator[bytes]:
        """Stream a part's tar archive from its node.

        tar exits with code 1 and prints warnings if files change while it reads them. That is
        expected for a ``busy`` part, so the warnings are kept in ``_change_warnings`` instead of
        raised.
        """
        self._change_warnings = ""
        read = from_node if sparse else partial(from_node, sparse=False)
        try:
            yield from read(self.running.hosts, part.node, part.what, part.script)
        except TarError as error:
            if not (part.busy and error.code == 1 and error.lines):
                raise
            self._change_warnings = error.stderr

    def _store_and_verify(self, part: str, archive: Iterable[bytes]) -> list[str]:
        """Store an archive, read each member back, and return the names of its sparse files."""
        file = f"/{part}.tar"
        written = _CountedChunks(archive, self.progress, f"saving {part}")
        snapshot = self._store_snapshot(file, written, [saved.PART_TAG])
        read_back = self._read_back(snapshot, part, written.size)
        contents, sparse_files = scan_archive(read_back)
        if read_back.size != written.size:
            raise B2ctError(f"{file} has {read_back.size} bytes in restic, and had {written.size}")
        self._snapshots[part] = snapshot
        self._contents[part] = contents
        return sparse_files

    def _store_snapshot(self, file: str, data: Iterable[bytes], tags: Iterable[str]) -> str:
        """Store data as a one-file restic snapshot of this backup; return the snapshot ID."""
        all_tags = (saved.B2CT_TAG, f"{saved.RUN_TAG_PREFIX}{self._name}", *tags)
        options = ["--host", self.running.site.site.name, *(f"--tag={tag}" for tag in all_tags)]
        options += ["--stdin", "--stdin-filename", file, "--time", self._time, "--json", "--quiet"]
        output = self.restic.run("backup", *options, given=data)
        return str(json.loads(output.splitlines()[-1])["snapshot_id"])

    def _read_back(self, snapshot: str, part: str, total: int = 0) -> _CountedChunks:
        """Return the chunks of a part's archive from restic, with progress reporting."""
        chunks = self.restic.read(snapshot, f"/{part}.tar")
        return _CountedChunks(chunks, self.progress, f"reading {part}", total)

    def _reuse_previous(self, part: str) -> str:
        """Fill in a part that could not be saved with the previous backup's copy, if possible.

        Return the outcome as the end of a message. The copy must be readable and, for OpenNebula's
        database and files, of the same release. If the previous backup had reused it too
        (``lenders``), the message names the backup that it first came from.
        """
        previous = self.previous
        if not previous or part not in previous.snapshots:
            return "the backup lacks it"
        try:
            metadata = backup_metadata(self.restic, previous)
            if part in _RELEASE_BOUND_PARTS and self.about.release not in (None, metadata.release):
                return "the backup lacks it: the one before is of another release"
            # Do not validate each member: a restore also accepts an earlier release's damaged
            # archive.
            for _ in self._read_back(previous.snapshots[part], part):
                pass
        except B2ctError as error:
            return f"the backup lacks it: in the one before, {error.message}"
        self._snapshots[part] = previous.snapshots[part]
        if part in previous.contents:
            self._contents[part] = previous.contents[part]
        if part in previous.emptied:
            self._emptied[part] = previous.emptied[part]
        if part == DATABASE:
            self.about = replace(metadata, cloud=self.about.cloud or metadata.cloud)
        return f"it is taken from the backup {dict(previous.lenders).get(part, previous.name)}"

    def site_changes(self) -> list[str]:
        """Return a problem for each change of the site since this backup was planned.

        A backup can take hours. After another operation has started, or the cloud or its release
        has changed, the saved parts may not belong together.
        """
        reasons = [
            str(operation) for operation in blocking_entries(self.running.record.read(), "backup")
        ]
        current = describe_cloud(self.running, counting=False)
        for before, after in (
            (self.about.cloud, current.cloud),
            (self.about.release, current.release),
        ):
            if before and after and before != after:
                reasons.append(f"the site had {before}, and has {after} now")
        return [f"no backup was made: {reason}" for reason in reasons]

    def finish(self) -> list[str]:
        """Complete the backup by writing its marker snapshot; return the problems.

        Only a backup with a marker counts as complete. Failed parts are first filled in from the
        previous backup, and a backup without a database is refused. Finally, the backup is recorded
        on the control nodes.
        """
        if not self._snapshots:
            return ["no backup was made: no part was saved"]
        gaps = [
            f"the part {part} is not saved ({reason[:200]}); {self._reuse_previous(part)}"
            for part, reason in self._failed.items()
        ]
        if DATABASE in self._failed and DATABASE not in self._snapshots:
            return ["no backup was made: it would have no database"]
        metadata = replace(self.about, missing=(*gaps, *self.missing))
        description = {
            "format": saved.FORMAT,
            **asdict(metadata),
            "held": None,
            **self._paths_by_key,
        }
        new_backup = StoredBackup(
            self._name, self._time, self._snapshots, metadata, anew=self.is_new_cloud,
            contents=self._contents, emptied=self._emptied, older=self._last_good_times,
        )  # fmt: skip
        all_snapshots = saved.site_snapshots(self.restic, self.running.site.site.name)
        text = json.dumps(description, indent=1)
        self._store_snapshot(
            saved.MARKER_FILE, [text.encode()], saved.marker_tags(new_backup, all_snapshots)
        )
        self._is_marked = True
        if gaps or any(self._lacking.values()):
            self.notes += [*gaps, f"the backup {self._name} was made nevertheless"]
        self._record_ages()
        return []

    def _record_ages(self) -> None:
        """Record this backup, and the age of each outdated part, on the control nodes."""
        site = self.running.site
        assert site.backup is not None
        ages_s = {
            part: time.time() - datetime.fromisoformat(last_good_time).timestamp()
            if last_good_time
            else None
            for part, last_good_time in self._last_good_times.items()
        }
        # A node that is down gets the record at the next backup.
        control_nodes = site.with_role(Role.CONTROL)
        lacking = list(chain.from_iterable(self._lacking.values()))
        self.running.hosts.run_each(
            dict.fromkeys(control_nodes, backup_note_command(site.backup, ages_s, lacking))
        )

    def prune(self) -> list[str]:
        """Remove incomplete backups, and those that the retention policy does not keep.

        Nothing is removed unless this run has completed its own backup.
        """
        site = self.running.site
        assert site.backup is not None
        if not self._is_marked:
            return ["no old backup was removed"]
        try:
            prune_backups(self.restic, site.site.name, site.backup.keep, self._name)
        except B2ctError as error:
            hint = "the backup was made; if the repository only appends, set backup.prune to false"
            raise B2ctError(error.message, hint) from None
        return []
