"""The lock files on the front-end with which OpenNebula's LVM drivers guard a volume group."""

import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from ...storage_drivers import LOCK_FOLDER, locked_group
from ..unpack import switch_user
from .extents import VolumeError

#: The same timeout as the drivers use among themselves.
_LOCK_TIMEOUT_S = 120
#: A lease expires after this time, because a killed Ansible run never releases it.
_LEASE_S = 300


def lock(group: str) -> int:
    """Hold the LVM drivers' locks of a volume group until standard input ends."""
    with suppress(FileExistsError, LookupError):
        LOCK_FOLDER.mkdir(parents=True)
        shutil.chown(str(LOCK_FOLDER), "oneadmin", "oneadmin")
    switch_user("oneadmin")
    with locked_group(group):
        print("locked", flush=True)
        sys.stdin.read()
    return 0


def lease(group: str) -> int:
    """Hold the LVM drivers' locks in a background process, and print its token file.

    The locks outlive this command. They end when :func:`release` deletes the token file, or after
    ``_LEASE_S``.
    """
    if not LOCK_FOLDER.is_dir():  # oned cannot be running without this folder
        return 0

    def on_timeout(*_arguments: object) -> None:
        raise VolumeError(f"a storage driver still holds the lock of {group}; try again later")

    signal.signal(signal.SIGALRM, on_timeout)
    signal.alarm(_LOCK_TIMEOUT_S)
    switch_user("oneadmin")
    with locked_group(group):
        signal.alarm(0)
        token_file = tempfile.mkstemp(prefix="b2ct-lease-", dir=str(LOCK_FOLDER))[1]
        print(token_file, flush=True)
        # Ignore SIGHUP: the SSH session may end before the child has called setsid.
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        if os.fork() == 0:
            _hold_until_released(Path(token_file))
    return 0


def _hold_until_released(token_file: Path) -> None:
    """Detach, and keep the inherited locks until the token file is removed or time is up."""
    os.setsid()
    null_fd = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null_fd, descriptor)
    deadline = time.monotonic() + _LEASE_S
    while token_file.exists() and time.monotonic() < deadline:
        time.sleep(0.1)
    with suppress(FileNotFoundError):
        token_file.unlink()


def release(token: str) -> int:
    """End a lease by deleting its token file. Raise VolumeError if it has already expired."""
    try:
        Path(token).unlink()
    except FileNotFoundError:
        raise VolumeError(
            "the drivers' lock expired during the change; check with lvs that the VMs which"
            " started meanwhile have their volumes"
        ) from None
    return 0
