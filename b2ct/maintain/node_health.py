"""Find the root causes of a node's problems: full file systems, a wrong clock, dead units."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from b2ct.model import Role, Site
from b2ct.remote.fleet import Target
from b2ct.verify import disk_usage, port_filter, running_units
from b2ct.verify.needed_units import is_needed

_DISK_SPACE_CHECK: Final = "system.test_file_systems_have_room"
_CLOCK_CHECK: Final = "system.test_clock_agrees"
_FAILED_UNITS_CHECK: Final = "system.test_no_unit_has_failed"


@dataclass(frozen=True)
class Finding:
    """A problem of a node, described by ``text``.

    ``check`` is the ID of the `b2ct verify` check that finds the same problem, so site.yml can
    accept both at once. A harmless finding is shown only as a note.
    """

    check: str
    text: str
    is_harmless: bool = False


def health_commands(site: Site, target: Target) -> dict[str, str]:
    """Return the commands whose outputs :func:`findings` reads, by section name."""
    is_hypervisor = target.name in site.with_role(Role.HYPERVISOR)
    return {
        **({"ports": port_filter.QUERY} if is_hypervisor else {}),
        "disks": disk_usage.df_command("pcent"),
        "inodes": disk_usage.df_command("ipcent"),
        "units": running_units.query_command(site, target),
        "failed": "units=$(systemctl list-units --failed --plain --no-legend 2>&1) ||"
        """ units=${units:+?}; echo "$units" | cut -d' ' -f1""",
    }


def findings(
    site: Site, target: Target, outputs: Mapping[str, str], wrong_clock: str
) -> Iterator[Finding]:
    """Yield a node's problems, causes first: a full disk or a wrong clock can stop a unit.

    ``outputs`` are the results of :func:`health_commands`, where "?" means that systemctl failed.
    ``wrong_clock`` describes the clock's error, and is empty if there is none.
    """
    limit_percent = site.monitoring.disk_percent
    for folder, used_percent in disk_usage.read_usage(outputs["disks"]).items():
        if used_percent > limit_percent:
            yield Finding(f"{_DISK_SPACE_CHECK}[space]", f"{folder} is {used_percent} % full")
    for folder, used_percent in disk_usage.read_usage(outputs["inodes"]).items():
        if used_percent > limit_percent:
            yield Finding(
                f"{_DISK_SPACE_CHECK}[inodes]", f"{folder} has used {used_percent} % of its inodes"
            )
    if wrong_clock:
        yield Finding(_CLOCK_CHECK, f"{wrong_clock}; see: chronyc tracking")
    yield from _unit_findings(site, target, outputs)
    yield from _port_findings(outputs.get("ports"))


def _unit_findings(site: Site, target: Target, outputs: Mapping[str, str]) -> Iterator[Finding]:
    """Yield the units that are stopped or have failed."""
    stopped = running_units.stopped_units(site, target, outputs["units"])
    failed = outputs["failed"].split()
    if stopped is None or "?" in failed:
        yield Finding(running_units.CHECK, "its failed units are unknown")
        return
    for unit in stopped:
        if unit.awaits_deployment:
            yield Finding(unit.check, f"{unit}; run: b2ct deploy", is_harmless=True)
        else:
            yield Finding(unit.check, f"{unit}; see: systemctl status {unit.name}")
    reported_units = {unit.name for unit in stopped}
    for name in failed:
        if not is_needed(name):
            yield Finding(
                _FAILED_UNITS_CHECK,
                f"{name} has failed, but b2ct does not need it",
                is_harmless=True,
            )
        elif name not in reported_units:
            yield Finding(_FAILED_UNITS_CHECK, f"{name} has failed")


def _port_findings(output: str | None) -> Iterator[Finding]:
    """Yield what the port filter reports; ``output`` is None if the node is not a hypervisor."""
    if output is None:
        return
    problems, notes = port_filter.read_report(output)
    for text in problems:
        yield Finding(port_filter.CHECK, text, is_harmless=text == port_filter.NOT_INSTALLED)
    for text in notes:
        yield Finding(port_filter.CHECK, text, is_harmless=True)
