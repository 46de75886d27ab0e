"""Options that earlier releases spelt differently."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Any

import click

from b2ct.old_names import Kind, renamed


class RenamedOption(click.Option):
    """An option of the command ``within`` that also has its old spellings, but not in the help."""

    def __init__(self, names: Sequence[str], within: str, **settings: Any) -> None:  # noqa: ANN401 - click's own
        self._old = [old for old, new in renamed(Kind.OPTION, within).items() if new in names]
        super().__init__([*names, *self._old], **settings)

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        """Return the line of the help, with today's spellings."""
        shown = copy(self)
        shown.opts = [name for name in self.opts if name not in self._old]
        return click.Option.get_help_record(shown, ctx)
