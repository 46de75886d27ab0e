"""The problems of a node that cause others: full file systems, its clock, and its units."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from b2ct.model import Site
from b2ct.remote.fleet import Target
from b2ct.verify import disk_usage, running_units
from b2ct.verify.needed_units import is_needed

_ROOM: Final = "system.test_file_systems_have_room"
_CLOCK: Final = "system.test_clock_agrees"
_FAILED: Final = "system.test_no_unit_has_failed"


@dataclass(frozen=True)
class Finding:
    """A sentence about a node. ``check`` finds the same in `b2ct verify`, and can be accepted."""

    check: str
    text: str
    is_harmless: bool = False


def questions(site: Site, target: Target) -> dict[str, str]:
    """Return the commands whose answers :func:`findings` reads, by the name of their section."""
    return {
        "disks": disk_usage.question("pcent"),
        "inodes": disk_usage.question("ipcent"),
        "units": running_units.question(site, target),
        "failed": "units=$(systemctl list-units --failed --plain --no-legend 2>&1) ||"
        """ units=${units:+?}; echo "$units" | cut -d' ' -f1""",
    }


def findings(
    site: Site, target: Target, answers: Mapping[str, str], wrong_clock: str
) -> Iterator[Finding]:
    """Yield what is wrong, causes first: a full disk or a wrong clock can stop a unit."""
    limit = site.monitoring.disk_percent
    for folder, used in disk_usage.read_usage(answers["disks"]).items():
        if used > limit:
            yield Finding(f"{_ROOM}[space]", f"{folder} is {used} % full")
    for folder, used in disk_usage.read_usage(answers["inodes"]).items():
        if used > limit:
            yield Finding(f"{_ROOM}[inodes]", f"{folder} has used {used} % of its inodes")
    if wrong_clock:
        yield Finding(_CLOCK, f"{wrong_clock}; see: chronyc tracking")
    stopped = running_units.stopped_units(site, target, answers["units"])
    failed = answers["failed"].split()
    if stopped is None or "?" in failed:
        yield Finding(running_units.CHECK, "its failed units are unknown")
        return
    for unit in stopped:
        yield Finding(unit.check, f"{unit}; see: systemctl status {unit.name}")
    named = {unit.name for unit in stopped}
    for name in failed:
        if not is_needed(name):
            yield Finding(
                _FAILED, f"{name} has failed, but b2ct does not need it", is_harmless=True
            )
        elif name not in named:
            yield Finding(_FAILED, f"{name} has failed")
