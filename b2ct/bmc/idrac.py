"""Detect Dell iDRACs that need an OEM call to set the next boot device, and make that call.

The facts come from Ironic's ``drivers/modules/drac/boot.py``, sushy's ``oem/dell``, and Dell's
``SetNextOneTimeBootVirtualMediaDeviceOemREDFISH.py``. sushy's own function for the call is not
used: it may boot the old system, waits without a timeout, and ignores the job's result.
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

#: The only virtual drive that an iDRAC 10 boots from; it may list another drive first.
BOOT_DRIVE_ID: Final = "1"
JOB_TIMEOUT_S: Final = 300.0
POLL_INTERVAL_S: Final = 2.0
#: The server generations with an iDRAC 9. The manager's model looks like "16G Monolithic".
_IDRAC_9_GENERATIONS: Final = range(14, 17)
_UNFINISHED_STATES: Final = ("New", "Pending", "Starting", "Running")
_MANUAL_HINT: Final = "insert the ISO of b2ct iso build yourself"


@dataclass(frozen=True)
class Idrac10:
    """An iDRAC 10: its manager ID (``identity``) and configuration import URL (``action``)."""

    connector: Connector
    identity: str
    action: str

    def boot_once_from_cd(self) -> None:
        """Select the virtual CD for the next boot. The BMC may power the server on."""
        self._set_first_boot_device("VCD-DVD")

    def cancel_cd_boot(self) -> None:
        """Undo :meth:`boot_once_from_cd` on a server that is off, and leave it off."""
        self._set_first_boot_device("Normal", HostPowerState="Off")

    def _set_first_boot_device(self, device: str, **options: str) -> None:
        """Set the one-time boot device by importing a configuration profile.

        Retry while the iDRAC is busy with another job, then wait for the import job to end.
        """
        # The job fails if there is whitespace between the XML elements.
        profile = (
            f'<SystemConfiguration><Component FQDD="{self.identity}">'
            '<Attribute Name="ServerBoot.1#BootOnce">Enabled</Attribute>'
            f'<Attribute Name="ServerBoot.1#FirstBootDevice">{device}</Attribute>'
            "</Component></SystemConfiguration>"
        )
        data = {"ShareParameters": {"Target": ["ALL"]}, "ImportBuffer": profile, **options}
        deadline = time.monotonic() + JOB_TIMEOUT_S
        while True:
            try:
                response = self.connector.post(self.action, data=data)
                break
            except exceptions.HTTPError as error:
                if IDRAC_JOB_RUNNING not in str(error) or time.monotonic() > deadline:
                    raise
                time.sleep(POLL_INTERVAL_S)
        if response.status_code == HTTPStatus.ACCEPTED:
            self._await_job(response.headers["Location"], device, deadline)

    def _await_job(self, job_url: str, device: str, deadline: float) -> None:
        """Poll the import job until it succeeds; raise if it fails or the deadline passes."""
        reason = "it has not ended"
        while time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL_S)
            response = self.connector.get(job_url)
            task = response.json() if response.content else {}
            state = task.get("TaskState", "Completed")
            if response.status_code == HTTPStatus.ACCEPTED or state in _UNFINISHED_STATES:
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


def detect_idrac_10(system: Any, connector: Connector) -> Idrac10 | None:  # noqa: ANN401 - of sushy
    """Return the BMC if it is an iDRAC 10, or None if standard Redfish can boot the CD.

    Standard Redfish works on other vendors' BMCs, and on an iDRAC 9 with firmware 6 or 7.

    :raises B2ctError: the BMC is an iDRAC that maps Redfish's CD to the physical drive.
    """
    if "Dell" not in (system.manufacturer or "").split():
        return None
    for manager in system.managers:
        if manager.manager_type is not sushy.ManagerType.BMC:
            continue
        version = manager.firmware_version or ""
        model_match = re.match(r"\d\d", manager.model or "")
        generation = int(model_match[0]) if model_match else None
        # With the iDRAC 10, firmware versions start from 1 again.
        if version[:2] in ("6.", "7.") and (
            generation is None or generation in _IDRAC_9_GENERATIONS
        ):
            return None
        if generation is None or generation >= _IDRAC_9_GENERATIONS.stop:
            for name, action in manager.json.get("Actions", {}).get("Oem", {}).items():
                if name.endswith("#OemManager.ImportSystemConfiguration"):
                    return Idrac10(connector, manager.identity, action["target"])
            hint = (
                f"it does not offer ImportSystemConfiguration, as an iDRAC 10 does: {_MANUAL_HINT}"
            )
        elif generation in _IDRAC_9_GENERATIONS:
            hint = f"update this iDRAC 9 to version 6 or 7, or {_MANUAL_HINT}"
        else:
            hint = f"BMCs before iDRAC 9 are not supported: {_MANUAL_HINT}"
        raise B2ctError(
            f"an iDRAC with firmware {version} cannot be told to start from its virtual CD", hint
        )
    return None
