"""Rehearse the installation of a site: virtual servers install themselves from its key.

An interrupted rehearsal goes on where it stopped: servers that were not complete begin again.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import threading
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Final

from b2ct.deploy import lock
from b2ct.errors import B2ctError
from b2ct.lab.identity import POWER_FILE, link_file, power_settings
from b2ct.lab.image import RECIPE, Say
from b2ct.lab.lab import INSTALLED, Lab
from b2ct.lab.open import lab_folder
from b2ct.lab.plan import guest_macs
from b2ct.lab.running import RunningGuest
from b2ct.lab.servers import create_servers, with_debian
from b2ct.lab.settings import read_settings
from b2ct.lab.site import AGENT, lab_site
from b2ct.load import LoadedSite, VaultOptions, load_secrets, read_site
from b2ct.model import Role
from b2ct.text.suggest import did_you_mean, quoted
from b2ct.vendor.download import Client, Retries
from iso_builder.progress import Progress

#: What the installation prints on the console; see kickstart_templates/partials/image/.
_PERCENT: Final = re.compile(r"b2ct: (\d+) % done")
_READY: Final = "is ready; remove the medium"
_FAILED: Final = re.compile(
    r"No disk has been changed|The installation of \S+ has failed|Kernel panic - not syncing"
)
#: Seconds without a new message after which an installation counts as failed.
_SILENCE_LIMIT_S: Final = 1800.0
_LOOK_EVERY_S: Final = 0.5
_SHOWN_LINES: Final = 12
#: Shell functions for :func:`equip`.
_EQUIP: Final = Path(__file__).with_name("equip.sh").read_text("utf-8")


def lock_rehearsal(site: Path) -> contextlib.AbstractContextManager[None]:
    """Return a context in which no other run can rehearse the same site."""
    loaded = read_site(site)
    folder = lab_folder(loaded.path, loaded.site.site.name).parent
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return lock.hold(folder, folder)


def open_rehearsal(
    site: Path,
    nodes: Collection[str],
    vault: VaultOptions,
    *,
    deploy: bool,
    say: Say,
    progress: Progress,
) -> Lab:
    """Return the rehearsal of a site, with its keeper running; create it if there is none.

    :param nodes: only these nodes; all if empty.
    :param deploy: they will be deployed, too: say first what cannot be.
    :raises B2ctError: the site has another lab, or cannot be rehearsed.
    """
    loaded = read_site(site)
    folder = lab_folder(loaded.path, loaded.site.site.name)
    lab = Lab.at(folder)
    if lab is None:
        # A run that was killed while it created the lab may have left a part of it.
        shutil.rmtree(folder, ignore_errors=True)
        settings = read_settings(loaded.path)
        names = tuple(nodes) or settings.nodes or with_debian(loaded.site, say)
        settings = settings.model_copy(update={"nodes": names})
        for name in sorted(set(names) - loaded.site.nodes.keys()):
            raise B2ctError(f"unknown node {name!r}", did_you_mean(name, loaded.site.nodes))
        if deploy:
            _say_limits(loaded, names, say)
        secrets = load_secrets(loaded.path, loaded.site, vault)
        lab = create_servers(loaded, secrets, folder, settings, say=say, progress=progress)
    elif not lab.running.gateway:
        raise B2ctError(
            f"{loaded.site.site.name} already has a lab, made by b2ct lab up",
            f"remove it first: b2ct lab down {quoted(site)}",
        )
    elif others := set(nodes) - {guest.name for guest in lab.running.guests}:
        raise B2ctError(
            f"the rehearsal of {loaded.site.site.name} was begun without {', '.join(others)}",
            f"remove it, and start again: b2ct lab down {quoted(site)}",
        )
    elif deploy:
        _say_limits(loaded, [guest.name for guest in lab.running.guests], say)
    if lab.keeper is None:
        # The folder of its sockets goes when the host restarts.
        for guest in lab.running.guests:
            guest.sockets.mkdir(mode=0o700, parents=True, exist_ok=True)
        lab.start_keeper()
    return lab


def _say_limits(loaded: LoadedSite, names: Collection[str], say: Say) -> None:
    """Say which parts of the site cannot be deployed on these nodes, and what they need."""
    site = loaded.site
    rehearsed = lab_site(loaded, names, rehearsal=True)
    if rehearsed.cut_off:
        say(f"servers outside the rehearsal are left out of: {', '.join(rehearsed.cut_off)}")
    if left_out := rehearsed.left_out:
        say(f"these sections of site.yml need other nodes, and are left out: {', '.join(left_out)}")
    if {*site.with_role(Role.CONTROL), *site.with_role(Role.HYPERVISOR)}.isdisjoint(names):
        return
    try:
        Client(Retries(attempts=1)).get_small_file(site.opennebula.gpg_key)
    except B2ctError as error:
        say(
            f"b2ct deploy will probably stop for lack of OpenNebula's packages: {error.message};"
            " name a mirror under opennebula.repository and opennebula.gpg_key in site.yml"
        )


def equip(lab: Lab) -> None:
    """Give the running servers what real ones have: a fence device, and their cards' names.

    Heartbeat and keepalived find a card by its name in site.yml.
    """
    running = lab.running
    site = read_site(running.site_file).site
    power = power_settings(running.host, running.power_port, running.token)
    fencing = [
        ("put", "755", f"/usr/sbin/{AGENT}", (RECIPE / AGENT).read_text("utf-8")),
        ("put", "600", POWER_FILE, power),
    ]
    for name in (guest.name for guest in running.guests if guest.name in site.nodes):
        calls: list[tuple[str, ...]] = [*fencing]
        for card, mac in guest_macs(site, site.resolved[name]).items():
            calls += [("put", "644", *link_file(card, mac)), ("name_nic", card, mac.lower())]
        # The shell reads all of a block before it runs it, and so before a card goes down.
        script = "\n".join([_EQUIP, "{", *map(shlex.join, calls), "}"])
        done = lab.run(name, "sh -e", stdin=script)
        if done.returncode != 0:
            raise B2ctError(f"{name} cannot be prepared for b2ct deploy: {done.stderr.strip()}")


def install(lab: Lab, progress: Progress) -> dict[str, float]:
    """Install the servers that are not installed yet, as many at a time as there are processors.

    :return: the seconds that each took.
    :raises B2ctError: with the last messages of each server that failed.
    """
    guests = [one for one in lab.running.guests if not (one.folder / INSTALLED).exists()]
    if not guests:
        return {}
    percents = dict.fromkeys((guest.name for guest in guests), 0)
    ended = threading.Event()
    what = f"installing {', '.join(percents)}"
    with ThreadPoolExecutor(max_workers=os.cpu_count() or 1) as pool:
        runs = {guest.name: pool.submit(_install, lab, guest, percents, ended) for guest in guests}
        try:
            while wait(runs.values(), timeout=_LOOK_EVERY_S).not_done:
                progress(what, sum(percents.values()), 100 * len(guests))
        except BaseException:  # Ctrl-C
            ended.set()
            raise
    progress(what, 100 * len(guests), 100 * len(guests))
    errors = [str(error) for run in runs.values() if (error := run.exception())]
    if errors:
        raise B2ctError(
            "\n".join(errors), "correct site.yml; then b2ct lab down SITE, and rehearse again"
        )
    return {name: run.result() for name, run in runs.items()}


def _install(
    lab: Lab, guest: RunningGuest, percents: dict[str, int], ended: threading.Event
) -> float:
    if ended.is_set():
        return 0.0
    begun = time.monotonic()
    console = guest.folder / "console.log"
    lab.power(guest.name, "off")
    console.unlink(missing_ok=True)
    lab.power(guest.name, "begin")
    length = 0
    silence = lab.deadline(guest, _SILENCE_LIMIT_S)
    while not ended.wait(_LOOK_EVERY_S):
        on = lab.power(guest.name, "status") == "on"
        text = console.read_text("utf-8", "replace") if console.exists() else ""
        if len(text) != length:
            length = len(text)
            silence = lab.deadline(guest, _SILENCE_LIMIT_S)
        percents[guest.name] = max(map(int, _PERCENT.findall(text)), default=0)
        if not on and _READY in text:
            (guest.folder / INSTALLED).touch()
            return time.monotonic() - begun
        if not on or silence.over or _FAILED.search(text):
            time.sleep(_LOOK_EVERY_S)  # for the rest of the message
            lab.power(guest.name, "off")
            raise B2ctError(_failure(guest, console))
    lab.power(guest.name, "off")
    return 0.0


def _failure(guest: RunningGuest, console: Path) -> str:
    text = console.read_text("utf-8", "replace") if console.exists() else ""
    lines = [line.strip() for line in text.splitlines() if line.strip()][-_SHOWN_LINES:]
    return "\n  ".join([f"{guest.name} was not installed ({console}). Its last messages:", *lines])
