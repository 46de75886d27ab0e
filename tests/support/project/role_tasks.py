"""Read the tasks of roles."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[3]


def tasks_of_role(role: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield ``("file: task name", task)`` for a role's tasks and handlers, also in blocks."""

    def walk(items: list[dict[str, Any]], file_name: str) -> Iterator[tuple[str, dict[str, Any]]]:
        for task in items or ():
            yield f"{file_name}: {task.get('name', 'a task without name')}", task
            for section in ("block", "rescue", "always"):
                yield from walk(task.get(section, []), file_name)

    for folder in ("tasks", "handlers"):
        for file in sorted((ROOT / "roles" / role / folder).rglob("*.yml")):
            items = yaml.safe_load(file.read_text())
            yield from walk(items, str(file.relative_to(ROOT)))
