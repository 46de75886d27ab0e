"""Annotations on the types of settings, which tell the loader how values may be written."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from b2ct.errors import InstallFault, Note


@dataclass(frozen=True)
class Unit:
    """A setting's unit, which may follow its value. ``pattern`` matches its spellings.

    ``seconds`` is the length of a unit of time, and None for other units and for months.
    """

    name: str
    pattern: str
    seconds: float | None = None

    def without(self, text: str) -> str | None:
        """Return a value with this unit stripped off; None if it does not end with the unit."""
        match = re.fullmatch(rf"(\d.*?) ?(?:{self.pattern})", text, re.IGNORECASE)
        return match[1] if match else None


MILLISECONDS: Final = Unit("milliseconds", "ms|msec|milliseconds?", 0.001)
SECONDS: Final = Unit("seconds", "s|secs?|seconds?", 1)
MINUTES: Final = Unit("minutes", "m|mins?|minutes?", 60)
HOURS: Final = Unit("hours", "h|hrs?|hours?", 3600)
DAYS: Final = Unit("days", "d|days?", 86400)
WEEKS: Final = Unit("weeks", "w|weeks?", 7 * 86400)
MONTHS: Final = Unit("months", "m|mo|months?")
PERCENT: Final = Unit("percent", "%|percent")
BYTES: Final = Unit("bytes", "bytes")
MEBIBYTES: Final = Unit("MiB", "M|MiB")
#: Matches only after a capital B, because Mb/s means bits.
PER_SECOND: Final = Unit("bytes a second", "(?-i:(?<=B))/s")
PER_HOUR: Final = Unit("bytes an hour", "(?-i:(?<=B))/h")
DURATIONS: Final = (MILLISECONDS, SECONDS, MINUTES, HOURS, DAYS, WEEKS)


@dataclass(frozen=True)
class AmbiguousSpelling:
    """A valid spelling of a value, by which people often mean something else.

    ``message`` and ``hint`` may refer to the groups of ``pattern``. ``severity`` is the kind of
    finding.
    """

    pattern: str
    message: str
    hint: str
    severity: type[Note] = Note

    def about(self, text: str) -> tuple[str, str] | None:
        """Return the message and the hint if a value has this spelling, or else None."""
        match = re.fullmatch(self.pattern, text.strip())
        return (match.expand(self.message), match.expand(self.hint)) if match else None


BARE_LETTER: Final = AmbiguousSpelling(
    r"([\d.]+) *([KMGTkmgt])",
    r"\1\2 is read as \1\2iB, which is more than a drive that is sold as \1\2B has",
    r"write \1\2B, or \1\2iB if you mean that",
)
BARE_NUMBER: Final = AmbiguousSpelling(
    r"(\d+)", r"\1 has no unit, so it is read as bytes", "write the size with its unit"
)
#: As bytes, this would be less than 100 MB: too little for a disk or a volume.
SMALL_BARE_NUMBER: Final = AmbiguousSpelling(
    r"(\d{1,8}(\.\d*)?)",
    r"\1 has no unit, so it would be read as bytes",
    r"write \1MiB if it is from a kickstart, or else the size with its unit",
    InstallFault,
)
BITS: Final = AmbiguousSpelling(
    r"([\d.]+) *([KMGTkmgt]i?)b",
    r"\1\2b is read as bytes, not as bits",
    r"write \1\2B, or an eighth of it if you mean bits",
)
NO_PREFIX_LENGTH: Final = AmbiguousSpelling(
    r"([\d.]+\.0|[0-9A-Fa-f:]+::)",
    r"\1 has no prefix length, so it is read as a single address",
    "add the length of the subnet after a /",
)


@dataclass(frozen=True)
class CaseMatters:
    """Marks a type whose values would name something else in another letter case."""
