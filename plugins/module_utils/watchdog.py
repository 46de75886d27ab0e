"""Read a node's watchdog devices from sysfs."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

SYSFS_WATCHDOGS = Path("/sys/class/watchdog")
#: Identity of softdog, a timer that hangs together with the kernel.
SOFTDOG_IDENTITY = "Software Watchdog"
SOFTDOG_MODULE = "softdog"


@dataclass(frozen=True)
class Watchdog:
    """A watchdog. ``timeout`` is in seconds."""

    name: str
    identity: str
    timeout: int

    @property
    def is_software(self) -> bool:
        """Whether it is a software watchdog."""
        return self.identity == SOFTDOG_IDENTITY


def watchdogs(folder: Path = SYSFS_WATCHDOGS) -> dict[str, Watchdog]:
    """Return the node's watchdogs by name (``watchdog0``)."""
    devices = {}
    for device_dir in sorted(folder.iterdir()) if folder.is_dir() else ():
        timeout = _read_attribute(device_dir / "timeout")
        devices[device_dir.name] = Watchdog(
            device_dir.name,
            _read_attribute(device_dir / "identity") or "a watchdog without a name",
            int(timeout) if timeout.isdigit() else 0,
        )
    return devices


def _read_attribute(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""


def kernel_name(device: str) -> str:
    """Return the kernel's name of a watchdog's device; ``/dev/watchdog`` is the first one."""
    name = device.rpartition("/")[2]
    return "watchdog0" if name == "watchdog" else name


def watchdog_for_device(device: str, devices: dict[str, Watchdog]) -> Watchdog | None:
    """Return the watchdog that a device path such as ``/dev/watchdog`` refers to, or None."""
    return devices.get(kernel_name(os.path.realpath(device)))


def module_for(configured: str, devices: dict[str, Watchdog]) -> str:
    """Return the kernel module to load at boot; empty for none.

    Without a configured module, that is softdog, unless the node has a hardware watchdog.
    """
    if configured:
        return configured
    return "" if any(not watchdog.is_software for watchdog in devices.values()) else SOFTDOG_MODULE


def is_module_loaded(module: str, folder: Path = Path("/sys/module")) -> bool:
    """Return whether a kernel module is loaded, or built into the kernel."""
    return (folder / module.replace("-", "_")).is_dir()
