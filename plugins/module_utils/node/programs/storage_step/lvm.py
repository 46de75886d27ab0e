"""A logical volume of the LVM drivers, as one host sees it."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ...storage_drivers import locked_group
from ...user_text import text_of
from .attempts import BlockVolume
from .hosts import StepError, run_on
from .notes import Notes
from .step import Step

MIB = 1 << 20
#: Name of the note that records the host and volume of a temporary activation.
_ACTIVE_VOLUME_NOTE = "active"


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
        """Return the related volume, such as a snapshot, whose name has this suffix."""
        return Volume(self.host, self.group, self.name + suffix)

    def lvm(self, *command: object) -> str:
        """Run an LVM command with sudo on the volume's host."""
        return run_on(self.host, "sudo", "-n", *command)

    def _names_in_group(self) -> "list[str]":
        return self.lvm("lvs", "--noheadings", "-o", "lv_name", self.group).split()

    def exists(self) -> bool:
        """Return whether the volume exists. A host without the volume group raises an error."""
        return self.name in self._names_in_group()

    def field(self, name: str) -> str:
        """Return a column of ``lvs`` for the volume. Sizes are in bytes."""
        return self.lvm("lvs", "--noheadings", "--nosuffix", "--units", "b", "-o", name, self)

    def size(self) -> int:
        """Return the volume's size in bytes."""
        return int(self.field("lv_size").split()[-1])

    def is_thin(self) -> bool:
        """Return whether the volume is in a thin pool, which zeroes new blocks."""
        return self.field("pool_lv").endswith("-pool")

    def create(self, size_bytes: int) -> None:
        """Create and activate a thick volume. The LUN's old data is not erased."""
        with locked_group(self.group):
            self.lvm(
                "lvcreate", "--wipesignatures", "n", f"-L{size_bytes}B", "-n", self.name, self.group
            )

    def zero(self) -> None:
        """Zero the volume. Most storage arrays do so without transferring the zeros."""
        run_on(self.host, "blkdiscard", "--zeroout", self.device)

    def activate(self) -> None:
        """Activate the volume on its host."""
        self.lvm("lvchange", "-K", "-ay", self)

    def deactivate(self) -> None:
        """Deactivate the volume on its host."""
        self.lvm("lvchange", "-an", self)

    def remove(self) -> None:
        """Remove the volume if it exists, and related volumes with a suffix such as ``_s0``."""
        names = [name for name in self._names_in_group() if f"{name}_".startswith(f"{self.name}_")]
        if names:
            with locked_group(self.group):
                self.lvm("lvremove", "-y", *(f"{self.group}/{name}" for name in names))

    @contextmanager
    def temporarily_active(self, notes: Notes) -> "Iterator[None]":
        """Activate a volume that no VM uses, for the duration of the block.

        The activation is recorded in ``notes``, the VM's on-disk state, so that the VM's next
        storage step can undo it if this one is killed.
        """
        notes.set(_ACTIVE_VOLUME_NOTE, f"{self.host} {self.group} {self.name}")
        try:
            self.activate()
            yield
        except StepError:
            with suppress(StepError):
                deactivate_temporary(notes)
            raise
        deactivate_temporary(notes)


def deactivate_temporary(notes: Notes) -> None:
    """Undo the activation that ``Volume.temporarily_active`` has recorded in ``notes``.

    A thin pool must never be active on two hosts.
    """
    note = notes.get(_ACTIVE_VOLUME_NOTE)
    if note:
        volume = Volume(*note.split())
        if volume.exists():
            volume.deactivate()
        notes.remove(_ACTIVE_VOLUME_NOTE)


def clean_up_after_earlier_step(notes: Notes) -> None:
    """Deactivate the volume that a killed step left active.

    Errors are ignored, because a dead host must not block the VM forever.
    """
    with suppress(StepError):
        deactivate_temporary(notes)
    notes.remove(_ACTIVE_VOLUME_NOTE)


def volume_of(step: Step, host: str, path: Path) -> Volume:
    """Return the logical volume of a disk with the path ``…/DATASTORE/VM/disk.NUMBER``.

    With the ``lvm`` driver, a persistent or read-only disk is the image's own volume. The other LVM
    drivers name the volume group after the system datastore.
    """
    vm_and_disk_id = f"{path.parent.name}-{path.suffix[1:]}"
    if step.driver != "lvm":
        return Volume(host, f"vg-one-{path.parent.parent.name}", f"lv-one-{vm_and_disk_id}")
    # The same names as LVMDisk and LVMVM in OpenNebula's datastore/lvm.rb.
    group = "vg-one-" + text_of(step.vm.element, "TEMPLATE/DISK[TM_MAD='lvm']/DATASTORE_ID")
    disk = step.disk(path)
    if "yes" in (text_of(disk, "PERSISTENT").lower(), text_of(disk, "READONLY").lower()):
        return Volume(host, group, f"img-one-{text_of(disk, 'IMAGE_ID')}")
    return Volume(host, group, f"vm-one-{vm_and_disk_id}")
