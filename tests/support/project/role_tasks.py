"""Read the tasks of roles."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[3]


def tasks(role: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Give every task and handler of a role with its place, those in blocks too."""

    def inside(items: list[dict[str, Any]], place: str) -> Iterator[tuple[str, dict[str, Any]]]:
        for task in items or ():
            yield f"{place}: {task.get('name', 'a task without name')}", task
            for part in ("block", "rescue", "always"):
                yield from inside(task.get(part, []), place)

    for folder in ("tasks", "handlers"):
        for file in sorted((ROOT / "roles" / role / folder).rglob("*.yml")):
            items = yaml.safe_load(file.read_text())
            yield from inside(items, str(file.relative_to(ROOT)))
