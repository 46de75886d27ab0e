"""What the guard remembers about a VM between steps, in oned's folder for that VM.

A note is a symbolic link: that is written in one step, and a short one needs no free block.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .hosts import StepError, call

_CLEANUP = "cleanup"


class Notes:
    """The notes in a folder such as ``/var/lib/one/vms/7``."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def get(self, name: str) -> str:
        """Return a note, or an empty string."""
        try:
            return os.readlink(self._path(name))
        except FileNotFoundError:
            return ""

    def set(self, name: str, text: str) -> None:
        """Write a note to the disk."""
        self.remove("new")
        self._path("new").symlink_to(text)
        self._path("new").replace(self._path(name))
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)

    def remove(self, name: str) -> None:
        """Remove a note, if it exists."""
        with suppress(FileNotFoundError):
            self._path(name).unlink()

    @contextmanager
    def cleanup_if_interrupted(self, host: str, function: str, path: Path) -> "Iterator[None]":
        """Let the VM's next step call a function of storage_files.sh, unless this block ends."""
        self.set(_CLEANUP, f"{host} {function} {path}")
        yield
        self.remove(_CLEANUP)

    def run_due_cleanup(self) -> None:
        """Clean up after an interrupted step. A dead host must not block the VM for ever."""
        note = self.get(_CLEANUP)
        if note:
            with suppress(StepError):
                call(*note.split(" ", 2))
            self.remove(_CLEANUP)

    @contextmanager
    def locked(self, *, wait: bool) -> "Iterator[None]":
        """Let one step at a time work on the VM. Oned starts a retry beside a running step."""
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
