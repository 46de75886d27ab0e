"""The report to which the rules add problems and notes."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Fault, Note, Problem
from b2ct.model import Site
from b2ct.node.lists import short_list as short_list  # noqa: PLC0414 - exported to the rules

#: The keys that choose the nodes' releases, for ``depends_on``.
RELEASE_PATHS: Final[tuple[YamlPath, ...]] = (("nodes",), ("install", "release"))


def each_once(notes: Iterable[Note], nodes: Collection[str]) -> tuple[Note, ...]:
    """Drop repeated notes, and join those that differ only in the name of a node.

    Faults are not joined: like problems, each is reported at its line.
    """
    alike: dict[object, dict[str, Note]] = {}
    for note in notes:
        words = re.split(r"([\w-]+)", f"{note.message}; {note.hint}")
        node = next((word for word in words if word in nodes), "")
        pattern = tuple(None if node and word == node else word for word in words)
        key = note if isinstance(note, Fault) or not node else pattern
        alike.setdefault(key, {}).setdefault(node, note)
    joined = []
    for by_node in alike.values():
        first, *others = by_node
        also = f" (the same for {short_list(others)})" if others else ""
        joined.append(replace(by_node[first], message=by_node[first].message + also))
    return tuple(joined)


class Lines(Protocol):
    """Finds the line of a path in the file."""

    def line(self, path: YamlPath) -> int:
        """Return the line of a path, or of its nearest parent."""


class Report:
    """The site that is checked, with the problems and notes found so far.

    ``broken`` are the paths of values that the model refused. They are missing in ``site``, so
    a problem that depends on one of them would mislead: it is dropped.
    """

    def __init__(
        self, site: Site, file: str, lines: Lines, broken: frozenset[YamlPath] = frozenset()
    ) -> None:
        self.site = site
        self._file = file
        self._lines = lines
        self._broken = broken
        self._above_broken = {path[:end] for path in broken for end in range(len(path) + 1)}
        self._problems: list[Problem] = []
        self._notes: list[Note] = []

    @property
    def folder(self) -> Path:
        """The site's folder."""
        return Path(self._file).parent

    @property
    def problems(self) -> tuple[Problem, ...]:
        """What must be corrected."""
        return tuple(self._problems)

    @property
    def notes(self) -> tuple[Note, ...]:
        """Advice about a file that is accepted."""
        return tuple(self._notes)

    def problem(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Report what is wrong at ``path`` and what to do.

        ``depends_on`` are other paths that the problem depends on.
        """
        if not self._is_moot(path, depends_on):
            text = f"{dotted(path)}: {message}"
            self._problems.append(Problem(self._file, self.line(path), text, hint))

    def note(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Give advice about ``path``."""
        if not self._is_moot(path, depends_on):
            text = f"{dotted(path)}: {message}"
            self._notes.append(Note(self._file, self.line(path), text, hint))

    def fault(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Report a problem for which only `b2ct check` refuses the site."""
        if not self._is_moot(path, depends_on):
            text = f"{dotted(path)}: {message}"
            self._notes.append(Fault(self._file, self.line(path), text, hint))

    def line(self, path: YamlPath) -> int:
        """Return the line of a path, for messages about another path."""
        return self._lines.line(path)

    def _is_moot(self, path: YamlPath, depends_on: Iterable[YamlPath]) -> bool:
        if not self._broken:
            return False
        for dependency in (path, *depends_on):
            if dependency in self._above_broken:
                return True
            if any(dependency[:length] in self._broken for length in range(1, len(dependency))):
                return True
        return False
