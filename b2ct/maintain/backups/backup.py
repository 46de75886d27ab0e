"""Save what cannot be rebuilt: a tar archive of each part, in a repository of restic.

No part depends on another. One that cannot be read is named, and taken from the backup before.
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
from typing import Final

from b2ct.deploy.unfinished import blocking_entries
from b2ct.errors import B2ctError
from b2ct.maintain.backups import saved
from b2ct.maintain.backups.archive import (
    Contents,
    DamagedError,
    TarError,
    from_node,
    from_script,
    walk,
)
from b2ct.maintain.backups.backup_cloud import cloud_now, described, strangeness
from b2ct.maintain.backups.backup_images import ChangedError, Images, held_key
from b2ct.maintain.backups.backup_listing import listing
from b2ct.maintain.backups.emptied import last_full
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.retention import tidy
from b2ct.maintain.backups.saved import DATABASE, About, Saved, whole_backups
from b2ct.maintain.backups.stores import IMAGES, LISTED, VOLUMES, member_with_san, site_stores
from b2ct.maintain.backups.volumes import volumes_command
from b2ct.maintain.site import BOOT_ID, RunningSite, is_this_machine
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.services.backup import note_command
from iso_builder.progress import Progress

__all__ = ["About", "Part", "Saved", "Saving", "backup", "parts", "whole_backups"]

#: How often the images are read, if files change meanwhile.
_TRIES: Final = 3
#: These parts fit only one release of OpenNebula.
_OF_A_RELEASE: Final = (DATABASE, "opennebula")


@dataclass(frozen=True)
class Part:
    """Files of a node. ``script`` prints their paths; some of them may change if ``busy``.

    ``node`` is empty if none is active. ``others`` have the same files.
    """

    name: str
    node: str
    what: str
    script: str
    busy: bool = False
    others: Sequence[str] = ()
    user: str = "root"
    #: What it would lack at the time of the plan.
    left_out: Sequence[str] = ()


def parts(running: RunningSite, notes: list[str]) -> Iterator[Part]:
    """Iterate over what a site must save, each from the node that has it now."""
    assert running.site.backup is not None
    for one in site_stores(running):
        left_out: list[str] = []
        if one.name in LISTED:
            if not running.site.backup.images:
                continue
            with contextlib.suppress(B2ctError):  # its step asks again, and tells
                listed = listing(running, one.name)
                left_out = listed.left_out()
                notes += left_out
                if not listed.owners:
                    continue
        node, *others = one.sources(running) or [""]
        store = one.store
        script = (
            volumes_command(running, "save") if one.name == VOLUMES else one.command(store.files)
        )
        yield Part(one.name, node, store.what, script, store.busy, others, store.user, left_out)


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

    :param create: make the repository if there is none. A disk that is not mounted looks the same.
    :param consent: save the cloud even if it is not that of the last backup, and accept that parts
        have become empty.
    :param prune: remove old backups even if site.yml says not to.
    """
    assert running.site.backup is not None
    work = Work(goes_on=True)
    if restic.repository.startswith("/"):
        answers = running.hosts.run_each(dict.fromkeys(running.site.nodes, f"cat {BOOT_ID}"))
        work.obstacles = [
            f"this workstation is the node {name}, and the repository is a folder of it"
            for name, answer in answers.items()
            if is_this_machine(answer.text)
        ]
    saving = Saving(running, restic, progress, work.notes, cloud_now(running))
    try:
        backups = whole_backups(restic, running.site.site.name)
    except saved.NewerBackupError:
        raise
    except B2ctError as error:
        backups = []
        if create:
            work.steps.append(Step(f"Create the repository {restic.repository}", saving.create))
        else:
            work.obstacles.append(error.message)
            work.remedy = "check the repository and its password; for the first backup, add --init"
    if strange := strangeness(running, restic, saving.about, backups):
        saving.anew = True
        (work.notes if consent else work.obstacles).append(strange)
        work.remedy = (
            f"if it was deployed by mistake, see {running.command('backup list')} and restore one;"
            " to save it nevertheless, add --consent"
        )
    elif backups:
        saving.earlier = backups
    saving.may_be_empty = consent
    for part in parts(running, saving.missing):
        title = f"Save {part.name} from {part.node or 'the active node'}, and read it back"
        work.steps.append(Step(title, partial(saving.save, part), [part.what]))
    work.notes += saving.missing
    work.steps.append(Step("Mark the backup as complete", saving.finish, only_if=saving.changes))
    if prune or running.site.backup.prune:
        work.steps.append(Step("Remove old backups", saving.forget))
    return work


@dataclass
class _Counted:
    """Chunks whose bytes are counted, and shown as progress."""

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
class Saving:
    """The steps of one backup. ``earlier`` has the backups so far, unless the cloud is another."""

    running: RunningSite
    restic: Restic
    progress: Progress
    notes: list[str] = field(default_factory=list)
    about: About = field(default_factory=About)
    earlier: Sequence[Saved] = ()
    anew: bool = False
    may_be_empty: bool = False
    missing: list[str] = field(default_factory=list)
    _time: str = field(default_factory=lambda: time.strftime("%Y-%m-%d %H:%M:%S"))
    _name: str = field(default_factory=lambda: secrets.token_hex(4))
    _snapshots: dict[str, str] = field(default_factory=dict)
    #: Why some parts are not saved.
    _failed: dict[str, str] = field(default_factory=dict)
    _held: dict[str, dict[str, str]] = field(default_factory=dict)
    _contents: dict[str, Contents] = field(default_factory=dict)
    _emptied: dict[str, str] = field(default_factory=dict)
    #: For each part that is not up to date, the time of its last good copy; empty without one.
    _older: dict[str, str] = field(default_factory=dict)
    #: tar's messages about the files that have changed while it read the last part.
    _changed: str = ""
    _is_marked: bool = False

    @property
    def before(self) -> Saved | None:
        """The last backup."""
        return self.earlier[-1] if self.earlier else None

    def create(self) -> None:
        """Create the repository."""
        self.restic.run("init")

    def save(self, part: Part) -> list[str]:
        """Save a part, and read it back."""
        if not self._snapshots and not self._failed:
            self.restic.unlock()
        problems = []
        for node in (part.node, *part.others):
            try:
                if not node:
                    raise B2ctError(f"cannot read {part.what}: no control node is active")
                if part.name in LISTED:
                    self._save_images(replace(part, node=node))
                else:
                    self._save_files(replace(part, node=node))
            except B2ctError as error:
                problems.append(error.message)
            else:
                self.notes += [f"{one}; it is saved from {node}" for one in problems]
                return [] if part.name in LISTED else self._judge_contents(part.name)
        self._failed[part.name] = problems[0]
        self._keep_age(part.name, self.before)
        return problems

    def _keep_age(self, part: str, source: Saved | None) -> None:
        """Note that a part is no newer than in another backup."""
        self._older[part] = source.time_of(part) if source and part in source.snapshots else ""

    def _judge_contents(self, part: str) -> list[str]:
        contents = self._contents[part]
        full = None if self.may_be_empty else last_full(self.restic, self.earlier, part, contents)
        if not full:
            return []
        self._emptied[part] = full.name
        self._keep_age(part, full)
        state = f"nearly empty ({contents})" if contents.files else "empty"
        fact = f"the part {part} has become {state}; the backup {full.name} has its data"
        self.missing.append(fact)
        restore = f"{self.running.command('restore')} --only {part} --backup {full.name}"
        return [f"{fact}. Mount its disk, or run: {restore}; if this is intended, add --consent"]

    def _save_files(self, part: Part) -> None:
        """Save files without their holes; but with them, if a sparse file is being written to."""
        try:
            sparse_files = self._save(part.name, self._archive(part))
            # Even if the archive looks sound: a surplus block of such a file can pass for a header.
            if not any(f"tar: {name}: " in self._changed for name in sparse_files):
                return
        except DamagedError:
            if not self._changed:
                raise
        self._snapshots.pop(part.name, None)
        self._contents.pop(part.name, None)
        self._save(part.name, self._archive(part, sparse=False))

    def _images(self, part: Part) -> Images:
        return Images(self.running, self.restic, self.before, part.name, partial(self._read, part))

    def _read(self, part: Part, paths: Sequence[str]) -> Iterator[bytes]:
        read = from_script if part.name == VOLUMES else partial(from_node, user=part.user)
        try:
            yield from read(self.running.hosts, part.node, part.what, part.script, paths)
        except TarError:
            self._require_san(part)
            raise
        self._require_san(part)

    def _require_san(self, part: Part) -> None:
        """Fail if a member lacks the SAN, because all files would then count as missing."""
        if part.name != IMAGES:
            member_with_san(self.running, [part.node])

    def _save_images(self, part: Part) -> None:
        self._require_san(part)
        images = self._images(part)
        for tries_left in reversed(range(_TRIES)):
            try:
                # Listed after the dump of the database, so that it has all which that names.
                self._save(part.name, images.archive(listing(self.running, part.name)))
                break
            except ChangedError:
                if not tries_left:
                    raise
        self.notes[:] = [one for one in self.notes if one not in part.left_out]
        self.notes += [*images.notes, *images.missing]
        self.missing = [line for line in self.missing if line not in part.left_out] + images.missing
        self._held[held_key(part.name)] = images.held
        if images.is_missing:
            self._keep_age(part.name, self.before)

    def _archive(self, part: Part, *, sparse: bool = True) -> Iterator[bytes]:
        if part.name in LISTED:
            yield from self._images(part).archive(listing(self.running, part.name))
            return
        self._changed = ""
        read = from_node if sparse else partial(from_node, sparse=False)
        try:
            yield from read(self.running.hosts, part.node, part.what, part.script)
        except TarError as error:
            if not (part.busy and error.code == 1 and error.lines):
                raise
            self._changed = error.said

    def _save(self, part: str, archive: Iterable[bytes]) -> list[str]:
        """Store an archive, read each member back, and return the names of its sparse files."""
        file = f"/{part}.tar"
        written = _Counted(archive, self.progress, f"saving {part}")
        snapshot = self._store(file, written, [saved.PART])
        read = self._read_back(snapshot, part, written.size)
        contents, sparse_files = walk(read)
        if read.size != written.size:
            raise B2ctError(f"{file} has {read.size} bytes in restic, and had {written.size}")
        self._snapshots[part] = snapshot
        self._contents[part] = contents
        return sparse_files

    def _store(self, file: str, data: Iterable[bytes], tags: Iterable[str]) -> str:
        every = (saved.OURS, f"{saved.RUN}{self._name}", *tags)
        options = ["--host", self.running.site.site.name, *(f"--tag={tag}" for tag in every)]
        options += ["--stdin", "--stdin-filename", file, "--time", self._time, "--json", "--quiet"]
        said = self.restic.run("backup", *options, given=data)
        return str(json.loads(said.splitlines()[-1])["snapshot_id"])

    def _read_back(self, snapshot: str, part: str, total: int = 0) -> _Counted:
        chunks = self.restic.read(snapshot, f"/{part}.tar")
        return _Counted(chunks, self.progress, f"reading {part}", total)

    def _borrow(self, part: str) -> str:
        """Take a part from the backup before, and say whether that was possible."""
        before = self.before
        if not before or part not in before.snapshots:
            return "the backup lacks it"
        try:
            about = described(self.restic, before)
            if part in _OF_A_RELEASE and self.about.release not in (None, about.release):
                return "the backup lacks it: the one before is of another release"
            # Not member by member: a restore also reads an earlier release's damaged archive.
            for _ in self._read_back(before.snapshots[part], part):
                pass
        except B2ctError as error:
            return f"the backup lacks it: in the one before, {error.message}"
        self._snapshots[part] = before.snapshots[part]
        if part in before.contents:
            self._contents[part] = before.contents[part]
        if part in before.emptied:
            self._emptied[part] = before.emptied[part]
        if part == DATABASE:
            self.about = replace(about, cloud=self.about.cloud or about.cloud)
        return f"it is taken from the backup {dict(before.lenders).get(part, before.name)}"

    def changes(self) -> list[str]:
        """Say why the parts may not belong together: reading them can take hours."""
        found = [str(one) for one in blocking_entries(self.running.record.read(), "backup")]
        now = cloud_now(self.running, counting=False)
        for before, after in ((self.about.cloud, now.cloud), (self.about.release, now.release)):
            if before and after and before != after:
                found.append(f"the site had {before}, and has {after} now")
        return [f"no backup was made: {one}" for one in found]

    def finish(self) -> list[str]:
        """Fill the gaps, save the mark, and tell the control nodes."""
        if not self._snapshots:
            return ["no backup was made: no part was saved"]
        gaps = [
            f"the part {part} is not saved ({why[:200]}); {self._borrow(part)}"
            for part, why in self._failed.items()
        ]
        if DATABASE in self._failed and DATABASE not in self._snapshots:
            return ["no backup was made: it would have no database"]
        about = replace(self.about, missing=(*gaps, *self.missing))
        description = {"format": saved.FORMAT, **asdict(about), "held": None, **self._held}
        backup = Saved(
            self._name, self._time, self._snapshots, about, anew=self.anew,
            contents=self._contents, emptied=self._emptied, older=self._older,
        )  # fmt: skip
        every = saved.site_snapshots(self.restic, self.running.site.site.name)
        text = json.dumps(description, indent=1)
        self._store(saved.MARK, [text.encode()], saved.mark_tags(backup, every))
        self._is_marked = True
        if gaps:
            self.notes += [*gaps, f"the backup {self._name} was made nevertheless"]
        self._note_ages()
        return []

    def _note_ages(self) -> None:
        site = self.running.site
        assert site.backup is not None
        ages_s = {
            part: time.time() - datetime.fromisoformat(last).timestamp() if last else None
            for part, last in self._older.items()
        }
        # A node that is down gets it the next time.
        control = site.with_role(Role.CONTROL)
        self.running.hosts.run_each(dict.fromkeys(control, note_command(site.backup, ages_s)))

    def forget(self) -> list[str]:
        """Remove the backups that were cut off, and those that are not kept."""
        site = self.running.site
        assert site.backup is not None
        if not self._is_marked:
            return ["no old backup was removed"]
        try:
            tidy(self.restic, site.site.name, site.backup.keep, self._name)
        except B2ctError as error:
            hint = "the backup was made; if the repository only appends, set backup.prune to false"
            raise B2ctError(error.message, hint) from None
        return []
