"""The names of time zones, from the package tzdata: no verdict depends on the workstation."""

from __future__ import annotations

import functools
import re
from importlib import resources
from typing import Final

from b2ct.model import Family, Release
from b2ct.shared.suggest import nearest

#: Old names that tzdata.zi links to another country's zone with the same clock, or to none.
_SUCCESSORS: Final = {
    "Africa/Asmera": "Africa/Asmara",
    "Africa/Timbuktu": "Africa/Bamako",
    "Iceland": "Atlantic/Reykjavik",
    "Pacific/Ponape": "Pacific/Pohnpei",
    "Pacific/Truk": "Pacific/Chuuk",
    "EST5EDT": "America/New_York",
    "CST6CDT": "America/Chicago",
    "MST7MDT": "America/Denver",
    "PST8PDT": "America/Los_Angeles",
}
#: Names that are younger than the installers of CentOS 6 and 7, and what those have instead.
_PREDECESSORS: Final = {
    "America/Ciudad_Juarez": "America/Denver",
    "America/Coyhaique": "America/Punta_Arenas",
    "America/Nuuk": "America/Godthab",
    "Europe/Kyiv": "Europe/Kiev",
    "Pacific/Kanton": "Pacific/Enderbury",
}
_FIXED_OFFSET: Final = re.compile(r"(Etc/)?(UTC|GMT)|Etc/GMT[+-][1-9]\d?")
#: The old names that Anaconda takes, through pytz.common_timezones.
_COMMON_OLD_NAME: Final = re.compile(
    r"US/(Alaska|Arizona|Central|Eastern|Hawaii|Mountain|Pacific)"
    r"|Canada/(Atlantic|Central|Eastern|Mountain|Newfoundland|Pacific)"
)


def _rows(file: str) -> list[list[str]]:
    """Return the words of each line of one of tzdata's tables, without the comments."""
    text = resources.files("tzdata").joinpath("zoneinfo", file).read_text("utf-8")
    return [line.split() for line in text.splitlines() if line and not line.startswith("#")]


@functools.cache
def _current_names() -> dict[str, str]:
    """Map each name of a time zone, old or current, to the current one."""
    definitions = _rows("tzdata.zi")
    links = {row[2]: row[1] for row in definitions if row[0] == "L"}
    names = [*links, *(row[1] for row in definitions if row[0] == "Z")]
    current = [row[2] for row in _rows("zone.tab")]
    current += filter(_FIXED_OFFSET.fullmatch, names)
    return links | _SUCCESSORS | {name: name for name in current}


def current_time_zone(name: str) -> str | None:
    """Return the current name of a zone, such as Asia/Kolkata for Asia/Calcutta; else None."""
    return _current_names().get(name)


def time_zone_for(name: str, release: Release) -> str:
    """Return a name of a known zone that a release is sure to have: ``name`` itself if possible.

    Debian 13 has moved the old names to the package tzdata-legacy.
    """
    current = _current_names()[name]
    if release.legacy and current in _PREDECESSORS:
        return _PREDECESSORS[current]
    if release.family is Family.EL:
        return name if _COMMON_OLD_NAME.fullmatch(name) else current
    return name if release.major < 13 else current


def nearest_time_zone(text: str) -> str | None:
    """Return the current name of the zone, or of the city's zone, that resembles a text."""
    zones = _current_names()
    zone_by_city = {name.rpartition("/")[2]: zones[name] for name in sorted(zones)}
    for candidates in (zones, zone_by_city):
        if match := nearest(text, candidates, likeness=0.75):
            return candidates[match]
    return None
