"""Paths into a site file: the keys and list indexes from the root to a value."""

from __future__ import annotations

YamlPath = tuple[str | int, ...]


def dotted(path: YamlPath) -> str:
    """Format a path like ``nodes.node1.roles[0]``."""
    text = ""
    for step in path:
        if isinstance(step, int):
            text += f"[{step}]"
        else:
            text += f".{step}" if text else step
    return text
