"""Distinguish a volume left by an interrupted attempt from one that may hold user data."""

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
    """A logical volume or an RBD image. ``str()`` returns its full name."""

    @abstractmethod
    def exists(self) -> bool:
        """Return whether the volume exists. Unreachable storage raises an error."""

    @abstractmethod
    def remove(self) -> None:
        """Remove the volume."""


def _history_record_key(record: Element) -> str:
    """Return a unique key for a VM's history record: its sequence number and start time.

    After a database restore, sequence numbers repeat, but start times do not.
    """
    return f"{text_of(record, 'SEQ')} {text_of(record, 'STIME')}"


def _note_name(volume: BlockVolume) -> str:
    """Return the name of the note that records the creation of a volume."""
    return str(volume).replace("/", "-")


def is_of_earlier_attempt(step: Step, volume: BlockVolume, path: Path) -> bool:
    """Return whether an earlier attempt of the current operation created the volume.

    ``creating_volume`` keeps a note per volume: "unfinished" during the creation, and afterwards
    the key of the VM's history record. A volume with no note, or with the key of an unrelated
    record, may hold user data.
    """
    # Each attach starts a new history record, and takes an ID that none of the VM's disks has.
    is_attach = text_of(step.disk(path), "ATTACH") == "YES"
    records = step.vm.records if is_attach else [step.vm.last]
    return step.notes.get(_note_name(volume)) in (_UNFINISHED, *map(_history_record_key, records))


def forget_attempt(step: Step, volume: BlockVolume) -> None:
    """Delete the record of a volume's creation, so no later step removes it as a leftover."""
    step.notes.remove(_note_name(volume))


@contextmanager
def creating_volume(step: Step, volume: BlockVolume, path: Path) -> "Iterator[None]":
    """Guard a block that creates a volume, and remove the volume if the block fails.

    A leftover of an earlier attempt is removed first. Any other existing volume is an error.
    """
    if volume.exists():
        if not is_of_earlier_attempt(step, volume, path):
            raise StepError(
                f"the volume {volume} already exists, and may hold a disk's only copy. Save what"
                " you need from it, remove it while OpenNebula is stopped, and try again"
            )
        volume.remove()
    step.notes.set(_note_name(volume), _UNFINISHED)
    try:
        yield
    except StepError:
        with suppress(StepError):
            volume.remove()
        raise
    step.notes.set(_note_name(volume), _history_record_key(step.vm.last))
