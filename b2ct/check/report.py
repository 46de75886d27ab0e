"""The report to which the rules add problems and notes."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Fault, Hazard, InstallFault, Note, Problem
from b2ct.model import Site
from b2ct.model.nodes.risks import Risk
from b2ct.shared.node.lists import short_list as short_list  # noqa: PLC0414 - exported to the rules
from b2ct.shared.rules.finding import Finding, Severity

#: The settings that select the nodes' releases, for ``depends_on``.
RELEASE_PATHS: Final[tuple[YamlPath, ...]] = (("nodes",), ("install", "release"))
_KINDS: Final = {Severity.PROBLEM: Problem, Severity.FAULT: Fault, Severity.NOTE: Note}


def merge_notes(notes: Iterable[Note], nodes: Collection[str]) -> tuple[Note, ...]:
    """Drop repeated notes, and merge those that differ only in the name of a node.

    A ``Fault`` is a note for which `b2ct check` refuses the site. Faults are not merged: like
    problems, each is reported at its own line.
    """
    notes_by_pattern: dict[object, dict[str, Note]] = {}
    for note in notes:
        tokens = re.split(r"([\w-]+)", f"{note.message}; {note.hint}")
        node = next((token for token in tokens if token in nodes), "")
        pattern = tuple(None if node and token == node else token for token in tokens)
        key = note if isinstance(note, Fault) or not node else pattern
        notes_by_pattern.setdefault(key, {}).setdefault(node, note)
    merged = []
    for by_node in notes_by_pattern.values():
        first_node, *other_nodes = by_node
        suffix = f" (the same for {short_list(other_nodes)})" if other_nodes else ""
        merged.append(replace(by_node[first_node], message=by_node[first_node].message + suffix))
    return tuple(merged)


class LineLookup(Protocol):
    """Finds the line of a path in the file."""

    def line(self, path: YamlPath) -> int:
        """Return the line of a path, or of its nearest parent."""


class Report:
    """The site that is checked, with the problems and notes found so far.

    ``broken`` holds the paths of values that the model refused. They are missing from ``site``, so
    a finding that depends on one of them would mislead, and is dropped.
    """

    def __init__(
        self, site: Site, file: str, lines: LineLookup, broken: frozenset[YamlPath] = frozenset()
    ) -> None:
        self.site = site
        self._file = file
        self._lines = lines
        self._broken = broken
        self._broken_prefixes = {path[:end] for path in broken for end in range(len(path) + 1)}
        self._problems: list[Problem] = []
        self._notes: list[Note] = []
        #: The dotted paths that have a problem or a note.
        self.reported_paths: set[str] = set()

    @property
    def folder(self) -> Path:
        """The directory of the site file."""
        return Path(self._file).parent

    @property
    def problems(self) -> tuple[Problem, ...]:
        """The problems found so far, which the admin must correct."""
        return tuple(self._problems)

    @property
    def is_valid(self) -> bool:
        """Whether no value was refused so far, so that the roles' variables can be derived."""
        return not (self._broken or self._problems)

    @property
    def notes(self) -> tuple[Note, ...]:
        """The notes and faults found so far; they do not stop the file from loading."""
        return tuple(self._notes)

    def problem(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Report an error at ``path``, with a hint on how to fix it.

        The problem is dropped if the model refused the value at ``path`` or at a ``depends_on``
        path.
        """
        self._add(Problem, path, message, hint, depends_on)

    def note(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Add advice about the setting at ``path``; the site file is still accepted."""
        self._add(Note, path, message, hint, depends_on)

    def fault(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Report a problem for which only `b2ct check` refuses the site.

        Other commands still load the site file, because a fault is stored with the notes. It is
        dropped if the model refused the value at ``path`` or at a ``depends_on`` path.
        """
        self._add(Fault, path, message, hint, depends_on)

    def install_fault(
        self, path: YamlPath, message: str, hint: str = "", *, depends_on: Iterable[YamlPath] = ()
    ) -> None:
        """Report a fault for which the commands that make install media refuse the site, too."""
        self._add(InstallFault, path, message, hint, depends_on)

    def add(
        self, path: YamlPath, findings: Iterable[Finding], *, depends_on: Collection[YamlPath] = ()
    ) -> None:
        """Report what a rule that the roles share has found in the value at ``path``."""
        for finding in findings:
            kind = _KINDS[finding.severity]
            self._add(kind, (*path, *finding.path), finding.message, finding.hint, depends_on)

    def risk(
        self,
        risk: Risk,
        path: YamlPath,
        message: str,
        hint: str,
        *,
        depends_on: Iterable[YamlPath] = (),
    ) -> None:
        """Refuse to deploy an unsafe choice, unless ``site.accepted_risks`` has its name."""
        if risk not in self.site.site.accepted_risks:
            remedy = f"{hint}; or add {risk} to site.accepted_risks"
            self._add(Hazard, path, message, remedy, (*depends_on, ("site", "accepted_risks")))

    def _add(
        self,
        kind: type[Problem],
        path: YamlPath,
        message: str,
        hint: str,
        depends_on: Iterable[YamlPath],
    ) -> None:
        if self._depends_on_broken(path, depends_on):
            return
        self.reported_paths.add(dotted(path))
        finding = kind(self._file, self.line(path), f"{dotted(path)}: {message}", hint)
        if isinstance(finding, Note):
            self._notes.append(finding)
        else:
            self._problems.append(finding)

    def line(self, path: YamlPath) -> int:
        """Return the line of a path, for messages about another path."""
        return self._lines.line(path)

    def _depends_on_broken(self, path: YamlPath, depends_on: Iterable[YamlPath]) -> bool:
        """Return whether one of the paths is at, above or below a value that the model refused."""
        if not self._broken:
            return False
        for dependency in (path, *depends_on):
            if dependency in self._broken_prefixes:
                return True
            if any(dependency[:length] in self._broken for length in range(1, len(dependency))):
                return True
        return False
