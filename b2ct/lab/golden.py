"""Save a booted machine, from which guests with the same hardware resume instead of booting.

A machine with that hardware boots once, without a name and with its cables pulled; its memory and
disk are kept beside the image. A clone resumes from the saved memory, with an overlay above the
saved disk. Then it gets its own identity (``identity.py``), network cards and random seed.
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

from b2ct.errors import B2ctError
from b2ct.lab.image import Golden, Image, Say
from b2ct.lab.lab import Lab
from b2ct.lab.make import lay_out_saved
from b2ct.lab.plan import Guest
from b2ct.lab.qemu import PROGRAM, kernel_line
from b2ct.vendor.store import locked

_SAVE_LIMIT_S: Final = 300.0
NAME: Final = "golden"


def shape(guest: Guest) -> dict[str, object]:
    """Return the hardware that a saved machine and its clone must have in common."""
    card = {"watchdog": True} if guest.watchdog else {}
    return {
        **card,
        "memory": guest.memory_mib,
        "cpus": guest.cpus,
        "cards": len(guest.cards),
        "own_disk": guest.own_disk,
        "disks": [(disk.name, disk.size, disk.wwn, disk.wwid, disk.paths) for disk in guest.disks],
    }


def golden_folder(cache: Path, image: Image, guest: Guest, accel: str) -> Path:
    """Return the folder for the saved machine with a guest's hardware."""
    version = subprocess.run([PROGRAM, "--version"], capture_output=True, text=True, check=False)
    recipe = [image.folder.name, accel, version.stdout, kernel_line(accel), shape(guest)]
    digest = hashlib.sha256(json.dumps(recipe, sort_keys=True).encode()).hexdigest()
    return cache / f"golden-{digest[:16]}"


def ensure(cache: Path, image: Image, guest: Guest, accel: str, say: Say) -> Golden:
    """Return the saved machine with a guest's hardware; boot and save one if there is none."""
    saved = Golden(golden_folder(cache, image, guest, accel))
    if saved.folder.is_dir():
        return saved
    with locked(cache / f"{saved.folder.name}.lock"):
        if not saved.folder.is_dir():
            say("booting a VM with this hardware once, to resume from it (1 to 3 minutes)")
            with tempfile.TemporaryDirectory(prefix="making-", dir=cache) as temporary:
                _save(Path(temporary), image, guest, accel).rename(saved.folder)
    return saved


def _save(temporary: Path, image: Image, guest: Guest, accel: str) -> Path:
    folder = temporary / "lab"
    lab = Lab(folder, lay_out_saved(guest, NAME, image=image, folder=folder, accel=accel))
    result = temporary / "saved"
    result.mkdir()
    try:
        lab.start_keeper(with_me=True)
        lab.power(NAME, "on")
        lab.greet(lab.running.guest(NAME))
        lab.freeze(NAME)
        target = result / "state.zst"
        lab.monitor(NAME, "migrate", uri=f"exec:zstd -1 -q > {shlex.quote(str(target))}")
        _await_saved(lab)
        lab.power(NAME, "off")
        (lab.running.guest(NAME).folder / "root.qcow2").rename(result / "root.qcow2")
    finally:
        lab.down()
    return result


def _await_saved(lab: Lab) -> None:
    deadline = time.monotonic() + _SAVE_LIMIT_S
    while True:
        state = lab.monitor(NAME, "query-migrate")
        if state.get("status") == "completed":
            return
        if state.get("status") in {"failed", "cancelled"} or time.monotonic() > deadline:
            raise B2ctError(f"QEMU could not save the VM: {state.get('error-desc', state)}")
        time.sleep(0.1)
