"""State that storage_step keeps about a VM between steps, in oned's folder for that VM.

Each note is stored as a symlink's target: that is written atomically, and a short one needs no free
disk block.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ...atomic import flush_to_disk
from .hosts import StepError, call_helper

_CLEANUP = "cleanup"


class Notes:
    """A small key-value store in a VM's folder, such as ``/var/lib/one/vms/7``."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def get(self, name: str) -> str:
        """Return the value stored under a name, or an empty string."""
        try:
            return os.readlink(self._path(name))
        except FileNotFoundError:
            return ""

    def set(self, name: str, text: str) -> None:
        """Store a value under a name atomically, and flush it to disk.

        The value is the target of a symlink, because a short one needs no free disk block.
        """
        self.remove("new")
        self._path("new").symlink_to(text)
        self._path("new").replace(self._path(name))
        flush_to_disk(self.folder)

    def remove(self, name: str) -> None:
        """Remove the value stored under a name, if there is one."""
        with suppress(FileNotFoundError):
            self._path(name).unlink()

    @contextmanager
    def cleanup_if_interrupted(self, host: str, function: str, path: Path) -> "Iterator[None]":
        """Schedule a cleanup for the VM's next step, and cancel it if the block completes.

        The cleanup calls the shell function ``function`` of storage_files.sh with ``path`` on
        ``host``.
        """
        self.set(_CLEANUP, f"{host} {function} {path}")
        yield
        self.remove(_CLEANUP)

    def run_due_cleanup(self) -> None:
        """Run the cleanup that an interrupted step has scheduled.

        Errors are ignored, because a dead host must not block the VM forever.
        """
        note = self.get(_CLEANUP)
        if note:
            with suppress(StepError):
                call_helper(*note.split(" ", 2))
            self.remove(_CLEANUP)

    @contextmanager
    def locked(self, *, wait: bool) -> "Iterator[None]":
        """Hold the lock that lets only one storage step at a time work on the VM.

        oned can start a retry while a step is still running. Without ``wait``, that raises
        StepError.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        with self._path("step.lock").open("a") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise StepError(
                    "an earlier storage step of this VM is still running. Try again when it ends"
                ) from None
            yield

    def _path(self, name: str) -> Path:
        return self.folder / f"b2ct-{name}"
