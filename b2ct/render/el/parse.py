"""Parse a kickstart, and validate it with pykickstart for its release, with warnings as errors.

``%include`` lines are replaced by the fragments that %pre would write, so that pykickstart reads
the text as Anaconda will. Each problem has the line number of the original file.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Any

from pykickstart.errors import KickstartError
from pykickstart.parser import KickstartParser

from b2ct.errors import Problem
from b2ct.render.el.handlers import handler as handler_of
from b2ct.render.fragments import (
    FOLDER,
    VARIANTS,
    FragmentSet,
    NumberedLine,
    fragment_sets,
    kept_lines,
)

_ON_LINE = re.compile(r"\bon line (\d+)")
#: Each disk of a mirror needs its own BIOS boot partition; Anaconda goes on after this warning.
_BIOS_BOOT_TWICE = "mountpoint biosboot has already been defined"
_DEFINED_TWICE = re.compile(r"A network device with the name (\S+) has already been defined")
_SECTIONS = frozenset(
    {"%packages", "%pre", "%post", "%pre-install", "%onerror", "%traceback", "%addon", "%anaconda"}
)


@dataclass(frozen=True)
class Command:
    """A command line outside of sections. ``in_fragment``: %pre writes it on the machine."""

    number: int
    text: str
    in_fragment: bool

    @cached_property
    def words(self) -> tuple[str, ...]:
        """The line split at blanks. This is right for option names, but not for quoted values."""
        return tuple(self.text.split())

    @property
    def name(self) -> str:
        """The command's first word, such as ``network``."""
        return self.words[0]

    def option(self, name: str) -> str | None:
        """Return the value of ``--name=value`` or ``--name value``; None without it."""
        for index, word in enumerate(self.words):
            if word == name:
                value = self.words[index + 1] if index + 1 < len(self.words) else ""
                return value.strip("\"'")
            if word.startswith(f"{name}="):
                return word.removeprefix(f"{name}=").strip("\"'")
        return None


@dataclass(frozen=True)
class Section:
    """A section: its header line, and its body with the numbers of its lines."""

    number: int
    header: str
    body: tuple[str, ...]

    @property
    def name(self) -> str:
        """The section's name with its percent sign."""
        return self.header.split()[0]


@dataclass(frozen=True)
class ParsedKickstart:
    """A parsed kickstart, with the problems that pykickstart found."""

    path: str
    major: int
    lines: tuple[str, ...]
    commands: tuple[Command, ...]
    sections: tuple[Section, ...]
    includes: tuple[NumberedLine, ...]
    sets: tuple[FragmentSet, ...]
    problems: tuple[Problem, ...]


def parse(path: str, text: str, major: int) -> ParsedKickstart:
    """Parse ``text`` and validate it with pykickstart for Enterprise Linux ``major``."""
    lines = text.splitlines()
    sets = fragment_sets(lines)
    numbered, includes, in_fragment = _combine(lines, sets)
    found = _validate(f"RHEL{major}", [line.text for line in numbered])
    problems = [Problem(path, _original(numbered, number), message) for number, message in found]
    for index, fragments in enumerate(sets):
        problems += _validate_set(path, major, fragments, combined=index == 0)
    commands, sections = _sections(numbered, in_fragment)
    return ParsedKickstart(
        path=path,
        major=major,
        lines=tuple(lines),
        commands=commands,
        sections=sections,
        includes=includes,
        sets=sets,
        problems=tuple(dict.fromkeys(problems)),
    )


def _original(numbered: Sequence[NumberedLine], number: int) -> int:
    return numbered[number - 1].number if 0 < number <= len(numbered) else 0


def _combine(
    lines: Sequence[str], sets: Sequence[FragmentSet]
) -> tuple[list[NumberedLine], tuple[NumberedLine, ...], frozenset[int]]:
    """Replace the ``%include`` lines by the first node's fragments.

    Return all lines, the ``%include`` lines, and the indices of lines from fragments.
    """
    first = sets[0].fragments if sets else {}
    combined: list[NumberedLine] = []
    includes: list[NumberedLine] = []
    inside: list[int] = []
    for number, line in enumerate(lines, 1):
        if not line.startswith("%include"):
            combined.append(NumberedLine(number, line))
            continue
        path = line.split()[1] if len(line.split()) > 1 else ""
        includes.append(NumberedLine(number, path))
        fragment = first.get(path.removeprefix(FOLDER)) if path.startswith(FOLDER) else None
        more = kept_lines(fragment, VARIANTS[0]) if fragment else []
        inside += range(len(combined), len(combined) + len(more))
        combined += more
    return combined, tuple(includes), frozenset(inside)


def _sections(
    numbered: Sequence[NumberedLine], in_fragment: frozenset[int]
) -> tuple[tuple[Command, ...], tuple[Section, ...]]:
    commands: list[Command] = []
    sections: list[Section] = []
    start: NumberedLine | None = None
    body: list[str] = []
    for index, line in enumerate(numbered):
        text = line.text
        if start is not None:
            if text == "%end" or text.startswith("%end "):
                sections.append(Section(start.number, start.text, tuple(body)))
                start = None
                body = []
            else:
                body.append(text)
        elif text.startswith("%") and text.split()[0] in _SECTIONS:
            start = line
        elif text and not text.isspace() and not text.lstrip().startswith("#"):
            commands.append(Command(line.number, text, index in in_fragment))
    return tuple(commands), tuple(sections)


def _validate_set(
    path: str, major: int, fragments: FragmentSet, *, combined: bool
) -> list[Problem]:
    """Return the problems of one node's fragments, for every variant that %pre may write.

    ``combined``: the first variant was already validated as a part of the whole text.
    """
    problems: list[Problem] = []
    for name, fragment in fragments.fragments.items():
        if name == "packages.ks" or not name.endswith(".ks"):
            continue
        seen = {tuple(kept_lines(fragment, VARIANTS[0]))} if combined else set()
        for variant in VARIANTS:
            lines = tuple(kept_lines(fragment, variant))
            if lines in seen:
                continue
            seen.add(lines)
            found = _validate_cached(f"RHEL{major}", tuple(line.text for line in lines))
            problems += [Problem(path, _original(lines, at), message) for at, message in found]
    return problems


_Messages = tuple[tuple[int, str], ...]


class _Parser(KickstartParser):  # type: ignore[misc]
    """A parser that collects errors instead of stopping, and the line of each warning."""

    def __init__(self, handler: Any, caught: list[warnings.WarningMessage]) -> None:  # noqa: ANN401
        super().__init__(handler)
        self.found: list[tuple[int, str]] = []
        self.caught = caught
        self.lines: dict[int, int] = {}

    def handleCommand(self, lineno: int, args: Any) -> Any:  # noqa: ANN401, N802 - its name
        before = len(self.caught)
        try:
            return super().handleCommand(lineno, args)
        finally:
            for warning_index in range(before, len(self.caught)):
                self.lines[warning_index] = lineno

    def _tryFunc(self, fn: Callable[[], Any]) -> None:  # noqa: N802 - pykickstart's name
        try:
            fn()
        except KickstartError as error:
            self.found.append((error.lineno or 0, _one_line(error.message)))


def _one_line(message: object) -> str:
    return " ".join(str(message).split())


def _validate(handler: str, lines: Sequence[str]) -> _Messages:
    """Return (line, message) of every error and warning of pykickstart."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        warnings.simplefilter("ignore", ResourceWarning)  # of any garbage that is collected now
        parser = _Parser(handler_of(handler), caught)
        try:
            parser.readKickstartFromString("\n".join(lines) + "\n")
        except KickstartError as error:
            parser.found.append((error.lineno or 0, _one_line(error)))
        except Exception as error:  # pykickstart fails with any exception on some wrong texts
            parser.found.append((0, f"pykickstart cannot read this: {_one_line(error)}"))
    found = list(parser.found)
    for index, warning in enumerate(caught):
        message = _one_line(warning.message)
        if _BIOS_BOOT_TWICE in message or _is_vlan_of_same_device(parser.handler, message):
            continue
        match = _ON_LINE.search(message)
        line_number = int(match[1]) if match else parser.lines.get(index, 0)
        found.append((line_number, message))
    return tuple(found)


def _is_vlan_of_same_device(handler: Any, message: str) -> bool:  # noqa: ANN401
    """Return whether a warning is wrong because pykickstart compares only ``--device``.

    On EL 7 and 8, a bond and a VLAN on it are two lines, both with ``--device=bond0``.
    """
    match = _DEFINED_TWICE.search(message)
    if match is None:
        return False
    vlans = [item.vlanid for item in handler.network.network if item.device == match[1]]
    return len(vlans) == len(set(vlans))


#: Many machines have the same fragments, so their results are cached.
_validate_cached = lru_cache(maxsize=4096)(_validate)
