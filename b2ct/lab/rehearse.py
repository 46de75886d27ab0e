"""Rehearse the installation of a site: virtual servers install themselves from its USB key.

An interrupted rehearsal continues where it stopped: incomplete servers are installed again.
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
from b2ct.downloads.download import Client, Retries
from b2ct.errors import B2ctError
from b2ct.lab.identity import POWER_FILE, link_file, power_settings
from b2ct.lab.image import GUEST_FILES, MessageCallback
from b2ct.lab.lab import INSTALLED_MARKER, Lab
from b2ct.lab.open import lab_folder
from b2ct.lab.plan import guest_macs
from b2ct.lab.running import RunningGuest
from b2ct.lab.servers import create_servers, debian_nodes
from b2ct.lab.settings import read_settings
from b2ct.lab.site import FENCE_AGENT, lab_site
from b2ct.load import LoadedSite, VaultOptions, load_secrets, read_site
from b2ct.model import Role
from b2ct.shared.suggest import did_you_mean
from b2ct.text.suggest import quoted
from iso_builder.progress import Progress

#: What the installation prints on the console; see kickstart_templates/partials/image/.
_PROGRESS_MESSAGE: Final = re.compile(r"b2ct: (\d+) % done")
_READY_MESSAGE: Final = "is ready; remove the medium"
_FAILURE_MESSAGE: Final = re.compile(
    r"No disk has been changed|The installation of \S+ has failed|Kernel panic - not syncing"
)
#: Seconds without a new message after which an installation counts as failed.
_STALL_TIMEOUT_S: Final = 1800.0
_POLL_INTERVAL_S: Final = 0.5
_SHOWN_LINES: Final = 12
#: Shell functions for :func:`equip_servers`.
_EQUIP_FUNCTIONS: Final = Path(__file__).with_name("equip.sh").read_text("utf-8")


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
    say: MessageCallback,
    progress: Progress,
) -> Lab:
    """Return a site's rehearsal with its supervisor running; create it if there is none.

    A rehearsal is a lab of VMs that install themselves from the site's USB key, and the only kind
    of lab with a ``gateway``. ``nodes`` limits it to these nodes (default: those of lab.yml, else
    all Debian nodes). With ``deploy``, warn first about the parts of the site that cannot be
    deployed on them.

    :raises B2ctError: the site has another lab, or cannot be rehearsed.
    """
    loaded = read_site(site)
    folder = lab_folder(loaded.path, loaded.site.site.name)
    lab = Lab.at(folder)
    if lab is None:
        loaded.refuse_install_faults()
        # A run that was killed while it created the lab may have left a part of it.
        shutil.rmtree(folder, ignore_errors=True)
        settings = read_settings(loaded.path)
        names = tuple(nodes) or settings.nodes or debian_nodes(loaded.site, say)
        settings = settings.model_copy(update={"nodes": names})
        for name in sorted(set(names) - loaded.site.nodes.keys()):
            raise B2ctError(f"unknown node {name!r}", did_you_mean(name, loaded.site.nodes))
        if deploy:
            _warn_of_limits(loaded, names, say)
        secrets = load_secrets(loaded.path, loaded.site, vault)
        lab = create_servers(loaded, secrets, folder, settings, say=say, progress=progress)
    elif not lab.running.gateway:
        raise B2ctError(
            f"{loaded.site.site.name} already has a lab, made by b2ct lab up",
            f"remove it first: b2ct lab down {quoted(site)}",
        )
    elif missing_nodes := set(nodes) - {guest.name for guest in lab.running.guests}:
        raise B2ctError(
            f"the rehearsal of {loaded.site.site.name} was begun without"
            f" {', '.join(missing_nodes)}",
            f"remove it, and start again: b2ct lab down {quoted(site)}",
        )
    elif deploy:
        _warn_of_limits(loaded, [guest.name for guest in lab.running.guests], say)
    if lab.supervisor is None:
        # The socket folders disappear when the host restarts.
        for guest in lab.running.guests:
            guest.sockets.mkdir(mode=0o700, parents=True, exist_ok=True)
        lab.start_supervisor()
    return lab


def _warn_of_limits(loaded: LoadedSite, names: Collection[str], say: MessageCallback) -> None:
    """Warn about the parts of the site that cannot be deployed on the rehearsed nodes.

    These are settings that name outside servers, sections that need other nodes, and OpenNebula
    itself if its repository is unreachable. Downloading the signing key tests the latter.
    """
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


def equip_servers(lab: Lab) -> None:
    """Install the lab's fence agent on a rehearsal's servers, and rename their NICs.

    Real servers have a BMC, and the NIC names of site.yml, by which Heartbeat and keepalived find
    them. ``put`` (write a file) and ``name_nic`` are shell functions of ``equip.sh``.
    """
    running = lab.running
    site = read_site(running.site_file).site
    power_json = power_settings(running.host, running.power_port, running.token)
    fencing_calls = [
        ("put", "755", f"/usr/sbin/{FENCE_AGENT}", (GUEST_FILES / FENCE_AGENT).read_text("utf-8")),
        ("put", "600", POWER_FILE, power_json),
    ]
    for name in (guest.name for guest in running.guests if guest.name in site.nodes):
        calls: list[tuple[str, ...]] = [*fencing_calls]
        for nic, mac in guest_macs(site, site.resolved[name]).items():
            calls += [("put", "644", *link_file(nic, mac)), ("name_nic", nic, mac.lower())]
        # The shell reads a whole { } block before running it, and so before any NIC goes down.
        script = "\n".join([_EQUIP_FUNCTIONS, "{", *map(shlex.join, calls), "}"])
        result = lab.run(name, "sh -e", stdin=script)
        if result.returncode != 0:
            raise B2ctError(f"{name} cannot be prepared for b2ct deploy: {result.stderr.strip()}")


def install_servers(lab: Lab, progress: Progress) -> dict[str, float]:
    """Install the servers that are not installed yet, one per CPU at a time.

    :return: the seconds that each took.
    :raises B2ctError: with the last messages of each server that failed.
    """
    guests = [
        guest for guest in lab.running.guests if not (guest.folder / INSTALLED_MARKER).exists()
    ]
    if not guests:
        return {}
    percents = dict.fromkeys((guest.name for guest in guests), 0)
    cancelled = threading.Event()
    label = f"installing {', '.join(percents)}"
    with ThreadPoolExecutor(max_workers=os.cpu_count() or 1) as pool:
        futures = {
            guest.name: pool.submit(_install_server, lab, guest, percents, cancelled)
            for guest in guests
        }
        try:
            while wait(futures.values(), timeout=_POLL_INTERVAL_S).not_done:
                progress(label, sum(percents.values()), 100 * len(guests))
        except BaseException:  # Ctrl-C
            cancelled.set()
            raise
    progress(label, 100 * len(guests), 100 * len(guests))
    errors = [str(error) for future in futures.values() if (error := future.exception())]
    if errors:
        raise B2ctError(
            "\n".join(errors), "correct site.yml; then b2ct lab down SITE, and rehearse again"
        )
    return {name: future.result() for name, future in futures.items()}


def _install_server(
    lab: Lab, guest: RunningGuest, percents: dict[str, int], cancelled: threading.Event
) -> float:
    """Install one server, and return the seconds that it took; 0 if it was cancelled.

    The supervisor's action ``begin`` boots the server from the USB key, and QEMU exits when the
    installer reboots. The console log is followed to update this server's progress in ``percents``,
    and to detect a failure or a stall.
    """
    if cancelled.is_set():
        return 0.0
    started_at = time.monotonic()
    console = guest.folder / "console.log"
    lab.power(guest.name, "off")
    console.unlink(missing_ok=True)
    lab.power(guest.name, "begin")
    log_length = 0
    stall_deadline = lab.deadline(guest, _STALL_TIMEOUT_S)
    while not cancelled.wait(_POLL_INTERVAL_S):
        is_on = lab.power(guest.name, "status") == "on"
        log_text = console.read_text("utf-8", "replace") if console.exists() else ""
        if len(log_text) != log_length:
            log_length = len(log_text)
            stall_deadline = lab.deadline(guest, _STALL_TIMEOUT_S)
        percents[guest.name] = max(map(int, _PROGRESS_MESSAGE.findall(log_text)), default=0)
        if not is_on and _READY_MESSAGE in log_text:
            (guest.folder / INSTALLED_MARKER).touch()
            return time.monotonic() - started_at
        if not is_on or stall_deadline.over or _FAILURE_MESSAGE.search(log_text):
            time.sleep(_POLL_INTERVAL_S)  # wait for the rest of the message
            lab.power(guest.name, "off")
            raise B2ctError(_failure_report(guest, console))
    lab.power(guest.name, "off")
    return 0.0


def _failure_report(guest: RunningGuest, console: Path) -> str:
    """Return the message for a failed installation, with the console's last lines."""
    text = console.read_text("utf-8", "replace") if console.exists() else ""
    lines = [line.strip() for line in text.splitlines() if line.strip()][-_SHOWN_LINES:]
    return "\n  ".join([f"{guest.name} was not installed ({console}). Its last messages:", *lines])
