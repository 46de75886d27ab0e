"""Write output files atomically: each is either complete or absent.

An output is written to a hidden file in its target's folder, fsynced and renamed. The hidden file
is locked with ``flock`` while it is written. One without a lock was left by a killed run, and is
removed by the next run that writes to the same target.

A symbolic link is kept, and its target replaced. Pipes, terminals and ``/dev/null`` cannot be
replaced: the finished content is written to them.

``tempfile`` and ``os.replace`` alone would leave killed runs' large files, and replace devices.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path

from iso_builder.errors import MediaError

_PART_INFIX = ".b2ct-part-"
#: The number of symbolic links that the kernel follows.
_MAX_SYMLINKS = 40


class ChangedError(MediaError):
    """Another writer has changed a file since it was read."""


def _write_error(target: Path, error: OSError) -> MediaError:
    """Return a MediaError for a failed write, with a hint that fits the errno."""
    hints = {
        errno.ENOSPC: "free some space, or choose another folder",
        errno.EDQUOT: "the disk quota is used up: free some space or choose another folder",
        errno.EACCES: "choose a folder that you may write to",
        errno.EPERM: "choose a folder that you may write to",
        errno.EROFS: "the file system is read-only: choose another folder",
        errno.ENOENT: "create the folder first",
        errno.ELOOP: "the path runs through a loop of symbolic links: name a real folder",
        errno.EFBIG: "the file system does not allow a file of this size: choose another one",
        errno.EPIPE: "the program that reads the pipe has ended: see its own message",
    }
    reason = error.strerror or str(error)
    return MediaError(f"cannot write {target}: {reason}", hints.get(error.errno or 0, ""))


def remove_litter(target: Path) -> None:
    """Remove the temporary files that killed runs left for ``target``; keep locked ones."""
    with contextlib.suppress(OSError):
        for leftover in target.parent.glob(f".{target.name}{_PART_INFIX}*"):
            with contextlib.suppress(OSError):
                fd = os.open(leftover, os.O_RDWR)
                try:
                    fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    leftover.unlink()
                finally:
                    os.close(fd)


@contextlib.contextmanager
def atomic_output(target: Path, *, mode: int = 0o644) -> Iterator[Path]:
    """Yield a hidden path to write to, and rename it to ``target`` at the end.

    On any error, and on a kill, ``target`` stays as it was. ``OSError`` of the body
    becomes a :class:`MediaError` that names the target and the remedy.
    """
    stream = _stream_target(target)
    destination = target.resolve() if stream is None else Path(tempfile.gettempdir(), target.name)
    remove_litter(destination)
    try:
        fd, name = tempfile.mkstemp(
            prefix=f".{destination.name}{_PART_INFIX}", dir=destination.parent
        )
    except OSError as error:
        raise _write_error(target, error) from error
    part = Path(name)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield part
        if stream is not None:
            _copy_to_stream(part, stream)
            return
        # The caller may have replaced the file, so reopen it by name to sync it.
        with part.open("rb") as written:
            os.fchmod(written.fileno(), mode)
            os.fsync(written.fileno())
        part.replace(destination)
        folder_fd = os.open(destination.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(folder_fd)
        finally:
            os.close(folder_fd)
    except OSError as error:
        raise _write_error(target, error) from error
    finally:
        part.unlink(missing_ok=True)
        os.close(fd)


def write_atomically(target: Path, content: str | bytes, *, mode: int = 0o644) -> None:
    """Write a whole file through :func:`atomic_output`; a str is encoded as UTF-8."""
    with atomic_output(target, mode=mode) as part:
        part.write_bytes(content.encode() if isinstance(content, str) else content)


def write_if_unchanged(
    target: Path, before: bytes | None, after: bytes, *, mode: int = 0o644
) -> None:
    """Write one of the admin's own files, unless somebody else has written it meanwhile.

    ``before`` is the content from which ``after`` was made, or None if the file must not exist. An
    existing file keeps its mode and owner; ``mode`` is for a new one.

    :raises ChangedError: the file does not hold ``before``.
    """
    try:
        with _locked_folder(target.resolve().parent):
            old_stat = target.stat() if target.exists() else None
            final_mode = stat.S_IMODE(old_stat.st_mode) if old_stat else mode
            with atomic_output(target, mode=final_mode) as part:
                part.write_bytes(after)
                if old_stat:
                    _copy_owner(old_stat, part)
                # Compare last, because editors and git do not take the lock.
                if (target.read_bytes() if target.exists() else None) != before:
                    raise ChangedError(
                        f"{target} has changed since b2ct read it, so nothing was written",
                        "run the command again",
                    )
    except OSError as error:
        raise _write_error(target, error) from error


@contextlib.contextmanager
def _locked_folder(folder: Path) -> Iterator[None]:
    """Lock a folder. A lock on the file itself would be lost when the file is replaced."""
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield
    finally:
        os.close(fd)


def _copy_owner(old_stat: os.stat_result, file: Path) -> None:
    """Restore the owner as root. Other users can only restore a group that they belong to."""
    with contextlib.suppress(PermissionError):
        os.chown(file, old_stat.st_uid if os.geteuid() == 0 else -1, old_stat.st_gid)


def medium_output(
    target: Path, *, base: Path | None = None, mode: int = 0o644
) -> contextlib.AbstractContextManager[Path]:
    """Return :func:`atomic_output` for a boot image; refuse a pipe, a device and ``base``.

    ``base`` is the ISO from which the image is built. The image must be a file, because it is read
    again when finished, and gets a manifest beside it.
    """
    if _stream_target(target) is not None:
        raise MediaError(
            f"cannot write {target}: an image is written to a file, not to a pipe or a device",
            "name a file with -o",
        )
    if base is not None and target.exists() and target.samefile(base):
        raise MediaError(
            f"{target} is the base itself, which is never changed", "name another file with -o"
        )
    return atomic_output(target, mode=mode)


def _stream_target(target: Path) -> Path | int | None:
    """Return the pipe or device to write to, or None if the target is a regular or new file.

    The result is a path to open, or the descriptor of a file that this process already has open:
    opening ``/dev/stdout`` again would overwrite a file to which it is redirected.

    :raises MediaError: for disks, folders and sockets.
    """
    try:
        file_mode = target.stat().st_mode
    except FileNotFoundError:
        return None
    except OSError as error:
        raise _write_error(target, error) from error
    fd = _descriptor_number(target)
    if stat.S_ISBLK(file_mode):
        raise MediaError(
            f"cannot write {target}: it is a disk, not a file",
            "name a file with -o, and write it to a USB key afterwards:"
            " b2ct usb write FILE /dev/disk/by-id/usb-…",
        )
    if stat.S_ISDIR(file_mode) or (stat.S_ISSOCK(file_mode) and fd is None):
        file_type = "folder" if stat.S_ISDIR(file_mode) else "socket"
        raise MediaError(f"cannot write {target}: it is a {file_type}", "name a file with -o")
    if fd is not None:
        return fd
    return None if stat.S_ISREG(file_mode) else target


def _descriptor_number(target: Path) -> int | None:
    """Return the descriptor that a path such as ``/dev/stdout`` stands for, or None.

    Links are followed one by one, because resolving the whole path would pass through
    ``/proc/PID/fd`` and lose the number.
    """
    own_fd_folder = Path(f"/proc/{os.getpid()}/fd")
    for _ in range(_MAX_SYMLINKS):
        folder = target.parent.resolve()
        if folder == own_fd_folder:
            return int(target.name)
        if not target.is_symlink():
            return None
        target = folder / target.readlink()
    return None


def _copy_to_stream(part: Path, stream: Path | int) -> None:
    """Copy the finished temporary file to an open descriptor, a pipe or a device."""
    fd = os.dup(stream) if isinstance(stream, int) else os.open(stream, os.O_WRONLY | os.O_NOCTTY)
    with part.open("rb") as content, os.fdopen(fd, "wb") as output:
        shutil.copyfileobj(content, output)
