"""Save a booted VM, from which guests with the same hardware resume instead of booting.

A VM with that hardware boots once, without a name and with its cables pulled; its memory and disk
are kept beside the image. A clone resumes from the saved memory, with an overlay above the saved
disk. Then it gets its own identity (``identity.py``), NICs and random seed.
"""

from __future__ import annotations

import hashlib
import json
import shlex
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

from b2ct.downloads.store import locked
from b2ct.errors import B2ctError
from b2ct.lab.image import GuestImage, MessageCallback, SavedVm
from b2ct.lab.lab import Lab
from b2ct.lab.make import create_golden_lab
from b2ct.lab.plan import Guest
from b2ct.lab.qemu import QEMU_PROGRAM, kernel_line

_SAVE_TIMEOUT_S: Final = 300.0
GOLDEN_VM_NAME: Final = "golden"


def hardware_shape(guest: Guest) -> dict[str, object]:
    """Return the hardware that a saved VM and its clone must have in common."""
    watchdog = {"watchdog": True} if guest.watchdog else {}
    return {
        **watchdog,
        "memory": guest.memory_mib,
        "cpus": guest.cpus,
        "cards": len(guest.nics),
        "own_disk": guest.local_disk_bytes,
        "disks": [(disk.name, disk.size, disk.wwn, disk.wwid, disk.paths) for disk in guest.disks],
    }


def golden_folder(cache: Path, image: GuestImage, guest: Guest, accel: str) -> Path:
    """Return the cache folder of the saved VM from which a guest can resume without booting.

    The name is a hash of all that must match for that: disk image, accelerator, QEMU version,
    kernel command line and hardware.
    """
    qemu_version = subprocess.run(
        [QEMU_PROGRAM, "--version"], capture_output=True, text=True, check=False
    )
    cache_key = [
        image.folder.name,
        accel,
        qemu_version.stdout,
        kernel_line(accel),
        hardware_shape(guest),
    ]
    digest = hashlib.sha256(json.dumps(cache_key, sort_keys=True).encode()).hexdigest()
    return cache / f"golden-{digest[:16]}"


def ensure_saved_vm(
    cache: Path, image: GuestImage, guest: Guest, accel: str, say: MessageCallback
) -> SavedVm:
    """Return the saved VM with a guest's hardware; boot and save one if there is none."""
    saved = SavedVm(golden_folder(cache, image, guest, accel))
    if saved.folder.is_dir():
        return saved
    with locked(cache / f"{saved.folder.name}.lock"):
        if not saved.folder.is_dir():
            say("booting a VM with this hardware once, to resume from it (1 to 3 minutes)")
            with tempfile.TemporaryDirectory(prefix="making-", dir=cache) as temporary:
                _boot_and_save(Path(temporary), image, guest, accel).rename(saved.folder)
    return saved


def _boot_and_save(temporary: Path, image: GuestImage, guest: Guest, accel: str) -> Path:
    """Boot a VM with a guest's hardware; return a folder with its saved memory and disk."""
    folder = temporary / "lab"
    lab = Lab(
        folder, create_golden_lab(guest, GOLDEN_VM_NAME, image=image, folder=folder, accel=accel)
    )
    saved_dir = temporary / "saved"
    saved_dir.mkdir()
    try:
        lab.start_supervisor(end_with_caller=True)
        lab.power(GOLDEN_VM_NAME, "on")
        lab.await_boot(lab.running.guest(GOLDEN_VM_NAME))
        lab.freeze(GOLDEN_VM_NAME)
        state_file = saved_dir / "state.zst"
        lab.monitor(
            GOLDEN_VM_NAME, "migrate", uri=f"exec:zstd -1 -q > {shlex.quote(str(state_file))}"
        )
        _await_saved(lab)
        lab.power(GOLDEN_VM_NAME, "off")
        (lab.running.guest(GOLDEN_VM_NAME).folder / "root.qcow2").rename(saved_dir / "root.qcow2")
    finally:
        lab.down()
    return saved_dir


def _await_saved(lab: Lab) -> None:
    """Wait until QEMU has migrated the VM's state into the file; raise if that fails."""
    deadline = time.monotonic() + _SAVE_TIMEOUT_S
    while True:
        state = lab.monitor(GOLDEN_VM_NAME, "query-migrate")
        if state.get("status") == "completed":
            return
        if state.get("status") in {"failed", "cancelled"} or time.monotonic() > deadline:
            raise B2ctError(f"QEMU could not save the VM: {state.get('error-desc', state)}")
        time.sleep(0.1)
