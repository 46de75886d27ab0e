"""Pull and plug network cables of guests, and keep them pulled when a guest is powered on again."""

from __future__ import annotations

import time
from typing import Final

from b2ct.errors import B2ctError
from b2ct.lab.monitor import qmp
from b2ct.lab.qemu import QMP
from b2ct.lab.running import RunningGuest

_MARKER_FOLDER: Final = "pulled"
#: Seconds to wait for QEMU's monitor, which answers before the firmware uses the NICs.
_MONITOR_TIMEOUT_S: Final = 10.0


def set_cable(guest: RunningGuest, nic: str, *, up: bool) -> None:
    """Pull or plug a NIC's cable, and record the state in a marker file.

    :raises B2ctError: the VM is off, or has no such NIC.
    """
    qmp(guest.sockets / QMP, "set_link", name=nic, up=up)
    marker = guest.folder / _MARKER_FOLDER / nic
    if up:
        marker.unlink(missing_ok=True)
    else:
        marker.parent.mkdir(exist_ok=True)
        marker.touch()


def restore_pulled_cables(guest: RunningGuest) -> None:
    """After a power-on, pull the cables that were pulled before it.

    :raises B2ctError: the guest's QEMU monitor does not answer.
    """
    deadline = time.monotonic() + _MONITOR_TIMEOUT_S
    for marker in sorted((guest.folder / _MARKER_FOLDER).glob("*")):
        while True:
            try:
                qmp(guest.sockets / QMP, "set_link", name=marker.name, up=False)
                break
            except B2ctError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.05)
