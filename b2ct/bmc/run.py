"""Install nodes from ISOs through their boards, all at the same time, and clean up afterwards."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from typing import Final

from b2ct.bmc import systems
from b2ct.bmc.admit import Consents, Target, judge
from b2ct.bmc.isos import Iso
from b2ct.bmc.serve import IsoServer, Offer
from b2ct.errors import B2ctError
from b2ct.model import ReleaseId
from b2ct.node.user_text import printable
from b2ct.text.console import human_time

#: The pause between two questions to a board or a node.
PAUSE_S: Final = 5.0
#: How long a system may take to shut down, and a board to switch or to eject.
SHUTDOWN_S: Final = 300.0
BOARD_S: Final = 120.0
_SHOW_EVERY_S: Final = 0.25


class _StoppedError(Exception):
    """The run was interrupted."""


@dataclass
class Installation:
    """The installation of one node.

    ``result`` is ``installed``, ``failed`` or ``interrupted`` when it has ended. ``touched``: its
    power was switched. ``left`` is what could not be undone on its board.
    """

    target: Target
    iso: Iso
    offer: Offer
    consents: Consents
    stop: threading.Event
    limit_s: float
    step: str = "waiting"
    result: str = ""
    reason: str = ""
    host_key: str = ""
    touched: bool = False
    left: list[str] = field(default_factory=list)
    seconds: float = 0.0
    _begun: float = field(default_factory=time.monotonic)
    _silence: str = ""

    def run(self) -> None:
        """Install the node; whatever happens, leave its board as it was."""
        try:
            self._insert()
            self._start()
            self._await_system()
            self.result = "installed"
        except (B2ctError, _StoppedError) as error:
            self.result = "interrupted" if self.stop.is_set() else "failed"
            if isinstance(error, B2ctError) and not self.stop.is_set():
                texts = [text for text in (error.message, error.hint) if text]
                self.reason = "; ".join(map(printable, texts))
        finally:
            self._clean_up()
            self.seconds = time.monotonic() - self._begun
            self.step = self.result or "failed"

    def _begin(self, step: str) -> None:
        if self.stop.is_set():
            raise _StoppedError
        self.step = step

    def _until(self, met: Callable[[], bool], limit_s: float) -> bool:
        """Wait for a condition; return False if the time is over first."""
        end = time.monotonic() + limit_s
        while not met():
            if self.stop.wait(PAUSE_S):
                raise _StoppedError
            if time.monotonic() > end:
                return False
        return True

    def _insert(self) -> None:
        """This comes first: if the board cannot load the ISO, the node just keeps running."""
        self._begin("inserting the ISO")
        server = self.target.server
        server.demand_virtual_cd()
        try:
            server.insert(self.offer.address)
            if not self._until(server.has_iso, self.limit_s):
                raise B2ctError("its BMC has not inserted the ISO")
        except B2ctError as error:
            if self.offer.sent or error.hint:
                raise
            place = self.offer.address.split("/")[2]
            hint = f"it has read nothing: let it reach {place} through this workstation's firewall"
            if self.offer.refused:
                hint = f"the request came from {self.offer.refused}, which is not its address"
            raise B2ctError(error.message.replace(self.offer.address, place), hint) from None

    def _start(self) -> None:
        target = self.target
        server = self.target.server
        # Minutes have passed, in which OpenNebula may have started a machine there.
        found = judge(target.node, server, target.connection, self.consents)
        if found == "idle":
            self._begin("shutting down")
            self.touched = True
            if server.shut_down():
                self._until(server.is_off, SHUTDOWN_S)
        if not server.is_off():
            self._begin("switching off")
            self.touched = True
            server.switch_off()
            if not self._until(server.is_off, BOARD_S):
                raise B2ctError("its BMC has not switched it off")
        # Only now: some boards refuse it while the firmware starts, and that start could use it up.
        self._begin("switching on")
        self.touched = True
        server.boot_once_from_cd()
        accepted = self._until(server.switch_on, BOARD_S)
        if not accepted or not self._until(lambda: not server.is_off(), BOARD_S):
            raise B2ctError("its BMC has not switched it on")

    def _await_system(self) -> None:
        self._begin("installing")
        if not self._until(self._is_installed, self.limit_s):
            raise B2ctError(
                f"no login over ssh within {human_time(self.limit_s)} ({self._silence})",
                "look at its console: the installer says there why it has stopped",
            )

    def _is_installed(self) -> bool:
        system = systems.ask_new(self.target.connection)
        self._silence = system.silence
        if system.silence:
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
        self.step = "ejecting the ISO"
        server = self.target.server
        try:
            undo_steps = [server.eject]
            if self.touched:
                undo_steps.append(server.forget_cd)
            for undo in undo_steps:
                try:
                    undo()
                except B2ctError as error:
                    self.left.append(printable(error.message))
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
    """Install the nodes. After Ctrl-C it returns, too, when their boards are cleaned up.

    :param limit_s: how long an insertion may take, and an installation.
    :param show: is called several times a second.
    """
    stop = threading.Event()
    with contextlib.closing(IsoServer(port)) as server, ThreadPoolExecutor(len(targets)) as pool:
        runs = []
        for target in targets:
            iso = isos[target.node.release.id]
            offer = server.offer(iso.file, target.url)
            runs.append(Installation(target, iso, offer, consents, stop, limit_s))
        futures: list[Future[None]] = []
        try:
            with contextlib.suppress(KeyboardInterrupt):
                for one in runs:
                    futures.append(pool.submit(one.run))
                while wait(futures, _SHOW_EVERY_S).not_done:
                    show(runs)
        finally:
            # Neither a second Ctrl-C nor a terminal that is gone may end the cleanup.
            while not (stop.is_set() and all(future.done() for future in futures)):
                with contextlib.suppress(KeyboardInterrupt, OSError):
                    stop.set()
                    server.close()  # ends the downloads for which boards keep their answers back
                    wait(futures, _SHOW_EVERY_S)
                    show(runs)
    for future in futures:
        future.result()
    for one in runs:
        one.result = one.result or "interrupted"
    return tuple(runs)
