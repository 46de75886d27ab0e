"""Find the lab of a site, or start it from its site.yml."""

from __future__ import annotations

import shutil
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.deploy.state import state_folder
from b2ct.errors import B2ctError
from b2ct.lab import golden, image, make, settings
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.inventory import INVENTORY_FOLDER as INVENTORY
from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from b2ct.lab.plan import plan_lab
from b2ct.lab.site import refuse_real_disks
from b2ct.load import LoadedSite, read_site
from b2ct.text.suggest import quoted
from iso_builder.progress import Progress

_LAB_FOLDER: Final = "lab"


@dataclass(frozen=True)
class StartedLab:
    """A running lab, with the nodes that were started for it."""

    lab: Lab
    inventory: Path
    #: The nodes that were off and have been started.
    started: tuple[str, ...]
    seconds: float


def lab_folder(site: Path, name: str) -> Path:
    """Return the folder of a site's lab, which is separate for each site.yml and user."""
    return state_folder(site, name) / _LAB_FOLDER


def find(path: Path) -> Lab:
    """Return the lab of a site.

    :raises B2ctError: the site has no lab.
    """
    loaded = read_site(path)
    lab = Lab.at(lab_folder(loaded.path, loaded.site.site.name))
    if lab is None:
        raise B2ctError(
            f"{loaded.site.site.name} has no lab", f"start one with: b2ct lab up {quoted(path)}"
        )
    return lab


def up(
    path: Path, say: image.MessageCallback, progress: Progress, *, resume: bool = True
) -> StartedLab:
    """Start the lab of a site: create it, or start those of its guests that are off.

    If the lab's supervisor has ended, as after a restart of the host, the old lab is deleted first.
    A stopped rehearsal (a lab with a ``gateway``) is kept, and raises an error instead.

    :param resume: resume new guests from a saved VM, instead of booting them.
    """
    started_at = time.monotonic()
    loaded = read_site(path)
    folder = lab_folder(loaded.path, loaded.site.site.name)
    existing = Lab.at(folder)
    if existing is not None and existing.supervisor is not None:
        inventory_dir = write_inventory(folder, existing.running)
        return StartedLab(
            existing, inventory_dir, existing.start_guests(progress), time.monotonic() - started_at
        )
    if existing is not None and existing.running.gateway:
        raise B2ctError(
            f"the rehearsal of {loaded.site.site.name} is not running",
            f"continue it: b2ct rehearse {quoted(path)};"
            f" or remove its servers: b2ct lab down {quoted(path)}",
        )
    if existing is not None:
        say("removing the files of a lab that ended without b2ct lab down")
        existing.down()
    shutil.rmtree(folder, ignore_errors=True)
    lab = create(loaded, folder, say, resume=resume)
    try:
        lab.start_supervisor()
        started = lab.start_guests(progress)
    except B2ctError:
        say(f"see the consoles: {folder}/NODE/console.log; remove the lab: b2ct lab down")
        raise
    return StartedLab(lab, folder / INVENTORY, started, time.monotonic() - started_at)


def create(
    loaded: LoadedSite,
    folder: Path,
    say: image.MessageCallback,
    *,
    custom_settings: settings.Settings | None = None,
    resume: bool = True,
) -> Lab:
    """Create the lab of a site in a new folder; nothing is started yet.

    ``custom_settings`` are used instead of lab.yml. With ``resume``, guests resume from a saved VM,
    which is created if necessary.
    """
    lab_plan = plan_lab(loaded.site, custom_settings or settings.read_settings(loaded.path))
    refuse_real_disks(loaded.site, [guest.name for guest in lab_plan.guests])
    make.require_programs()
    make.require_memory(lab_plan)
    cache = image.cache_folder()
    guest_image = image.ensure_guest_image(cache, say)
    accel = choose_accelerator(guest_image.kernel, say)
    saved_vms = {}
    if resume:
        for guest in lab_plan.guests:
            saved_vms[guest.name] = golden.ensure_saved_vm(cache, guest_image, guest, accel, say)
    description = make.create_lab(
        loaded.site,
        loaded.path,
        lab_plan,
        image=guest_image,
        folder=folder,
        accel=accel,
        saved=saved_vms,
    )
    return Lab(folder, description)
