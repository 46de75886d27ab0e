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


def first_cloud_block(language: str) -> str:
    """Return the first code block of that language in the README's "Your first cloud"."""
    section = (plain.ROOT / "README.md").read_text().partition("\n## Your first cloud\n")[2]
    return re.findall(rf"(?s)```{language}\n(.*?)```", section)[0]


def first_cloud_commands() -> list[str]:
    """Return the commands of the README's four steps, without their comments."""
    lines = (line.partition("#")[0].strip() for line in first_cloud_block("sh").splitlines())
    return [line for line in lines if line]
