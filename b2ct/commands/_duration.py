"""Options that take a duration."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, Literal

import click

from b2ct.commands._options import Command

_SECONDS_PER_UNIT: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_AMOUNT_WITH_UNIT: Final = r"(\d*\.?\d+) *((?:second|sec|minute|min|hour|hr|day)s?|[smhd]) *"

DefaultUnit = Literal["seconds", "minutes"]


class Duration(click.ParamType):  # type: ignore[type-arg] # not generic in older click
    """A number of seconds, written as ``90s``, ``10m`` or ``1h30m``.

    ``bare`` is the unit of a number that has none; released commands differ in this. ``limits`` are
    the minimum and maximum in seconds. The duration must also be above 0.
    """

    name = "time"

    def __init__(self, bare: DefaultUnit, limits: tuple[int, int] | None = None) -> None:
        self.bare = bare
        self._limits_s = limits

    def convert(
        self, value: str | float, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Return the duration in seconds; fail if it is invalid or outside the limits."""
        text = str(value).strip().lower()
        try:
            seconds = float(text) * _SECONDS_PER_UNIT[self.bare[0]]
        except ValueError:
            parts = (
                re.findall(_AMOUNT_WITH_UNIT, text)
                if re.fullmatch(f"(?:{_AMOUNT_WITH_UNIT})+", text)
                else ()
            )
            seconds = sum(float(amount) * _SECONDS_PER_UNIT[unit[0]] for amount, unit in parts)
        if not seconds > 0:
            self.fail(f"{value!r} is not a time above 0; write it like 90s, 10m or 2h", param, ctx)
        if self._limits_s:
            minimum, maximum = self._limits_s
            if not minimum <= seconds <= maximum:
                self.fail(f"{value!r} is not from {minimum}s to {maximum}s", param, ctx)
        return seconds


def time_option(
    flag: str, param_name: str, default: int, help_text: str, duration_type: Duration
) -> Callable[[Command], Command]:
    """Return a duration option; the command's function gets seconds in ``param_name``."""
    help_text = f"{help_text} Such as 90s, 10m or 2h; a bare number is {duration_type.bare}."
    default_text = f"{default}{duration_type.bare[0]}"
    return click.option(
        flag,
        param_name,
        type=duration_type,
        default=default,
        help=f"{help_text}  [default: {default_text}]",
    )


def timeout_option(
    default: int,
    help_text: str,
    bare: DefaultUnit = "minutes",
    limits: tuple[int, int] | None = None,
) -> Callable[[Command], Command]:
    """Return the option --timeout; the command's function gets ``limit_s: float``."""
    return time_option("--timeout", "limit_s", default, help_text, Duration(bare, limits))
