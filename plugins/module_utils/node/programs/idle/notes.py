"""Notes: the idle program's state for each VM, stored so that the owner cannot change it.

An owner can write the attribute B2CT_IDLE, remove it, or restore an earlier value. So a note is
signed and has a serial number, and the front-end keeps a copy. The newer of the two counts: either
is enough after a failover or a restore.
"""

import re
import time
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

from ...atomic import replace_file
from ...ownership import NoteSigner
from ...user_text import number_of
from ...vms import POWEROFF, UNDEPLOYED, Vm

NOTE = "B2CT_IDLE"
FORMAT = 1
WOKEN_STEPS = ("waking", "woken")
_NOTE_PATTERN = re.compile(rf"{FORMAT} ([0-9]{{1,10}}) ([a-z]*)((?: -?[0-9]{{1,10}}){{5,6}})")


class Note(NamedTuple):
    """The last step that the idle program did for a VM, and its time.

    Step ``told`` has the ``owner`` who was notified, and the deadline ``due`` in the mail, if any.
    ``waking`` and ``woken`` have the VM's former ``state``, and its last history ``record`` at that
    time. ``on`` may have a time ``due`` before which no mail is sent. ``undeploying`` and ``off``
    have no further fields. Only a signed note has a ``serial``.
    """

    step: str = ""
    time: int = 0
    owner: int = -1
    due: int = 0
    state: int = -1
    record: int = -1
    serial: int = 0


def _parse_note(vm_id: int, text: str) -> Note:
    """Parse the text of a VM's idle note: format, VM ID, step, and the numeric fields.

    Return an empty note if the text is malformed, or belongs to another VM.
    """
    match = _NOTE_PATTERN.fullmatch(text)
    if not match or int(match[1]) != vm_id:
        return Note()
    return Note(match[2], *map(int, match[3].split()))


def _legacy_note(vm: Vm) -> Note:
    """Return an earlier release's unsigned note, if it says that b2ct has woken the VM.

    The VM's history must show a start since the note. Trusting such a note is harmless: it only
    causes the VM to be shut down again, which its owner could do anyway.
    """
    note = _parse_note(vm.vm_id, vm.attribute(NOTE))
    last = vm.last
    has_started = 0 <= note.record < number_of(last, "SEQ") and note.time <= number_of(
        last, "STIME"
    )
    is_plausible = (
        note.step in WOKEN_STEPS and note.state in (POWEROFF, UNDEPLOYED) and not note.serial
    )
    return note if is_plausible and has_started else Note()


class NoteStore:
    """Signs and verifies notes, which record the idle program's last step for each VM.

    A note is stored in an attribute of its VM, and as a file in a folder on the front-end.
    """

    def __init__(self, auth_file: str, folder: Path) -> None:
        self._signer = NoteSigner(auth_file)
        self._folder = folder

    @staticmethod
    def location(vm: Vm) -> str:
        """Return the string that binds a note's signature to this VM.

        It includes the VM's creation time, because oned reuses IDs after a restore.
        """
        return f"vm {vm.vm_id} {number_of(vm.element, 'STIME')} {NOTE}"

    def _verified_note(self, vm_id: int, location: str, text: str) -> Note:
        """Parse a signed note; return an empty note if its signature is invalid."""
        return _parse_note(vm_id, self._signer.verified(location, text))

    def _read_copy(self, vm_id: int, location: str) -> Note:
        """Return the front-end's copy of a VM's note; an empty note if missing or invalid."""
        try:
            text = (self._folder / str(vm_id)).read_text(encoding="ascii")
        except (OSError, ValueError):
            return Note()
        return self._verified_note(vm_id, location, text)

    def latest(self, vm: Vm) -> Note:
        """Return a VM's current note: the newer of the front-end's copy and the VM's attribute.

        If neither has a valid signature, fall back to an earlier release's unsigned note.
        """
        vm_id = vm.vm_id
        location = self.location(vm)
        notes = (
            self._read_copy(vm_id, location),
            self._verified_note(vm_id, location, vm.attribute(NOTE)),
        )
        note = max(notes, key=lambda candidate: candidate.serial)
        return note if note.serial else _legacy_note(vm)

    def signed(self, vm_id: int, location: str, note: Note) -> str:
        """Return a note as text with its signature."""
        return self._signer.signed(location, " ".join(map(str, (FORMAT, vm_id, *note))))

    @staticmethod
    def with_next_serial(previous: Note, note: Note) -> Note:
        """Return a note with a serial number above all earlier ones.

        The current time is a lower bound, so this holds even if the earlier notes are lost.
        """
        return note._replace(serial=max(previous.serial + 1, int(time.time())))

    def save_copy(self, vm_id: int, text: str) -> None:
        """Atomically replace the front-end's copy of a VM's note."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(self._folder / str(vm_id), text, 0o600)

    def remove_stale_copies(self, existing_ids: "Container[int]") -> None:
        """Delete the copies of the notes of VMs that no longer exist."""
        for file in self._folder.glob("[0-9]*"):
            if file.name.isdigit() and int(file.name) not in existing_ids:
                file.unlink()
