"""The commands that a README shows."""

from __future__ import annotations

import re

from tests.support.ansible import plain


def readme_commands(purpose: str) -> list[str]:
    """Return the commands in the README's table row that starts with ``purpose``.

    A command is a code span that contains a space.
    """
    (row,) = re.findall(rf"(?m)^\| {purpose} .*", (plain.ROOT / "README.md").read_text())
    return [code for code in re.findall(r"`(.*?)`", row) if " " in code]
