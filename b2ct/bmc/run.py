"""Install nodes in parallel from ISOs through their BMCs, and clean up afterwards."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from typing import Final

from b2ct.bmc import systems
from b2ct.bmc.admit import Consents, Target, validate_node_state
from b2ct.bmc.isos import Iso
from b2ct.bmc.serve import IsoOffer, IsoServer
from b2ct.errors import B2ctError
from b2ct.model import ReleaseId
from b2ct.shared.node.user_text import printable
from b2ct.text.console import human_time

#: The pause between two polls of a BMC or a node.
POLL_INTERVAL_S: Final = 5.0
#: How long a system may take to shut down, and a BMC to switch the power or to eject.
SHUTDOWN_TIMEOUT_S: Final = 300.0
BMC_TIMEOUT_S: Final = 120.0
_SHOW_EVERY_S: Final = 0.25


class _StoppedError(Exception):
    """The run was interrupted."""


@dataclass
class Installation:
    """The installation of one node.

    When it has ended, ``result`` is ``installed``, ``failed`` or ``interrupted``.
    ``power_switched`` says whether b2ct has switched the server's power. ``cleanup_errors`` lists
    what could not be undone on the BMC.
    """

    target: Target
    iso: Iso
    offer: IsoOffer
    consents: Consents
    stop: threading.Event
    limit_s: float
    step: str = "waiting"
    result: str = ""
    reason: str = ""
    host_key: str = ""
    power_switched: bool = False
    cleanup_errors: list[str] = field(default_factory=list)
    seconds: float = 0.0
    _started_at: float = field(default_factory=time.monotonic)
    _ssh_error: str = ""

    def run(self) -> None:
        """Install the node; whatever happens, restore the BMC's previous state."""
        try:
            self._insert_iso()
            self._boot_from_iso()
            self._await_system()
            self.result = "installed"
        except (B2ctError, _StoppedError) as error:
            self.result = "interrupted" if self.stop.is_set() else "failed"
            if isinstance(error, B2ctError) and not self.stop.is_set():
                texts = [text for text in (error.message, error.hint) if text]
                self.reason = "; ".join(map(printable, texts))
        finally:
            self._clean_up()
            self.seconds = time.monotonic() - self._started_at
            self.step = self.result or "failed"

    def _begin_step(self, step: str) -> None:
        """Record the current step, or raise if the run was interrupted."""
        if self.stop.is_set():
            raise _StoppedError
        self.step = step

    def _wait_until(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Poll until a condition holds; return False on timeout, raise if interrupted."""
        deadline = time.monotonic() + timeout_s
        while not condition():
            if self.stop.wait(POLL_INTERVAL_S):
                raise _StoppedError
            if time.monotonic() > deadline:
                return False
        return True

    def _insert_iso(self) -> None:
        """Insert the ISO. This comes first, so the node keeps running if the BMC fails.

        If the BMC has read nothing of the ISO, add a hint about the network to the error, and show
        only the host and port of the secret URL (``offer.address``).
        """
        self._begin_step("inserting the ISO")
        server = self.target.server
        server.require_virtual_cd()
        try:
            server.insert(self.offer.address)
            if not self._wait_until(server.has_iso, self.limit_s):
                raise B2ctError("its BMC has not inserted the ISO")
        except B2ctError as error:
            if self.offer.sent or error.hint:
                raise
            host_and_port = self.offer.address.split("/")[2]
            hint = (
                f"it has read nothing: let it reach {host_and_port} through this"
                " workstation's firewall"
            )
            if self.offer.refused_ip:
                hint = f"the request came from {self.offer.refused_ip}, which is not its address"
            raise B2ctError(
                error.message.replace(self.offer.address, host_and_port), hint
            ) from None

    def _boot_from_iso(self) -> None:
        """Shut down or power off the server, then power it on to boot from the virtual CD."""
        target = self.target
        server = self.target.server
        # Check again: minutes have passed, and OpenNebula may have started a VM on the node.
        state = validate_node_state(target.node, server, target.connection, self.consents)
        if state == "idle":
            self._begin_step("shutting down")
            self.power_switched = True
            if server.shut_down():
                self._wait_until(server.is_off, SHUTDOWN_TIMEOUT_S)
        if not server.is_off():
            self._begin_step("switching off")
            self.power_switched = True
            server.switch_off()
            if not self._wait_until(server.is_off, BMC_TIMEOUT_S):
                raise B2ctError("its BMC has not switched it off")
        # Set the override only now: some BMCs refuse it while the firmware starts, and that boot
        # could consume it.
        self._begin_step("switching on")
        self.power_switched = True
        server.boot_once_from_cd()
        accepted = self._wait_until(server.switch_on, BMC_TIMEOUT_S)
        if not accepted or not self._wait_until(lambda: not server.is_off(), BMC_TIMEOUT_S):
            raise B2ctError("its BMC has not switched it on")

    def _await_system(self) -> None:
        """Wait until the newly installed system accepts an SSH login."""
        self._begin_step("installing")
        if not self._wait_until(self._is_installed, self.limit_s):
            raise B2ctError(
                f"no login over ssh within {human_time(self.limit_s)} ({self._ssh_error})",
                "look at its console: the installer says there why it has stopped",
            )

    def _is_installed(self) -> bool:
        """Return whether the new system answers over SSH; raise if another system does."""
        system = systems.probe_with_any_host_key(self.target.connection)
        self._ssh_error = system.ssh_error
        if system.ssh_error:
            return False
        if (system.node, system.kickstart) != (self.target.node.name, self.iso.kickstart):
            raise B2ctError(
                "a system answers that this run has not installed",
                "the server has not started from the virtual CD, or the installer has refused:"
                " watch its console, and try again",
            )
        self.host_key = system.host_key
        return True

    def _clean_up(self) -> None:
        """Eject the ISO, cancel the CD boot and stop serving the ISO; record any errors."""
        self.step = "ejecting the ISO"
        server = self.target.server
        try:
            undo_steps = [server.eject]
            if self.power_switched:
                undo_steps.append(server.cancel_cd_boot)
            for undo in undo_steps:
                try:
                    undo()
                except B2ctError as error:
                    self.cleanup_errors.append(printable(error.message))
        finally:
            self.offer.withdraw()


def install(
    targets: Sequence[Target],
    isos: Mapping[ReleaseId, Iso],
    consents: Consents,
    *,
    port: int,
    limit_s: float,
    show: Callable[[Sequence[Installation]], None],
) -> tuple[Installation, ...]:
    """Install the nodes in parallel. After Ctrl-C, clean up the BMCs and return as well.

    :param limit_s: the timeout for inserting the ISO, and again for the installation.

    :param show: a progress callback, called several times a second.
    """
    stop = threading.Event()
    with contextlib.closing(IsoServer(port)) as server, ThreadPoolExecutor(len(targets)) as pool:
        installations = []
        for target in targets:
            iso = isos[target.node.release.id]
            offer = server.offer(iso.file, target.url)
            installations.append(Installation(target, iso, offer, consents, stop, limit_s))
        futures: list[Future[None]] = []
        try:
            with contextlib.suppress(KeyboardInterrupt):
                for installation in installations:
                    futures.append(pool.submit(installation.run))
                while wait(futures, _SHOW_EVERY_S).not_done:
                    show(installations)
        finally:
            # Neither a second Ctrl-C nor a closed terminal may abort the cleanup.
            while not (stop.is_set() and all(future.done() for future in futures)):
                with contextlib.suppress(KeyboardInterrupt, OSError):
                    stop.set()
                    server.close()  # aborts the downloads that delay the BMCs' responses
                    wait(futures, _SHOW_EVERY_S)
                    show(installations)
    for future in futures:
        future.result()
    for installation in installations:
        installation.result = installation.result or "interrupted"
    return tuple(installations)
