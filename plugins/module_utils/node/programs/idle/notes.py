"""What the next run must know of a machine, kept so that its owner cannot change it.

An owner can write the attribute B2CT_IDLE, remove it, or put an earlier value back. So a note is
signed and has a serial number, and the front-end keeps a copy. The newer of the two counts: either
is enough after a failover or a restore.
"""

import os
import re
import time
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

from ...ownership import Notes
from ...user_text import number_of
from ...vms import POWEROFF, UNDEPLOYED, Machine

NOTE = "B2CT_IDLE"
FORMAT = 1
WOKEN = ("waking", "woken")
_FORM = re.compile(rf"{FORMAT} ([0-9]{{1,10}}) ([a-z]*)((?: -?[0-9]{{1,10}}){{5,6}})")


class Note(NamedTuple):
    """The last step that was done with a machine, and its time.

    ``told`` has the ``owner`` who was told, and the time ``due`` that the mail named, if any.
    ``waking`` and ``woken`` have the machine's former ``state``, and its last ``record`` then.
    ``on`` may have the time ``due`` before which no mail is sent.
    ``undeploying`` and ``off`` have nothing more. Only a signed note has a ``serial``.
    """

    step: str = ""
    time: int = 0
    owner: int = -1
    due: int = 0
    state: int = -1
    record: int = -1
    serial: int = 0


def _parsed(number: int, text: str) -> Note:
    found = _FORM.fullmatch(text)
    if not found or int(found[1]) != number:
        return Note()
    return Note(found[2], *map(int, found[3].split()))


def _unsigned(machine: Machine) -> Note:
    """Return the note of a release without signatures, if it has woken the machine.

    Such a note only lets its machine be put back, which the owner could do as well.
    """
    note = _parsed(machine.number, machine.attribute(NOTE))
    last = machine.last
    started = 0 <= note.record < number_of(last, "SEQ") and note.time <= number_of(last, "STIME")
    fits = note.step in WOKEN and note.state in (POWEROFF, UNDEPLOYED) and not note.serial
    return note if fits and started else Note()


class Notebook:
    """Signs and verifies the notes, and keeps their copies in a folder, one file for each."""

    def __init__(self, auth_file: str, folder: Path) -> None:
        self._notes = Notes(auth_file)
        self._folder = folder

    @staticmethod
    def place(machine: Machine) -> str:
        """Return what a machine's notes are bound to; after a restore, oned uses IDs again."""
        return f"vm {machine.number} {number_of(machine.element, 'STIME')} {NOTE}"

    def _verified(self, number: int, place: str, text: str) -> Note:
        return _parsed(number, self._notes.verified(place, text))

    def _copy(self, number: int, place: str) -> Note:
        try:
            text = (self._folder / str(number)).read_text(encoding="ascii")
        except (OSError, ValueError):
            return Note()
        return self._verified(number, place, text)

    def latest(self, machine: Machine) -> Note:
        """Return the note that counts."""
        number = machine.number
        place = self.place(machine)
        notes = self._copy(number, place), self._verified(number, place, machine.attribute(NOTE))
        note = max(notes, key=lambda one: one.serial)
        return note if note.serial else _unsigned(machine)

    def signed(self, number: int, place: str, note: Note) -> str:
        """Return the text of a note."""
        return self._notes.signed(place, " ".join(map(str, (FORMAT, number, *note))))

    @staticmethod
    def following(before: Note, note: Note) -> Note:
        """Return a note with a serial number above all earlier ones, even if those are lost."""
        return note._replace(serial=max(before.serial + 1, int(time.time())))

    def keep(self, number: int, text: str) -> None:
        """Replace the copy of a machine's note."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (self._folder / "new").open("w", encoding="ascii") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        (self._folder / "new").replace(self._folder / str(number))

    def tidy(self, living: "Container[int]") -> None:
        """Remove the copies of the machines that have ended."""
        for file in self._folder.glob("[0-9]*"):
            if file.name.isdigit() and int(file.name) not in living:
                file.unlink()
