"""Dell's boards: which of them need Dell's own call for the next start, and that call.

The facts are those of Ironic's ``drivers/modules/drac/boot.py``, sushy's ``oem/dell``, and Dell's
``SetNextOneTimeBootVirtualMediaDeviceOemREDFISH.py``. sushy's own function for the call is not
used: it may start the old system, waits without a limit, and does not look at the job's result.
"""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

import sushy
from sushy import exceptions
from sushy.connector import Connector
from sushy.oem.dell.constants import IDRAC_JOB_RUNNING

from b2ct.errors import B2ctError

#: The only drive that an iDRAC 10 starts from; it may list another one first.
DRIVE: Final = "1"
JOB_S: Final = 300.0
PAUSE_S: Final = 2.0
#: The generations of servers with an iDRAC 9. Its manager's model is such as "16G Monolithic".
_IDRAC_9: Final = range(14, 17)
_UNFINISHED: Final = ("New", "Pending", "Starting", "Running")
_BY_HAND: Final = "insert the ISO of b2ct iso build yourself"


@dataclass(frozen=True)
class Idrac10:
    """The manager ``identity``, which takes settings at the address ``action``."""

    connector: Connector
    identity: str
    action: str

    def boot_once_from_cd(self) -> None:
        """Choose the virtual CD for the next start. The board may switch the server on."""
        self._import("VCD-DVD")

    def forget_cd(self) -> None:
        """Take that back, on a server that is off and stays so."""
        self._import("Normal", HostPowerState="Off")

    def _import(self, device: str, **options: str) -> None:
        # The job fails if there are blanks between the elements.
        profile = (
            f'<SystemConfiguration><Component FQDD="{self.identity}">'
            '<Attribute Name="ServerBoot.1#BootOnce">Enabled</Attribute>'
            f'<Attribute Name="ServerBoot.1#FirstBootDevice">{device}</Attribute>'
            "</Component></SystemConfiguration>"
        )
        data = {"ShareParameters": {"Target": ["ALL"]}, "ImportBuffer": profile, **options}
        end = time.monotonic() + JOB_S
        while True:
            try:
                answer = self.connector.post(self.action, data=data)
                break
            except exceptions.HTTPError as error:
                if IDRAC_JOB_RUNNING not in str(error) or time.monotonic() > end:
                    raise
                time.sleep(PAUSE_S)
        if answer.status_code == HTTPStatus.ACCEPTED:
            self._await_job(answer.headers["Location"], device, end)

    def _await_job(self, address: str, device: str, end: float) -> None:
        reason = "it has not ended"
        while time.monotonic() < end:
            time.sleep(PAUSE_S)
            answer = self.connector.get(address)
            task = answer.json() if answer.content else {}
            state = task.get("TaskState", "Completed")
            if answer.status_code == HTTPStatus.ACCEPTED or state in _UNFINISHED:
                continue
            if state == "Completed" and task.get("TaskStatus") != "Critical":
                return
            messages = (entry.get("Message", "") for entry in task.get("Messages", ()))
            reason = " ".join(messages) or state
            break
        raise B2ctError(
            f"its iDRAC's job has not set the first boot device to {device}: {reason}",
            "look at the job queue in the BMC's web interface",
        )


def idrac_10(system: Any, connector: Connector) -> Idrac10 | None:  # noqa: ANN401 - of sushy
    """Return the board if it is an iDRAC 10; None if Redfish's own call chooses the virtual CD.

    :raises B2ctError: it is an iDRAC that takes Redfish's CD for the physical drive.
    """
    if "Dell" not in (system.manufacturer or "").split():
        return None
    for manager in system.managers:
        if manager.manager_type is not sushy.ManagerType.BMC:
            continue
        version = manager.firmware_version or ""
        number = re.match(r"\d\d", manager.model or "")
        generation = int(number[0]) if number else None
        # An iDRAC 10 counts its firmware from 1 again.
        if version[:2] in ("6.", "7.") and (generation is None or generation in _IDRAC_9):
            return None
        if generation is None or generation >= _IDRAC_9.stop:
            for name, action in manager.json.get("Actions", {}).get("Oem", {}).items():
                if name.endswith("#OemManager.ImportSystemConfiguration"):
                    return Idrac10(connector, manager.identity, action["target"])
            hint = f"it does not offer ImportSystemConfiguration, as an iDRAC 10 does: {_BY_HAND}"
        elif generation in _IDRAC_9:
            hint = f"update this iDRAC 9 to version 6 or 7, or {_BY_HAND}"
        else:
            hint = f"BMCs before iDRAC 9 are not supported: {_BY_HAND}"
        raise B2ctError(
            f"an iDRAC with firmware {version} cannot be told to start from its virtual CD", hint
        )
    return None
