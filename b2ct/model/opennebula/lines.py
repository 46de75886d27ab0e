"""OpenNebula's release lines, read from the collection's table, which cites its sources.

Roles read the same table with the filter ``b2ct.cloud.opennebula_line``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from b2ct.data import collection_folder
from b2ct.model.nodes.releases import Release

TABLE: Final = collection_folder("meta") / "opennebula_lines.json"


@dataclass(frozen=True)
class WebService:
    """A web service of the front-end, and where its file in /etc/one sets its address.

    ``section`` is the top-level key that contains ``key``; empty if ``key`` is at the top level.
    """

    unit: str
    file: str
    section: str
    key: str
    port: int


@dataclass(frozen=True)
class ReleaseLine:
    """The packages, services and drivers of one OpenNebula release line, such as 7.0.

    ``systems`` are the OS releases that it has public packages for, such as ``el9`` or
    ``debian12``.
    """

    name: str
    systems: tuple[str, ...]
    frontend_packages: tuple[str, ...]
    migration_packages: tuple[str, ...]
    node_packages: tuple[str, ...]
    core_units: tuple[str, ...]
    services: tuple[WebService, ...]
    listen_settings: tuple[str, ...]
    scheduler_file: str
    plans: bool
    ruby_sunstone: bool
    host_pci_filter: bool
    auth_mads: tuple[str, ...]
    ds_mads: Mapping[str, str]
    tm_mads: Mapping[str, str]
    subscription_drivers: tuple[str, ...]
    default_tm_mad: str

    @property
    def units(self) -> tuple[str, ...]:
        """The systemd units of oned, the scheduler and the web services, in start order."""
        return (*self.core_units, *(service.unit for service in self.services))


def _parse_line(name: str, facts: dict[str, Any]) -> ReleaseLine:
    """Build a release line from its entry in the JSON table, turning lists into tuples."""
    facts = {**facts, "services": [WebService(**service) for service in facts["services"]]}
    fields: dict[str, Any] = {
        key: tuple(value) if isinstance(value, list) else value for key, value in facts.items()
    }
    return ReleaseLine(name, **fields)


_TABLE_DATA: Final = json.loads(TABLE.read_text(encoding="utf-8"))
#: Every line by its name, from the oldest to the newest.
LINES: Final = {name: _parse_line(name, facts) for name, facts in _TABLE_DATA["lines"].items()}
NEWEST: Final = list(LINES.values())[-1]
#: The releases with which a whole site has been tested.
TESTED_RELEASES: Final[tuple[str, ...]] = tuple(_TABLE_DATA["tested"])


def major_minor(version: str) -> list[int]:
    """Return the major and minor number of a version, which identify its release line."""
    return [int(number) for number in re.findall(r"\d+", version)[:2]]


def line_name(version: str) -> str:
    """Return a version's release line as site.yml names it, even if b2ct does not know it."""
    return ".".join(map(str, major_minor(version)))


@cache
def line_of(version: str) -> ReleaseLine:
    """Return a version's release line; if unknown, the next newer one, or else the newest."""
    return next(
        (LINES[name] for name in LINES if major_minor(name) >= major_minor(version)), NEWEST
    )


def is_newer_than_table(version: str) -> bool:
    """Return whether a version is newer than all release lines that b2ct knows."""
    return major_minor(version) > major_minor(NEWEST.name)


def lines_published_for(release: Release) -> tuple[str, ...]:
    """Return the lines that have public packages for an OS release, oldest first."""
    return tuple(name for name, line in LINES.items() if release.group in line.systems)


def repository_address(base: str, version: str, release: Release) -> str:
    """Return the URL for apt or dnf, in a repository with OpenNebula's upstream layout."""
    folder: str = _TABLE_DATA["folders"][release.family.value]
    return f"{base.rstrip('/')}/{version}/{folder.format(major=release.major)}"
