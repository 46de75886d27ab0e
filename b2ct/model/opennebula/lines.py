"""OpenNebula's release lines, from the collection's table, which also names its sources.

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
    """A service of the front-end, and where its file in /etc/one has its address.

    ``section`` is the top-level key that contains ``key``; empty if that is at the top itself.
    """

    unit: str
    file: str
    section: str
    key: str
    port: int


@dataclass(frozen=True)
class Line:
    """Facts about one release line. ``systems`` are named like ``Release.group``."""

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
        """The units of oned, the scheduler and the web services, in the order of starting."""
        return (*self.core_units, *(service.unit for service in self.services))


def _line(name: str, facts: dict[str, Any]) -> Line:
    facts = {**facts, "services": [WebService(**service) for service in facts["services"]]}
    frozen: dict[str, Any] = {k: tuple(v) if isinstance(v, list) else v for k, v in facts.items()}
    return Line(name, **frozen)


_CONTENT: Final = json.loads(TABLE.read_text(encoding="utf-8"))
#: Every line by its name, from the oldest to the newest.
LINES: Final = {name: _line(name, facts) for name, facts in _CONTENT["lines"].items()}
NEWEST: Final = list(LINES.values())[-1]
#: The releases with which a whole site has been tested.
TESTED_RELEASES: Final[tuple[str, ...]] = tuple(_CONTENT["tested"])


def numbers(version: str) -> list[int]:
    """Return the two numbers of a version that name its line."""
    return [int(number) for number in re.findall(r"\d+", version)[:2]]


def line_name(version: str) -> str:
    """Return the name of a version's line, as site.yml has it, even if b2ct does not know it."""
    return ".".join(map(str, numbers(version)))


@cache
def line_of(version: str) -> Line:
    """Return the line of a version: its own, else the next newer one, else the newest."""
    return next((LINES[name] for name in LINES if numbers(name) >= numbers(version)), NEWEST)


def is_newer_than_table(version: str) -> bool:
    """Return whether a version came after all lines that b2ct knows."""
    return numbers(version) > numbers(NEWEST.name)


def published_for(release: Release) -> tuple[str, ...]:
    """Return the lines with public packages for a release, from the oldest to the newest."""
    return tuple(name for name, line in LINES.items() if release.group in line.systems)


def repository_address(base: str, version: str, release: Release) -> str:
    """Return the address that apt or dnf needs, in a repository laid out like the vendor's."""
    folder: str = _CONTENT["folders"][release.family.value]
    return f"{base.rstrip('/')}/{version}/{folder.format(major=release.major)}"
