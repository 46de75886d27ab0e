"""The lock files on the front-end with which OpenNebula's LVM drivers guard a volume group."""

import fcntl
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from ...storage_drivers import LOCK_FOLDER, lock_files
from ..unpack import become
from .extents import VolumeError

#: The drivers wait as long for each other.
_WAIT_S = 120
#: A killed Ansible releases nothing.
_LEASE_S = 300


@contextmanager
def _locked(group: str) -> "Iterator[None]":
    """Hold the locks of fs_lvm (tm_mad/fs_lvm/clone) and of lvm (datastore_mad/remotes/lvm.rb)."""
    become("oneadmin")
    with ExitStack() as held:
        for file in lock_files(group):
            fcntl.flock(held.enter_context(file.open("a")), fcntl.LOCK_EX)
        yield


def lock(group: str) -> int:
    """Hold the locks until standard input ends."""
    with suppress(FileExistsError, LookupError):
        LOCK_FOLDER.mkdir(parents=True)
        shutil.chown(str(LOCK_FOLDER), "oneadmin", "oneadmin")
    with _locked(group):
        print("locked", flush=True)
        sys.stdin.read()
    return 0


def lease(group: str) -> int:
    """Leave a process that holds the locks, and print the file for :func:`release`."""
    if not LOCK_FOLDER.is_dir():  # no oned runs without it
        return 0

    def give_up(*_arguments: object) -> None:
        raise VolumeError(f"a storage driver still holds the lock of {group}; try again later")

    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(_WAIT_S)
    with _locked(group):
        signal.alarm(0)
        token = tempfile.mkstemp(prefix="b2ct-lease-", dir=str(LOCK_FOLDER))[1]
        print(token, flush=True)
        # The SSH session may end before the child has left it.
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        if os.fork() == 0:
            _hold(Path(token))
    return 0


def _hold(token: Path) -> None:
    os.setsid()
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    deadline = time.monotonic() + _LEASE_S
    while token.exists() and time.monotonic() < deadline:
        time.sleep(0.1)
    with suppress(FileNotFoundError):
        token.unlink()


def release(token: str) -> int:
    """End a lease, or report that it has ended too early."""
    try:
        Path(token).unlink()
    except FileNotFoundError:
        raise VolumeError(
            "the drivers' lock expired during the change; check with lvs that the VMs which"
            " started meanwhile have their volumes"
        ) from None
    return 0
