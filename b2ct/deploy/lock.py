"""A lock on a folder; :mod:`b2ct.deploy.site_lock` builds on it, and adds the nodes.

The lock is a file beside site.yml, held with flock(2): the kernel releases it when the process
ends, however it ends. The file is opened for writing, because NFS passes only such locks on to the
server: so it works for all users and machines that share the folder. The file names the process
that holds the lock.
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

_FILE: Final = ".b2ct-lock"
_MAX_BYTES: Final = 1 << 14
#: A folder in which this user can make no file.
_NOT_WRITABLE: Final = frozenset({errno.EACCES, errno.EPERM, errno.EROFS})


@dataclass(frozen=True)
class Holder:
    """The process that changes the nodes of a site."""

    user: str
    host: str
    process: int
    since: datetime
    command: str

    def __str__(self) -> str:
        since = f"{self.since.astimezone():%Y-%m-%d %H:%M}"
        return f"{self.user} since {since} (process {self.process} on {self.host}: {self.command})"

    def as_json(self) -> str:
        """Return it as one line, which :func:`parse` reads."""
        return json.dumps({**asdict(self), "since": self.since.isoformat()})


class TakenError(B2ctError):
    """Another run has the lock."""

    holder: Holder | None = None


def refusal(other: Holder | None, hint: str) -> B2ctError:
    """Return the error for a run that does not get the lock."""
    error = TakenError(
        "another run is changing the nodes of this site" + (f": {other}" if other else ""), hint
    )
    error.holder = other
    return error


@contextlib.contextmanager
def hold(folder: Path, fallback: Path, suffix: str = "") -> Iterator[None]:
    """Hold the lock of a site until the block ends.

    :param folder: the site's folder.
    :param fallback: the folder for the lock of a user who may not write into the site's.
    :param suffix: of the file's name, for a second lock of the same site.
    :raises B2ctError: another run holds the lock, or the file system has none.
    """
    while True:
        path, handle = _opened(folder, fallback, _FILE + suffix)
        with contextlib.ExitStack() as stack:
            stack.callback(os.close, handle)
            _lock(path, handle)
            if not _is_still(path, handle):
                continue  # its last holder removed it after it was opened here
            try:
                os.truncate(handle, 0)
                os.pwrite(handle, f"{this_process().as_json()}\n".encode(), 0)
                os.fsync(handle)
                yield
                return
            finally:
                # Before the lock is released: otherwise another run could lock the file first.
                with contextlib.suppress(OSError):
                    path.unlink()


def holder(folder: Path) -> Holder | None:
    """Return the process that is changing the nodes of a site, or None."""
    try:
        handle = os.open(folder / _FILE, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
    except OSError:
        return None
    try:
        fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return _read(handle)
    except OSError:
        return None
    finally:
        os.close(handle)
    return None  # a run that was killed left the file


def _lock(path: Path, handle: int) -> None:
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise refusal(_read(handle), "wait until it has ended, or end it with Ctrl-C") from None
    except OSError as error:
        raise B2ctError(
            f"cannot lock {path}: {error.strerror}",
            "two runs at once could harm the site; on NFS check that rpc.statd runs",
        ) from None


def _opened(folder: Path, fallback: Path, name: str) -> tuple[Path, int]:
    for place in (folder, fallback):
        path = place / name
        try:
            handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        except OSError as error:
            if place == folder and error.errno in _NOT_WRITABLE:
                continue
            raise B2ctError(
                f"cannot write {path}: {error.strerror}", "check the folder's permissions"
            ) from None
        # Another user must be able to lock the file that a killed run has left.
        with contextlib.suppress(PermissionError):
            os.fchmod(handle, 0o666)
        return path, handle
    raise AssertionError("the fallback either opens or raises")


def _is_still(path: Path, handle: int) -> bool:
    try:
        return os.path.samestat(path.stat(), os.fstat(handle))
    except FileNotFoundError:
        return False


def this_process() -> Holder:
    """Return this process as the holder of a lock that it takes now."""
    number = os.getuid()
    try:
        user = os.environ.get("SUDO_USER") or pwd.getpwuid(number).pw_name
    except KeyError:
        user = str(number)
    command = shlex.join([Path(sys.argv[0]).name, *sys.argv[1:]])
    return Holder(user, socket.gethostname(), os.getpid(), datetime.now(UTC), command)


def _read(handle: int) -> Holder | None:
    try:
        return parse(os.pread(handle, _MAX_BYTES, 0))
    except OSError:
        return None


def parse(text: str | bytes) -> Holder | None:
    """Return the holder that a text names; None if it is empty or damaged."""
    try:
        data = json.loads(text)
        texts = {key: _printable(data[key]) for key in ("user", "host", "command")}
        since = datetime.fromisoformat(data["since"])
        return Holder(process=int(data["process"]), since=since, **texts)
    except (ValueError, KeyError, TypeError):
        return None


def _printable(text: str) -> str:
    """Return a text without control characters: any user may have written the file."""
    return "".join(letter for letter in str(text) if letter.isprintable())[:200]
