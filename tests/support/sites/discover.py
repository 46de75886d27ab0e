"""Run `b2ct discover`."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner, Result

from b2ct.cli import main


def discover(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, ["discover", *map(str, arguments)])
