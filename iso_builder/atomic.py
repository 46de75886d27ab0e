"""Write output files that are complete or do not exist.

An output is written to a hidden file in its target's folder, fsynced and renamed. The hidden file
is locked with ``flock`` while it is written. One without a lock was left by a killed run, and is
removed by the next run that writes to the same target.

A symbolic link is kept, and its target replaced. Pipes, terminals and ``/dev/null`` cannot be
replaced: the finished content is written to them.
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

_MARK = ".b2ct-part-"
#: The number of symbolic links that the kernel follows.
_LINKS = 40


def _explain(target: Path, error: OSError) -> MediaError:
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
    """Remove the hidden files that killed runs left for ``target``; leave those in use."""
    with contextlib.suppress(OSError):
        for left in target.parent.glob(f".{target.name}{_MARK}*"):
            with contextlib.suppress(OSError):
                handle = os.open(left, os.O_RDWR)
                try:
                    fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    left.unlink()
                finally:
                    os.close(handle)


@contextlib.contextmanager
def atomic_output(target: Path, *, mode: int = 0o644) -> Iterator[Path]:
    """Yield a hidden path to write to, and rename it to ``target`` at the end.

    On any error, and on a kill, ``target`` stays as it was. ``OSError`` of the body
    becomes a :class:`MediaError` that names the target and the remedy.
    """
    sink = _sink(target)
    place = target.resolve() if sink is None else Path(tempfile.gettempdir(), target.name)
    remove_litter(place)
    try:
        handle, name = tempfile.mkstemp(prefix=f".{place.name}{_MARK}", dir=place.parent)
    except OSError as error:
        raise _explain(target, error) from error
    part = Path(name)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield part
        if sink is not None:
            _pour(part, sink)
            return
        # The body may have replaced the file: sync the one that has the name now.
        with part.open("rb") as written:
            os.fchmod(written.fileno(), mode)
            os.fsync(written.fileno())
        part.replace(place)
        folder = os.open(place.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
    except OSError as error:
        raise _explain(target, error) from error
    finally:
        part.unlink(missing_ok=True)
        os.close(handle)


def write_atomically(target: Path, content: str | bytes, *, mode: int = 0o644) -> None:
    """Write a whole file through :func:`atomic_output`; a text as UTF-8."""
    with atomic_output(target, mode=mode) as part:
        part.write_bytes(content.encode() if isinstance(content, str) else content)


def medium_output(
    target: Path, *, base: Path | None = None, mode: int = 0o644
) -> contextlib.AbstractContextManager[Path]:
    """Return :func:`atomic_output` for a medium, which must be a file and not its own ``base``.

    A finished medium is read again, and gets a manifest beside it.
    """
    if _sink(target) is not None:
        raise MediaError(
            f"cannot write {target}: an image is written to a file, not to a pipe or a device",
            "name a file with -o",
        )
    if base is not None and target.exists() and target.samefile(base):
        raise MediaError(
            f"{target} is the base itself, which is never changed", "name another file with -o"
        )
    return atomic_output(target, mode=mode)


def _sink(target: Path) -> Path | int | None:
    """Return where to write the content if the target is not a regular file; None if it is one.

    This is a path to open, or the descriptor of a file that this process has already open: opening
    ``/dev/stdout`` again would overwrite a file to which it is redirected.

    :raises MediaError: for disks, folders and sockets.
    """
    try:
        kind = target.stat().st_mode
    except FileNotFoundError:
        return None
    except OSError as error:
        raise _explain(target, error) from error
    number = _open_file(target)
    if stat.S_ISBLK(kind):
        raise MediaError(
            f"cannot write {target}: it is a disk, not a file",
            "name a file with -o, and write it to a USB key afterwards:"
            " b2ct usb write FILE /dev/disk/by-id/usb-…",
        )
    if stat.S_ISDIR(kind) or (stat.S_ISSOCK(kind) and number is None):
        what = "folder" if stat.S_ISDIR(kind) else "socket"
        raise MediaError(f"cannot write {target}: it is a {what}", "name a file with -o")
    if number is not None:
        return number
    return None if stat.S_ISREG(kind) else target


def _open_file(target: Path) -> int | None:
    """Return the file descriptor of a name such as ``/dev/stdout`` or ``/dev/fd/3``."""
    own = Path(f"/proc/{os.getpid()}/fd")
    for _ in range(_LINKS):
        folder = target.parent.resolve()
        if folder == own:
            return int(target.name)
        if not target.is_symlink():
            return None
        target = folder / target.readlink()
    return None


def _pour(part: Path, sink: Path | int) -> None:
    """Copy the content to an open file, a pipe or a device."""
    handle = os.dup(sink) if isinstance(sink, int) else os.open(sink, os.O_WRONLY | os.O_NOCTTY)
    with part.open("rb") as content, os.fdopen(handle, "wb") as output:
        shutil.copyfileobj(content, output)
