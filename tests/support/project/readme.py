"""The commands that a README shows."""

from __future__ import annotations

import re

from tests.support.ansible import plain


def commands(purpose: str) -> list[str]:
    (row,) = re.findall(rf"(?m)^\| {purpose} .*", (plain.ROOT / "README.md").read_text())
    return [code for code in re.findall(r"`(.*?)`", row) if " " in code]
