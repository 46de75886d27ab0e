"""The lock on a site's directory. :mod:`b2ct.deploy.site_lock` extends it to the nodes.

The lock is a file next to site.yml, held with flock(2): the kernel releases it when the process
ends, for whatever reason. The file is opened for writing, because NFS passes only such locks on to
the server. So the lock works for all users and workstations that share the directory. The file's
content identifies the process that holds the lock.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import pwd
import shlex
import socket
import sys
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError

_LOCK_FILE: Final = ".b2ct-lock"
_MAX_BYTES: Final = 1 << 14
#: The errors which mean that this user cannot create a file in a directory.
_NOT_WRITABLE_ERRNOS: Final = frozenset({errno.EACCES, errno.EPERM, errno.EROFS})


@dataclass(frozen=True)
class Holder:
    """The process that holds a site's lock."""

    user: str
    host: str
    process: int
    since: datetime
    command: str

    def __str__(self) -> str:
        since = f"{self.since.astimezone():%Y-%m-%d %H:%M}"
        return f"{self.user} since {since} (process {self.process} on {self.host}: {self.command})"

    def as_json(self) -> str:
        """Return the holder as one line of JSON, which :func:`parse_holder` reads."""
        return json.dumps({**asdict(self), "since": self.since.isoformat()})


class LockTakenError(B2ctError):
    """Another run has the lock."""

    def __init__(self, holder: Holder | None, hint: str) -> None:
        who = f": {holder}" if holder else ""
        super().__init__(f"another run is changing the nodes of this site{who}", hint)
        self.holder = holder


@contextlib.contextmanager
def hold(folder: Path, fallback: Path, suffix: str = "") -> Iterator[None]:
    """Hold the lock file in a site's directory until the block ends.

    If the user cannot write to ``folder``, the file is created in ``fallback``. ``suffix`` is
    appended to the file name, to take a second lock on the same site.

    :raises B2ctError: another run holds the lock, or the file system does not support locks.
    """
    while True:
        path, fd = _open_lock_file(folder, fallback, _LOCK_FILE + suffix)
        with contextlib.ExitStack() as stack:
            stack.callback(os.close, fd)
            _flock_or_fail(path, fd)
            if not _is_same_file(path, fd):
                continue  # the previous holder deleted the file after we opened it
            try:
                os.truncate(fd, 0)
                os.pwrite(fd, f"{this_process().as_json()}\n".encode(), 0)
                os.fsync(fd)
                yield
                return
            finally:
                # Delete the file while still holding the lock, or another run could lock it first.
                with contextlib.suppress(OSError):
                    path.unlink()


def holder(folder: Path) -> Holder | None:
    """Return the process that holds the lock file in a site's directory, or None.

    This tries a shared lock, which fails only while another process holds the file.
    """
    try:
        fd = os.open(folder / _LOCK_FILE, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
    except OSError:
        return None
    try:
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return _read_holder(fd)
    except OSError:
        return None
    finally:
        os.close(fd)
    return None  # not locked: a killed run left the file behind


def _flock_or_fail(path: Path, fd: int) -> None:
    """Lock the open file without waiting, or raise an error that says who or what prevents it."""
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise LockTakenError(
            _read_holder(fd), "wait until it has ended, or end it with Ctrl-C"
        ) from None
    except OSError as error:
        raise B2ctError(
            f"cannot lock {path}: {error.strerror}",
            "two runs at once could harm the site; on NFS check that rpc.statd runs",
        ) from None


def _open_lock_file(folder: Path, fallback: Path, name: str) -> tuple[Path, int]:
    """Open or create the lock file, and return its path and file descriptor.

    The file is in ``folder``, or in ``fallback`` if this user cannot write there.
    """
    for directory in (folder, fallback):
        path = directory / name
        try:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        except OSError as error:
            if directory == folder and error.errno in _NOT_WRITABLE_ERRNOS:
                continue
            raise B2ctError(
                f"cannot write {path}: {error.strerror}", "check the folder's permissions"
            ) from None
        # Another user must be able to lock the file that a killed run has left.
        with contextlib.suppress(PermissionError):
            os.fchmod(fd, 0o666)
        return path, fd
    raise AssertionError("the fallback either opens or raises")


def _is_same_file(path: Path, fd: int) -> bool:
    """Return whether ``path`` still refers to the open file ``fd``."""
    try:
        return os.path.samestat(path.stat(), os.fstat(fd))
    except FileNotFoundError:
        return False


def this_process() -> Holder:
    """Return a ``Holder`` that describes this process, with the current time."""
    uid = os.getuid()
    try:
        user = os.environ.get("SUDO_USER") or pwd.getpwuid(uid).pw_name
    except KeyError:
        user = str(uid)
    command = shlex.join([Path(sys.argv[0]).name, *sys.argv[1:]])
    return Holder(user, socket.gethostname(), os.getpid(), datetime.now(UTC), command)


def _read_holder(fd: int) -> Holder | None:
    """Return the process that an open lock file names, or None if that cannot be read."""
    try:
        return parse_holder(os.pread(fd, _MAX_BYTES, 0))
    except OSError:
        return None


def parse_holder(text: str | bytes) -> Holder | None:
    """Parse a ``Holder`` from JSON; return None if the text is empty or damaged."""
    try:
        data = json.loads(text)
        text_fields = {key: _printable(data[key]) for key in ("user", "host", "command")}
        since = datetime.fromisoformat(data["since"])
        return Holder(process=int(data["process"]), since=since, **text_fields)
    except (ValueError, KeyError, TypeError):
        return None


def _printable(text: str) -> str:
    """Return a text from the lock file without control characters, and cut to 200 characters.

    The text is shown in the terminal, but any user may have written it.
    """
    return "".join(char for char in str(text) if char.isprintable())[:200]
