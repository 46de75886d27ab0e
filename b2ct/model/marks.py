"""Marks on the types of keys, which tell the loader how their values may be typed."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class Unit:
    """The unit of a key, which may follow its value. ``words`` is a pattern of its spellings."""

    name: str
    words: str
    seconds: float | None = None

    def without(self, text: str) -> str | None:
        """Return a value without this unit; None if it does not end with it."""
        found = re.fullmatch(rf"(\d.*?) ?(?:{self.words})", text, re.IGNORECASE)
        return found[1] if found else None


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
#: Only after a capital B: Mb/s are bits.
PER_SECOND: Final = Unit("bytes a second", "(?-i:(?<=B))/s")
PER_HOUR: Final = Unit("bytes an hour", "(?-i:(?<=B))/h")
DURATIONS: Final = (MILLISECONDS, SECONDS, MINUTES, HOURS, DAYS, WEEKS)


@dataclass(frozen=True)
class Doubt:
    """A spelling that keeps its meaning, although people often mean something else by it.

    ``message`` and ``hint`` may name the groups of ``pattern``. With ``is_fault``, `b2ct check`
    refuses it.
    """

    pattern: str
    message: str
    hint: str
    is_fault: bool = False

    def about(self, text: str) -> tuple[str, str] | None:
        """Return message and hint if a value has this spelling."""
        found = re.fullmatch(self.pattern, text.strip())
        return (found.expand(self.message), found.expand(self.hint)) if found else None


BARE_LETTER: Final = Doubt(
    r"([\d.]+) *([KMGTkmgt])",
    r"\1\2 is read as \1\2iB, which is more than a drive that is sold as \1\2B has",
    r"write \1\2B, or \1\2iB if you mean that",
)
BITS: Final = Doubt(
    r"([\d.]+) *([KMGTkmgt]i?)b",
    r"\1\2b is read as bytes, not as bits",
    r"write \1\2B, or an eighth of it if you mean bits",
)
NO_PREFIX_LENGTH: Final = Doubt(
    r"([\d.]+\.0|[0-9A-Fa-f:]+::)",
    r"\1 has no prefix length, so it is read as a single address",
    "add the length of the subnet after a /",
)


@dataclass(frozen=True)
class CaseMatters:
    """In another letter case, the value would name something else."""
