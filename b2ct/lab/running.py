"""Write and read the description of a lab in its folder, so that every command can find it."""

from __future__ import annotations

import dataclasses
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.system.process import Process
from iso_builder.atomic import write_atomically
from iso_builder.formats import refuse_newer

RUNNING_FILE: Final = "lab.json"
SUPERVISOR_FILE: Final = "keeper.json"
CONTROL_SOCKET: Final = "control"
#: The address at which guests reach the loopback of their host, by QEMU's default.
HOST: Final = "10.0.2.2"


@dataclass(frozen=True)
class RunningGuest:
    """The command line, files and ports of a guest."""

    name: str
    argv: tuple[str, ...]
    sockets: Path
    folder: Path
    ssh_port: int
    memory_mib: int
    #: The saved VM state from which the guest resumes at its first start; without one it boots.
    resume: Path | None = None
    #: Extra QEMU arguments for the first start, from the installer USB key.
    install: tuple[str, ...] = ()


@dataclass(frozen=True)
class LabDescription:
    """The description of a lab. ``token`` is the password of the power switch."""

    name: str
    site_file: Path
    user: str
    accel: str
    sockets: Path
    power_port: int
    token: str
    segments: tuple[tuple[str, ...], ...]
    guests: tuple[RunningGuest, ...]
    #: Seconds between power-on and the boot of a guest.
    self_test_s: int = 0
    #: The command line of the gateway of the service network. Only rehearsals have one.
    gateway: tuple[str, ...] = ()
    #: The address at which guests reach the power switch.
    host: str = HOST

    def guest(self, name: str) -> RunningGuest:
        """Return a guest by its name."""
        for guest in self.guests:
            if guest.name == name:
                return guest
        guest_names = ", ".join(guest.name for guest in self.guests)
        raise B2ctError(f"the lab {self.name} has no node {name!r}", f"it has {guest_names}")


def write_description(folder: Path, running: LabDescription) -> None:
    """Write the description of a lab, readable by its owner only."""
    text = json.dumps(dataclasses.asdict(running), indent=1, default=str)
    write_atomically(folder / RUNNING_FILE, text + "\n", mode=0o600)


def read_description(folder: Path) -> LabDescription | None:
    """Return the lab description in a folder; None if there is no completely created lab."""
    try:
        data = json.loads((folder / RUNNING_FILE).read_text(encoding="utf-8"))
        refuse_newer(data, folder / RUNNING_FILE, B2ctError)
        data.pop("format", None)  # optional in format 1
        guests = tuple(_guest_from_json(guest) for guest in data.pop("guests"))
        segments = tuple(tuple(names) for names in data.pop("segments"))
        gateway = tuple(data.pop("gateway", ()))
        for key in ("site_file", "sockets"):
            data[key] = Path(data[key])
        return LabDescription(guests=guests, segments=segments, gateway=gateway, **data)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise B2ctError(
            f"{folder / RUNNING_FILE} is damaged: {error}", "remove the lab: b2ct lab down"
        ) from None


def _guest_from_json(data: dict[str, Any]) -> RunningGuest:
    for key in ("sockets", "folder", "resume"):
        data[key] = Path(data[key]) if data[key] else None
    for key in ("argv", "install"):
        data[key] = tuple(data.get(key, ()))
    return RunningGuest(**data)


def write_process_file(file: Path, process: Process) -> None:
    """Record a process in a JSON file, so that later commands can find it."""
    write_atomically(file, json.dumps(dataclasses.asdict(process)) + "\n", mode=0o600)


def live_process(file: Path) -> Process | None:
    """Return the process recorded in a file, or None if there is none or it has ended."""
    try:
        process = Process(**json.loads(file.read_text(encoding="utf-8")))
    except (OSError, ValueError, TypeError):
        return None
    return process if process.alive else None
