"""Options that take a span of time."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, Literal

import click

from b2ct.commands._options import Command

_UNITS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_PART: Final = r"(\d*\.?\d+) *((?:second|sec|minute|min|hour|hr|day)s?|[smhd]) *"

Bare = Literal["seconds", "minutes"]


class Duration(click.ParamType):  # type: ignore[type-arg] # not generic in older click
    """A number of seconds, written as ``90s``, ``10m`` or ``1h30m``.

    :param bare: the unit of a number without one. Released commands differ in it.
    :param limits: in seconds; the time must also be above 0.
    """

    name = "time"

    def __init__(self, bare: Bare, limits: tuple[int, int] | None = None) -> None:
        self.bare = bare
        self._limits = limits

    def convert(
        self, value: str | float, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Return the number of seconds."""
        text = str(value).strip().lower()
        try:
            seconds = float(text) * _UNITS[self.bare[0]]
        except ValueError:
            parts = re.findall(_PART, text) if re.fullmatch(f"(?:{_PART})+", text) else ()
            seconds = sum(float(number) * _UNITS[unit[0]] for number, unit in parts)
        if not seconds > 0:
            self.fail(f"{value!r} is not a time above 0; write it like 90s, 10m or 2h", param, ctx)
        if self._limits:
            minimum, maximum = self._limits
            if not minimum <= seconds <= maximum:
                self.fail(f"{value!r} is not from {minimum}s to {maximum}s", param, ctx)
        return seconds


def time_option(
    flag: str, name: str, default: int, text: str, kind: Duration
) -> Callable[[Command], Command]:
    """Return an option whose value the command's function gets in seconds, as ``name``."""
    text = f"{text} Such as 90s, 10m or 2h; a bare number is {kind.bare}."
    shown = f"{default}{kind.bare[0]}"
    return click.option(flag, name, type=kind, default=default, help=f"{text}  [default: {shown}]")


def timeout_option(
    default: int, text: str, bare: Bare = "minutes", limits: tuple[int, int] | None = None
) -> Callable[[Command], Command]:
    """Return the option --timeout; the command's function gets ``limit_s: float``."""
    return time_option("--timeout", "limit_s", default, text, Duration(bare, limits))
