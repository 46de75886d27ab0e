"""Unpack a tar archive from standard input below /, without destroying existing files.

Usage: unpack USER SURVIVORS WRITTEN ASIDE [PATH...]

Each file is written under a temporary name, and then renamed. The file SURVIVORS lists files that
existed before the restore. These are kept, unless the file WRITTEN shows that a restore created
them and they have not changed since. Replaced files are saved in ASIDE/replaced, or next to the new
file. Archive members below a PATH go to ASIDE/not-restored. The program prints a JSON report.

If SURVIVORS is the word "all", every existing file counts as listed.

Earlier releases may have saved surplus blocks after a sparse file that shrank while tar read it.
These are skipped, even if they look like the end of the archive, and the file is reported.
"""

import contextlib
import grp
import io
import json
import os
import pwd
import re
import shutil
import stat
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

CHUNK_BYTES = 1 << 20
END_MARK_BYTES = 2 * tarfile.BLOCKSIZE
TEMP_NAME = ".b2ct-restore.part"
CHECKPOINT_PATH = re.compile(r".*/[0-9]+/[0-9]+/checkpoint")
#: Owner of files whose user no longer exists. The saved ID may be another user's after a reinstall.
NO_ACCOUNT_ID = 65533


class BlockedError(Exception):
    """A file, or a symlink that a user may have created, is where a folder should be."""


class CountingTarInfo(tarfile.TarInfo):
    """Counts blocks that are neither a header nor zeros, which tarfile skips silently."""

    invalid_blocks = 0

    @classmethod
    def fromtarfile(cls, tar: tarfile.TarFile) -> Any:  # noqa: ANN401 - an instance of cls
        """Read the next member's header, and count the block if it is invalid."""
        try:
            return super().fromtarfile(tar)
        except tarfile.InvalidHeaderError:  # type: ignore[attr-defined]  # typeshed lacks it
            CountingTarInfo.invalid_blocks += 1
            raise


def read_members(tar: tarfile.TarFile, damaged: "list[str]") -> "Iterator[tarfile.TarInfo]":
    """Yield all members of an archive, and add the paths of damaged ones to ``damaged``.

    A member is damaged if surplus blocks follow it. Earlier releases may have saved those after a
    sparse file that shrank while tar read it. A truncated archive raises ReadError.
    """
    previous_name = ""
    previous_end = 0
    invalid_before = 0
    for member in iter(tar.next, None):
        del tar.members[:]  # type: ignore[attr-defined]  # home directories may have millions
        if member.offset != previous_end:
            damaged.append(f"/{previous_name}")
        previous_name = member.name
        previous_end = tar.offset
        invalid_before = CountingTarInfo.invalid_blocks
        yield member
    if CountingTarInfo.invalid_blocks > invalid_before:
        damaged.append(f"/{previous_name}")
    if tar.offset < previous_end + END_MARK_BYTES:
        raise tarfile.ReadError(f"the archive is cut off after /{previous_name}")


@contextlib.contextmanager
def open_folder(path: str) -> "Iterator[int]":
    """Yield a descriptor of a folder, creating missing parents.

    Symlinks are followed only where no other user can have created them.
    """
    trusted_uids = {0, os.geteuid()}
    current_fd = os.open("/", os.O_RDONLY)
    try:
        for name in filter(None, path.split("/")):
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, 0o755, dir_fd=current_fd)
            parent_stat, entry_stat = os.fstat(current_fd), os.lstat(name, dir_fd=current_fd)
            is_trusted = {
                parent_stat.st_uid,
                entry_stat.st_uid,
            } <= trusted_uids and not parent_stat.st_mode & stat.S_IWOTH
            flags = os.O_RDONLY | os.O_DIRECTORY | (0 if is_trusted else os.O_NOFOLLOW)
            try:
                child_fd = os.open(name, flags, dir_fd=current_fd)
            except (NotADirectoryError, FileNotFoundError):
                raise BlockedError from None
            os.close(current_fd)
            current_fd = child_fd
        yield current_fd
    finally:
        os.close(current_fd)


def open_no_follow(folder_fd: int, name: str, flags: int = os.O_RDONLY) -> "IO[bytes]":
    """Open a file in a folder without following a symlink, and without blocking on a FIFO."""
    descriptor = os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600, dir_fd=folder_fd)
    return os.fdopen(descriptor, "wb" if flags else "rb")


def open_content(folder_fd: int, name: str) -> "IO[bytes]":
    """Return a stream of a file's content, or of a symlink's target path."""
    mode = os.lstat(name, dir_fd=folder_fd).st_mode
    if stat.S_ISLNK(mode):
        return io.BytesIO(os.fsencode(os.readlink(name, dir_fd=folder_fd)))
    return (
        open_no_follow(folder_fd, name)
        if stat.S_ISREG(mode)
        else io.BytesIO(b"neither file nor link")
    )


def has_same_content(first: "IO[bytes]", second: "IO[bytes]") -> bool:
    """Compare two streams, and close them."""
    with first, second:
        while True:
            chunk = first.read(CHUNK_BYTES)
            if chunk != second.read(CHUNK_BYTES):
                return False
            if not chunk:
                return True


def file_fingerprint(path: str, status: os.stat_result) -> bytes:
    """Return a fingerprint that changes when the file is replaced or written to."""
    return os.fsencode(f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {path}")


def local_owner_ids(member: tarfile.TarInfo) -> "tuple[int, int]":
    """Return the UID and GID that a member's user and group names have on this node.

    A name that no longer exists gets ``NO_ACCOUNT_ID``, because its saved ID may now be somebody
    else's. Only root can change owners, so any other user gets ``(-1, -1)``.
    """
    uid = NO_ACCOUNT_ID if member.uname else member.uid
    gid = NO_ACCOUNT_ID if member.gname else member.gid
    with contextlib.suppress(KeyError):
        uid = pwd.getpwnam(member.uname).pw_uid
    with contextlib.suppress(KeyError):
        gid = grp.getgrnam(member.gname).gr_gid
    return (-1, -1) if os.geteuid() else (uid, gid)


def renumber_survivors(folder_fd: int, member: tarfile.TarInfo) -> None:
    """Give the existing files of a folder's owner the IDs which that user has now.

    After a reinstall, the user may have other IDs than those in the archive's ``member``, while the
    files that survived below the folder still have the old ones.
    """
    uid, gid = local_owner_ids(member)
    for _, folders, files, parent_fd in os.fwalk(dir_fd=folder_fd):
        for name in folders + files:
            with contextlib.suppress(FileNotFoundError):
                status = os.lstat(name, dir_fd=parent_fd)
                if status.st_uid == member.uid:
                    new_gid = gid if status.st_gid == member.gid else -1
                    os.chown(name, uid, new_gid, dir_fd=parent_fd, follow_symlinks=False)


class Unpacker:
    """Restores the members of one archive, and records the outcome in ``report``."""

    def __init__(
        self,
        tar: tarfile.TarFile,
        survivors: "bytes | None",
        written_log: "IO[bytes]",
        aside_folder: str,
    ) -> None:
        """Prepare to restore an archive.

        :param survivors: the paths of files that existed before the restore and must be kept. None
        means all existing files.

        :param written_log: fingerprints of the files that a restore has written. These may be
        replaced again.

        :param aside_folder: receives backups of the replaced files.
        """
        self.tar = tar
        self.written_log = written_log
        self.aside_folder = aside_folder
        self.all_survive = survivors is None
        survivors = survivors or b""
        # Earlier releases separated the paths with newlines instead of NULs.
        names = survivors.split(b"\0" if b"\0" in survivors else b"\n")
        self.survivors = {os.path.normpath("/" + os.fsdecode(name).lstrip("/")) for name in names}
        written_log.seek(0)
        self.restored_before = set(written_log.read().split(b"\0"))
        self.checkpoints: list[str] = []  # novermin
        self.report: dict[str, Any] = {"differ": [], "replaced": {}, "blocked": []}  # novermin

    def restore_member(self, member: tarfile.TarInfo, path: str) -> None:
        """Restore an archive member at a path, or record in the report why that failed."""
        if CHECKPOINT_PATH.fullmatch(path):
            self.checkpoints.append(path)
        try:
            if member.isdir():
                with open_folder(path) as folder_fd:
                    self._restore_folder(member, path, folder_fd)
            elif member.isreg() or member.issym() or member.islnk():
                parent, name = os.path.split(path)
                with open_folder(parent) as folder_fd:
                    self._restore_file(member, path, folder_fd, name)
                self._note_ownerless(member, path)
            else:
                self.report.setdefault("special", []).append(path)
        # A user may have a folder named like TEMP_NAME, or remove a folder during the restore.
        except (BlockedError, IsADirectoryError, FileNotFoundError):
            self.report["blocked"].append(path)
        except OSError as error:
            raise OSError(error.errno, error.strerror, path) from None

    def _note_ownerless(self, member: tarfile.TarInfo, path: str) -> bool:
        """Add a path to the report's ``ownerless`` list if its owner's account is gone.

        Only the top of such a tree is listed. Return whether the path was added.
        """
        ownerless_paths = self.report.get("ownerless")
        if local_owner_ids(member)[0] != NO_ACCOUNT_ID or (
            ownerless_paths and path.startswith(f"{ownerless_paths[-1]}/")
        ):
            return False
        self.report.setdefault("ownerless", []).append(path)
        return True

    def _restore_folder(self, member: tarfile.TarInfo, path: str, folder_fd: int) -> None:
        """Set a folder's owner and mode from the archive, if this process may change them.

        If the folder still has the archive's numeric IDs, but its owner now has others, the
        existing files below it get the new IDs too.
        """
        status = os.fstat(folder_fd)
        if os.geteuid() not in (0, status.st_uid):
            return
        saved_ids = member.uid, member.gid
        has_saved_ids = (status.st_uid, status.st_gid) == saved_ids
        if has_saved_ids and local_owner_ids(member) not in (saved_ids, (-1, -1)):
            renumber_survivors(folder_fd, member)
        os.fchown(folder_fd, *local_owner_ids(member))
        # Make a deleted user's home directory private: no deployment has closed it to grid jobs.
        mode = 0 if self._note_ownerless(member, path) else member.mode
        os.fchmod(folder_fd, mode | stat.S_IRWXU)

    def _restore_file(self, member: tarfile.TarInfo, path: str, folder_fd: int, name: str) -> None:
        """Restore a file or link via a temporary name, and back up the file that it replaces.

        A file in ``survivors`` existed before the restore. It is left alone, and reported if it
        differs from the archive. The exception is a file that an earlier restore wrote and that has
        not changed since.
        """
        try:
            existing = os.lstat(name, dir_fd=folder_fd)
        except FileNotFoundError:
            existing = None
        if existing and stat.S_ISDIR(existing.st_mode):
            raise BlockedError
        is_listed = self.all_survive or path in self.survivors
        if existing and is_listed and file_fingerprint(path, existing) not in self.restored_before:
            if not member.islnk() and not has_same_content(
                self._member_content(member), open_content(folder_fd, name)
            ):
                self.report["differ"].append(path)
            return
        with contextlib.suppress(FileNotFoundError):
            os.unlink(TEMP_NAME, dir_fd=folder_fd)
        try:
            self._write_temp_file(member, folder_fd)
            if existing and has_same_content(
                open_content(folder_fd, TEMP_NAME), open_content(folder_fd, name)
            ):
                return  # keep the identical file: a VM may have it open
            self.written_log.write(
                file_fingerprint(path, os.lstat(TEMP_NAME, dir_fd=folder_fd)) + b"\0"
            )
            self.written_log.flush()
            if existing:
                self.report["replaced"][path] = self._back_up_replaced(
                    path, folder_fd, name, existing
                )
            os.rename(TEMP_NAME, name, src_dir_fd=folder_fd, dst_dir_fd=folder_fd)
            os.fsync(folder_fd)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(TEMP_NAME, dir_fd=folder_fd)

    def drop_stale_checkpoints(self) -> None:
        """Remove the restored memory image of each stopped VM whose disks have changed since.

        A guest that resumed from it would corrupt its file systems.
        """
        self.written_log.seek(0)
        restored = set(self.written_log.read().split(b"\0"))
        for path in self.checkpoints:
            vm_folder = str(Path(path).parent)
            with contextlib.suppress(FileNotFoundError), open_folder(vm_folder) as folder_fd:
                is_restored = (
                    file_fingerprint(path, os.lstat("checkpoint", dir_fd=folder_fd)) in restored
                )
                if is_restored and self._has_newer_disk(vm_folder, folder_fd):
                    os.unlink("checkpoint", dir_fd=folder_fd)
                    self.report.setdefault("stale", []).append(path)

    def _has_newer_disk(self, vm_folder: str, folder_fd: int) -> bool:
        """Return whether a disk of the VM was kept although it differs from the archive."""
        disk_prefixes = [f"{vm_folder}/disk."]
        for name in os.listdir(folder_fd):
            # A persistent disk is a link to its image.
            if name.startswith("disk.") and stat.S_ISLNK(os.lstat(name, dir_fd=folder_fd).st_mode):
                target = Path(vm_folder, os.readlink(name, dir_fd=folder_fd))
                disk_prefixes.append(os.path.normpath(target).partition(".snap/")[0])
        return any(path.startswith(tuple(disk_prefixes)) for path in self.report["differ"])

    def _member_content(self, member: tarfile.TarInfo) -> "IO[bytes]":
        """Return a stream of a member's content, or of its link target."""
        source = self.tar.extractfile(member) if member.isreg() else None
        return source or io.BytesIO(os.fsencode(member.linkname))

    def _write_temp_file(self, member: tarfile.TarInfo, folder_fd: int) -> None:
        """Create a member as ``TEMP_NAME`` in a folder, keeping its owner, mode and holes."""
        if member.issym():
            os.symlink(member.linkname, TEMP_NAME, dir_fd=folder_fd)
            os.chown(TEMP_NAME, *local_owner_ids(member), dir_fd=folder_fd, follow_symlinks=False)
        elif member.islnk():
            target_folder, name = os.path.split(member.linkname)
            with open_folder(target_folder) as target_fd:
                os.link(
                    name,
                    TEMP_NAME,
                    src_dir_fd=target_fd,
                    dst_dir_fd=folder_fd,
                    follow_symlinks=False,
                )
        else:
            # The archive stores the data ranges of a sparse file back to back, without the holes.
            source: Any = self.tar.fileobj  # novermin
            data_ranges: Any = member.sparse or [(0, member.size)]  # novermin
            source.seek(member.offset_data)
            with open_no_follow(folder_fd, TEMP_NAME, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as file:
                for start, size in data_ranges:
                    file.seek(start)
                    for copied in range(0, size, CHUNK_BYTES):
                        chunk_size = min(CHUNK_BYTES, size - copied)
                        chunk = source.read(chunk_size)
                        if len(chunk) < chunk_size:
                            raise tarfile.ReadError(f"the archive ends in {member.name}")
                        # a file that was in use is saved with its holes as zeros
                        if chunk == bytes(CHUNK_BYTES):
                            file.seek(CHUNK_BYTES, os.SEEK_CUR)
                        else:
                            file.write(chunk)
                file.truncate(member.size)
                os.fchown(file.fileno(), *local_owner_ids(member))
                os.fchmod(file.fileno(), member.mode)
                os.utime(file.fileno(), (member.mtime, member.mtime))
                os.fsync(file.fileno())

    def _back_up_replaced(
        self, path: str, folder_fd: int, name: str, existing: os.stat_result
    ) -> str:
        """Back up a file that is about to be replaced, and return the backup's location.

        Root copies regular files to the aside folder, because services would read a copy in their
        own folders. Anything else is renamed in place.
        """
        if os.geteuid() or not stat.S_ISREG(existing.st_mode):
            backup_name = f"{name[:50]}.before-{Path(self.aside_folder).name}"
            os.rename(name, backup_name, src_dir_fd=folder_fd, dst_dir_fd=folder_fd)
            return str(Path(path).with_name(backup_name))
        backup_path = Path(f"{self.aside_folder}/replaced{path}")
        backup_path.parent.mkdir(parents=True, exist_ok=True)
        with open_no_follow(folder_fd, name) as source, backup_path.open("xb") as target:
            shutil.copyfileobj(source, target)
            target.flush()
            os.fchown(target.fileno(), existing.st_uid, existing.st_gid)
            os.fchmod(target.fileno(), existing.st_mode & 0o777)
            os.fsync(target.fileno())
        return f"{self.aside_folder}/replaced"


def switch_user(user: str) -> None:
    """Switch to a user's IDs if the account exists, because a file server may refuse root."""
    with contextlib.suppress(KeyError):
        account = pwd.getpwnam(user)
        os.initgroups(user, account.pw_gid)
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)


def refuse_newer_format(written_log: "IO[bytes]", log_path: str) -> None:
    """Exit if the log of restored files starts with ``format N``; format 1 has no header."""
    written_log.seek(0)
    if written_log.read(7) == b"format ":
        sys.exit(f"{log_path} was written by a newer b2ct; update b2ct")


def unpack(
    user: str, survivors_path: str, log_path: str, aside_folder: str, *excluded_paths: str
) -> "dict[str, Any]":
    """Unpack the tar archive on standard input below / as ``user``, and return the report.

    The file ``survivors_path`` lists existing files that must be kept, and the word "all" keeps
    every one. The file ``log_path`` records what restores have written. ``aside_folder`` receives
    replaced files, and the members below ``excluded_paths``.
    """
    survivors = Path(survivors_path).read_bytes() if Path(survivors_path).exists() else b""
    for directory in (Path(log_path).parent, Path(aside_folder)):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    stream = sys.stdin.buffer
    archive = tarfile.open(fileobj=stream, mode="r|", ignore_zeros=True, tarinfo=CountingTarInfo)  # noqa: SIM115 - closed below
    with archive as tar, Path(log_path).open("a+b") as written_log:
        refuse_newer_format(written_log, log_path)
        if user != "root":
            switch_user(user)
        unpacker = Unpacker(
            tar, None if survivors_path == "all" else survivors, written_log, aside_folder
        )
        for member in read_members(tar, unpacker.report.setdefault("damaged", [])):
            path = os.path.normpath("/" + member.name.lstrip("/"))
            unpacker.report.setdefault("first", path)
            is_excluded = any(
                path == excluded or path.startswith(f"{excluded}/") for excluded in excluded_paths
            )
            unpacker.restore_member(
                member, f"{aside_folder}/not-restored{path}" if is_excluded else path
            )
        unpacker.drop_stale_checkpoints()
    with contextlib.suppress(OSError):
        Path(aside_folder).rmdir()
    return unpacker.report


def main() -> None:
    """Unpack the archive and print the JSON report, or exit with the error."""
    try:
        print(json.dumps(unpack(*sys.argv[1:])))
    except (OSError, tarfile.TarError) as error:
        sys.exit(str(error))
