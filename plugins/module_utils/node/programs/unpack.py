"""Unpack a tar archive from standard input below /, and destroy nothing.

Usage: unpack USER SURVIVORS WRITTEN ASIDE [PATH...]

Each file is written under another name, and then renamed. The file SURVIVORS lists those that were
there before, and stay; but not if the file WRITTEN says that a restore has made them, and they have
not changed since. What is replaced is kept in ASIDE/replaced, or beside its place. What the archive
has below a PATH goes to ASIDE/not-restored. The program prints what it has done as JSON.

If SURVIVORS is the word "all", every file that is in place counts as listed.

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

CHUNK = 1 << 20
END_MARK = 2 * tarfile.BLOCKSIZE
PART = ".b2ct-restore.part"
CHECKPOINT = re.compile(r".*/[0-9]+/[0-9]+/checkpoint")
#: No account gets this ID. That of a former user may be another user's on a reinstalled node.
NO_ACCOUNT = 65533


class BlockedError(Exception):
    """In the place of a folder there is a file, or a link that a user may have made."""


class Header(tarfile.TarInfo):
    """Counts the blocks that are neither a header nor zeros; tarfile skips them in silence."""

    invalid = 0

    @classmethod
    def fromtarfile(cls, tar: tarfile.TarFile) -> Any:  # noqa: ANN401 - an instance of cls
        """Return the next member."""
        try:
            return super().fromtarfile(tar)
        except tarfile.InvalidHeaderError:  # type: ignore[attr-defined]  # typeshed lacks it
            Header.invalid += 1
            raise


def members(tar: tarfile.TarFile, damaged: "list[str]") -> "Iterator[tarfile.TarInfo]":
    """Yield all members, and add to ``damaged`` those that surplus blocks follow."""
    last = ""
    end = 0
    invalid = 0
    for member in iter(tar.next, None):
        del tar.members[:]  # type: ignore[attr-defined]  # the homes may have millions
        if member.offset != end:
            damaged.append(f"/{last}")
        last = member.name
        end = tar.offset
        invalid = Header.invalid
        yield member
    if Header.invalid > invalid:
        damaged.append(f"/{last}")
    if tar.offset < end + END_MARK:
        raise tarfile.ReadError(f"the archive is cut off after /{last}")


@contextlib.contextmanager
def folder(path: str) -> "Iterator[int]":
    """Open a folder, and make it if it is missing. Only the admin's links are followed."""
    ours = {0, os.geteuid()}
    current = os.open("/", os.O_RDONLY)
    try:
        for name in filter(None, path.split("/")):
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, 0o755, dir_fd=current)
            above, itself = os.fstat(current), os.lstat(name, dir_fd=current)
            is_trusted = {above.st_uid, itself.st_uid} <= ours and not above.st_mode & stat.S_IWOTH
            flags = os.O_RDONLY | os.O_DIRECTORY | (0 if is_trusted else os.O_NOFOLLOW)
            try:
                below = os.open(name, flags, dir_fd=current)
            except (NotADirectoryError, FileNotFoundError):
                raise BlockedError from None
            os.close(current)
            current = below
        yield current
    finally:
        os.close(current)


def opened(place: int, name: str, flags: int = os.O_RDONLY) -> "IO[bytes]":
    """Open a file of a folder, but no link; a pipe in its place does not make this wait."""
    descriptor = os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600, dir_fd=place)
    return os.fdopen(descriptor, "wb" if flags else "rb")


def content(place: int, name: str) -> "IO[bytes]":
    """Return the bytes of a file, or the target of a link."""
    mode = os.lstat(name, dir_fd=place).st_mode
    if stat.S_ISLNK(mode):
        return io.BytesIO(os.fsencode(os.readlink(name, dir_fd=place)))
    return opened(place, name) if stat.S_ISREG(mode) else io.BytesIO(b"neither file nor link")


def is_same(one: "IO[bytes]", other: "IO[bytes]") -> bool:
    """Compare two streams, and close them."""
    with one, other:
        while True:
            chunk = one.read(CHUNK)
            if chunk != other.read(CHUNK):
                return False
            if not chunk:
                return True


def identity(path: str, status: os.stat_result) -> bytes:
    """Return a text that changes when a file is replaced or written to."""
    return os.fsencode(f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {path}")


def owner(member: tarfile.TarInfo) -> "tuple[int, int]":
    """Return the IDs that user and group of a file have here; only root gives files away."""
    user = NO_ACCOUNT if member.uname else member.uid
    group = NO_ACCOUNT if member.gname else member.gid
    with contextlib.suppress(KeyError):
        user = pwd.getpwnam(member.uname).pw_uid
    with contextlib.suppress(KeyError):
        group = grp.getgrnam(member.gname).gr_gid
    return (-1, -1) if os.geteuid() else (user, group)


def renumber_survivors(place: int, member: tarfile.TarInfo) -> None:
    """Below a surviving folder, replace its owner's saved IDs by those on this node."""
    user, group = owner(member)
    for _, folders, files, parent in os.fwalk(dir_fd=place):
        for name in folders + files:
            with contextlib.suppress(FileNotFoundError):
                status = os.lstat(name, dir_fd=parent)
                if status.st_uid == member.uid:
                    new_group = group if status.st_gid == member.gid else -1
                    os.chown(name, user, new_group, dir_fd=parent, follow_symlinks=False)


class Unpacker:
    """Puts the members of one archive in their places."""

    def __init__(
        self, tar: tarfile.TarFile, survivors: "bytes | None", written: "IO[bytes]", aside: str
    ) -> None:
        self.tar = tar
        self.written = written
        self.aside = aside
        self.all_survive = survivors is None
        survivors = survivors or b""
        # Earlier releases have listed them in lines.
        names = survivors.split(b"\0" if b"\0" in survivors else b"\n")
        self.survivors = {os.path.normpath("/" + os.fsdecode(one).lstrip("/")) for one in names}
        written.seek(0)
        self.ours = set(written.read().split(b"\0"))
        self.checkpoints: list[str] = []  # novermin
        self.done: dict[str, Any] = {"differ": [], "replaced": {}, "blocked": []}  # novermin

    def put(self, member: tarfile.TarInfo, path: str) -> None:
        """Put a member at a path, or note why not."""
        if CHECKPOINT.fullmatch(path):
            self.checkpoints.append(path)
        try:
            if member.isdir():
                with folder(path) as place:
                    self._folder(member, path, place)
            elif member.isreg() or member.issym() or member.islnk():
                above, name = os.path.split(path)
                with folder(above) as place:
                    self._file(member, path, place, name)
                self._note_ownerless(member, path)
            else:
                self.done.setdefault("special", []).append(path)
        # A user may have a folder named like PART, or remove one meanwhile.
        except (BlockedError, IsADirectoryError, FileNotFoundError):
            self.done["blocked"].append(path)
        except OSError as error:
            raise OSError(error.errno, error.strerror, path) from None

    def _note_ownerless(self, member: tarfile.TarInfo, path: str) -> bool:
        """Note a path, and return True, if it is the top of a former user's files."""
        noted = self.done.get("ownerless")
        if owner(member)[0] != NO_ACCOUNT or (noted and path.startswith(f"{noted[-1]}/")):
            return False
        self.done.setdefault("ownerless", []).append(path)
        return True

    def _folder(self, member: tarfile.TarInfo, path: str, place: int) -> None:
        status = os.fstat(place)
        if os.geteuid() not in (0, status.st_uid):
            return
        saved_ids = member.uid, member.gid
        has_saved_ids = (status.st_uid, status.st_gid) == saved_ids
        if has_saved_ids and owner(member) not in (saved_ids, (-1, -1)):
            renumber_survivors(place, member)
        os.fchown(place, *owner(member))
        # No deployment has closed a former user's home to grid jobs.
        mode = 0 if self._note_ownerless(member, path) else member.mode
        os.fchmod(place, mode | stat.S_IRWXU)

    def _file(self, member: tarfile.TarInfo, path: str, place: int, name: str) -> None:
        try:
            old = os.lstat(name, dir_fd=place)
        except FileNotFoundError:
            old = None
        if old and stat.S_ISDIR(old.st_mode):
            raise BlockedError
        is_listed = self.all_survive or path in self.survivors
        if old and is_listed and identity(path, old) not in self.ours:
            if not member.islnk() and not is_same(self._content(member), content(place, name)):
                self.done["differ"].append(path)
            return
        with contextlib.suppress(FileNotFoundError):
            os.unlink(PART, dir_fd=place)
        try:
            self._write(member, place)
            if old and is_same(content(place, PART), content(place, name)):
                return  # a machine may have it open
            self.written.write(identity(path, os.lstat(PART, dir_fd=place)) + b"\0")
            self.written.flush()
            if old:
                self.done["replaced"][path] = self._keep(path, place, name, old)
            os.rename(PART, name, src_dir_fd=place, dst_dir_fd=place)
            os.fsync(place)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(PART, dir_fd=place)

    def drop_stale_checkpoints(self) -> None:
        """Remove the restored memory image of each stopped VM whose disks have changed since.

        A guest that resumed from it would corrupt its file systems.
        """
        self.written.seek(0)
        ours = set(self.written.read().split(b"\0"))
        for path in self.checkpoints:
            above = str(Path(path).parent)
            with contextlib.suppress(FileNotFoundError), folder(above) as place:
                is_restored = identity(path, os.lstat("checkpoint", dir_fd=place)) in ours
                if is_restored and self._has_newer_disk(above, place):
                    os.unlink("checkpoint", dir_fd=place)
                    self.done.setdefault("stale", []).append(path)

    def _has_newer_disk(self, vm_folder: str, place: int) -> bool:
        disks = [f"{vm_folder}/disk."]
        for name in os.listdir(place):
            # A persistent disk is a link to its image.
            if name.startswith("disk.") and stat.S_ISLNK(os.lstat(name, dir_fd=place).st_mode):
                target = Path(vm_folder, os.readlink(name, dir_fd=place))
                disks.append(os.path.normpath(target).partition(".snap/")[0])
        return any(path.startswith(tuple(disks)) for path in self.done["differ"])

    def _content(self, member: tarfile.TarInfo) -> "IO[bytes]":
        source = self.tar.extractfile(member) if member.isreg() else None
        return source or io.BytesIO(os.fsencode(member.linkname))

    def _write(self, member: tarfile.TarInfo, place: int) -> None:
        if member.issym():
            os.symlink(member.linkname, PART, dir_fd=place)
            os.chown(PART, *owner(member), dir_fd=place, follow_symlinks=False)
        elif member.islnk():
            above, name = os.path.split(member.linkname)
            with folder(above) as there:
                os.link(name, PART, src_dir_fd=there, dst_dir_fd=place, follow_symlinks=False)
        else:
            # The archive has the pieces between a file's holes one after the other.
            source: Any = self.tar.fileobj  # novermin
            pieces: Any = member.sparse or [(0, member.size)]  # novermin
            source.seek(member.offset_data)
            with opened(place, PART, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as file:
                for start, size in pieces:
                    file.seek(start)
                    for done in range(0, size, CHUNK):
                        wanted = min(CHUNK, size - done)
                        chunk = source.read(wanted)
                        if len(chunk) < wanted:
                            raise tarfile.ReadError(f"the archive ends in {member.name}")
                        if chunk == bytes(CHUNK):  # a file in use is saved with its holes
                            file.seek(CHUNK, os.SEEK_CUR)
                        else:
                            file.write(chunk)
                file.truncate(member.size)
                os.fchown(file.fileno(), *owner(member))
                os.fchmod(file.fileno(), member.mode)
                os.utime(file.fileno(), (member.mtime, member.mtime))
                os.fsync(file.fileno())

    def _keep(self, path: str, place: int, name: str, old: os.stat_result) -> str:
        """Keep a file, and return where. Services would read a copy in their own folders."""
        if os.geteuid() or not stat.S_ISREG(old.st_mode):
            kept = f"{name[:50]}.before-{Path(self.aside).name}"
            os.rename(name, kept, src_dir_fd=place, dst_dir_fd=place)
            return str(Path(path).with_name(kept))
        copy = Path(f"{self.aside}/replaced{path}")
        copy.parent.mkdir(parents=True, exist_ok=True)
        with opened(place, name) as source, copy.open("xb") as target:
            shutil.copyfileobj(source, target)
            target.flush()
            os.fchown(target.fileno(), old.st_uid, old.st_gid)
            os.fchmod(target.fileno(), old.st_mode & 0o777)
            os.fsync(target.fileno())
        return f"{self.aside}/replaced"


def become(user: str) -> None:
    """Go on as a user; a file server may refuse root."""
    with contextlib.suppress(KeyError):
        account = pwd.getpwnam(user)
        os.initgroups(user, account.pw_gid)
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)


def refuse_newer(written: "IO[bytes]", name: str) -> None:
    """Exit if the list of restored files begins with an entry ``format N``; format 1 has none."""
    written.seek(0)
    if written.read(7) == b"format ":
        sys.exit(f"{name} was written by a newer b2ct; update b2ct")


def unpack(user: str, listed: str, record: str, aside: str, *left: str) -> "dict[str, Any]":
    """Unpack standard input, and return what was done."""
    survivors = Path(listed).read_bytes() if Path(listed).exists() else b""
    for one in (Path(record).parent, Path(aside)):
        one.mkdir(mode=0o700, parents=True, exist_ok=True)
    stream = sys.stdin.buffer
    archive = tarfile.open(fileobj=stream, mode="r|", ignore_zeros=True, tarinfo=Header)  # noqa: SIM115 - closed below
    with archive as tar, Path(record).open("a+b") as written:
        refuse_newer(written, record)
        if user != "root":
            become(user)
        it = Unpacker(tar, None if listed == "all" else survivors, written, aside)
        for member in members(tar, it.done.setdefault("damaged", [])):
            path = os.path.normpath("/" + member.name.lstrip("/"))
            it.done.setdefault("first", path)
            is_left = any(path == one or path.startswith(f"{one}/") for one in left)
            it.put(member, f"{aside}/not-restored{path}" if is_left else path)
        it.drop_stale_checkpoints()
    with contextlib.suppress(OSError):
        Path(aside).rmdir()
    return it.done


def main() -> None:
    """Print what was done, or why not."""
    try:
        print(json.dumps(unpack(*sys.argv[1:])))
    except (OSError, tarfile.TarError) as error:
        sys.exit(str(error))
