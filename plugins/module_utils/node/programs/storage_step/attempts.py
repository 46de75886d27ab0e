"""Tell the volume of an interrupted attempt from one that may hold somebody's data."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from ...user_text import text_of
from .hosts import StepError
from .step import Step

_UNFINISHED = "unfinished"


class BlockVolume(ABC):
    """A logical volume or an RBD image. As a string, it is its full name."""

    @abstractmethod
    def exists(self) -> bool:
        """Return whether it exists. Storage that cannot be reached is an error."""

    @abstractmethod
    def remove(self) -> None:
        """Remove it."""


def _identity(record: Element) -> str:
    """A restored database repeats the numbers of history records, but not their times."""
    return f"{text_of(record, 'SEQ')} {text_of(record, 'STIME')}"


def _note(volume: BlockVolume) -> str:
    return str(volume).replace("/", "-")


def is_of_earlier_attempt(step: Step, volume: BlockVolume, path: Path) -> bool:
    """Return whether the guard has created a volume for the operation that is now repeated."""
    # Each attach begins a new record, and takes an ID that none of the VM's disks has.
    is_attach = text_of(step.disk(path), "ATTACH") == "YES"
    records = step.vm.records if is_attach else [step.vm.last]
    return step.notes.get(_note(volume)) in (_UNFINISHED, *map(_identity, records))


def forget(step: Step, volume: BlockVolume) -> None:
    """Let no later step take a volume for that of an interrupted attempt."""
    step.notes.remove(_note(volume))


@contextmanager
def creating(step: Step, volume: BlockVolume, path: Path) -> "Iterator[None]":
    """Clear the way for a new volume, and remove that again after a failure."""
    if volume.exists():
        if not is_of_earlier_attempt(step, volume, path):
            raise StepError(
                f"the volume {volume} already exists, and may hold a disk's only copy. Save what"
                " you need from it, remove it while OpenNebula is stopped, and try again"
            )
        volume.remove()
    step.notes.set(_note(volume), _UNFINISHED)
    try:
        yield
    except StepError:
        with suppress(StepError):
            volume.remove()
        raise
    step.notes.set(_note(volume), _identity(step.vm.last))
