"""A logical volume of the LVM drivers, as one host sees it."""

import fcntl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from ...storage_drivers import lock_files
from ...user_text import text_of
from .attempts import BlockVolume
from .hosts import StepError, run_on
from .notes import Notes
from .step import Step

MIB = 1 << 20
#: The note with a host and a volume that is active there only for one step.
_BORROWED = "active"


class Volume(BlockVolume):
    """A logical volume, which need not exist."""

    def __init__(self, host: str, group: str, name: str) -> None:
        self.host = host
        self.group = group
        self.name = name
        self.device = f"/dev/{self}"

    def __str__(self) -> str:
        return f"{self.group}/{self.name}"

    def with_suffix(self, suffix: str) -> "Volume":
        """Return a volume that belongs to this one, such as a snapshot."""
        return Volume(self.host, self.group, self.name + suffix)

    def lvm(self, *command: object) -> str:
        """Run a command of LVM on the volume's host."""
        return run_on(self.host, "sudo", "-n", *command)

    def _names_in_group(self) -> "list[str]":
        return self.lvm("lvs", "--noheadings", "-o", "lv_name", self.group).split()

    def exists(self) -> bool:
        """Return whether it exists. A host without the volume group is an error."""
        return self.name in self._names_in_group()

    def field(self, name: str) -> str:
        """Return a field of ``lvs``."""
        return self.lvm("lvs", "--noheadings", "--nosuffix", "--units", "b", "-o", name, self)

    def size(self) -> int:
        """Return its size in bytes."""
        return int(self.field("lv_size").split()[-1])

    def is_thin(self) -> bool:
        """Return whether it is in a thin pool, which zeroes its new blocks."""
        return self.field("pool_lv").endswith("-pool")

    @contextmanager
    def locked(self) -> "Iterator[None]":
        """Hold the drivers' lock, which is all that protects the group's metadata."""
        with ExitStack() as held:
            for file in lock_files(self.group):
                fcntl.flock(held.enter_context(file.open("a")), fcntl.LOCK_EX)
            yield

    def create(self, size: int) -> None:
        """Create it as an active thick volume. It contains whatever the LUN did."""
        with self.locked():
            self.lvm("lvcreate", "--wipesignatures", "n", f"-L{size}B", "-n", self.name, self.group)

    def zero(self) -> None:
        """Overwrite it with zeros. Most arrays do that without receiving them."""
        run_on(self.host, "blkdiscard", "--zeroout", self.device)

    def activate(self) -> None:
        """Activate it."""
        self.lvm("lvchange", "-K", "-ay", self)

    def deactivate(self) -> None:
        """Deactivate it."""
        self.lvm("lvchange", "-an", self)

    def remove(self) -> None:
        """Remove it if it exists, and the volumes with its name and a suffix such as ``_s0``."""
        names = [name for name in self._names_in_group() if f"{name}_".startswith(f"{self.name}_")]
        if names:
            with self.locked():
                self.lvm("lvremove", "-y", *(f"{self.group}/{name}" for name in names))

    @contextmanager
    def borrowed(self, notes: Notes) -> "Iterator[None]":
        """Let a volume that no VM uses be active for one step."""
        notes.set(_BORROWED, f"{self.host} {self.group} {self.name}")
        try:
            self.activate()
            yield
        except StepError:
            with suppress(StepError):
                return_borrowed(notes)
            raise
        return_borrowed(notes)


def return_borrowed(notes: Notes) -> None:
    """Deactivate what a step has borrowed: a thin pool must never be active on two hosts."""
    note = notes.get(_BORROWED)
    if note:
        volume = Volume(*note.split())
        if volume.exists():
            volume.deactivate()
        notes.remove(_BORROWED)


def clean_up_after_earlier_step(notes: Notes) -> None:
    """Return what a killed step has borrowed. A dead host must not block the VM for ever."""
    with suppress(StepError):
        return_borrowed(notes)
    notes.remove(_BORROWED)


def volume_of(step: Step, host: str, path: Path) -> Volume:
    """Return the volume of a disk with the path ``…/DATASTORE/VM/disk.NUMBER``."""
    numbers = f"{path.parent.name}-{path.suffix[1:]}"
    if step.driver != "lvm":
        return Volume(host, f"vg-one-{path.parent.parent.name}", f"lv-one-{numbers}")
    # As LVMDisk and LVMVM of datastore/lvm.rb.
    group = "vg-one-" + text_of(step.vm.element, "TEMPLATE/DISK[TM_MAD='lvm']/DATASTORE_ID")
    disk = step.disk(path)
    if "yes" in (text_of(disk, "PERSISTENT").lower(), text_of(disk, "READONLY").lower()):
        return Volume(host, group, f"img-one-{text_of(disk, 'IMAGE_ID')}")
    return Volume(host, group, f"vm-one-{numbers}")
