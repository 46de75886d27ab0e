"""Tell the volume of an interrupted attempt from one that may hold somebody's data."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress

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


def _placement(step: Step) -> str:
    """Return what identifies the VM's present record of history."""
    return f"{text_of(step.vm.last, 'SEQ')} {text_of(step.vm.last, 'STIME')}"


def _note(volume: BlockVolume) -> str:
    return str(volume).replace("/", "-")


def is_of_earlier_attempt(step: Step, volume: BlockVolume) -> bool:
    """Return whether the guard has created a volume for the operation that is now repeated."""
    return step.notes.get(_note(volume)) in (_UNFINISHED, _placement(step))


@contextmanager
def creating(step: Step, volume: BlockVolume) -> "Iterator[None]":
    """Clear the way for a new volume, and remove that again after a failure."""
    if volume.exists():
        if not is_of_earlier_attempt(step, volume):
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
    step.notes.set(_note(volume), _placement(step))
