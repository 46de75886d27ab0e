"""Parse a kickstart, and validate it with pykickstart for its release, with warnings as errors.

``%include`` lines are replaced by the fragments that %pre would write, so that pykickstart sees the
same text as Anaconda. Each problem has its line number in the original file.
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

_LINE_IN_MESSAGE = re.compile(r"\bon line (\d+)")
#: Each disk of a mirror needs its own BIOS boot partition; Anaconda continues after this warning.
_BIOS_BOOT_TWICE = "mountpoint biosboot has already been defined"
_DEFINED_TWICE = re.compile(r"A network device with the name (\S+) has already been defined")
_SECTIONS = frozenset(
    {"%packages", "%pre", "%post", "%pre-install", "%onerror", "%traceback", "%addon", "%anaconda"}
)


@dataclass(frozen=True)
class Command:
    """A kickstart command outside of sections, with its line ``number``.

    ``in_fragment`` means that it is not static, but in a file that %pre writes for an %include.
    """

    number: int
    text: str
    in_fragment: bool

    @cached_property
    def tokens(self) -> tuple[str, ...]:
        """The line split at whitespace: correct for option names, but not for quoted values."""
        return tuple(self.text.split())

    @property
    def name(self) -> str:
        """The command's first word, such as ``network``."""
        return self.tokens[0]

    def option(self, name: str) -> str | None:
        """Return the value of ``--name=value`` or ``--name value``; None if it is absent."""
        for index, token in enumerate(self.tokens):
            if token == name:
                value = self.tokens[index + 1] if index + 1 < len(self.tokens) else ""
                return value.strip("\"'")
            if token.startswith(f"{name}="):
                return token.removeprefix(f"{name}=").strip("\"'")
        return None


@dataclass(frozen=True)
class Section:
    """A section such as %pre: the line number and text of its header, and its body lines."""

    number: int
    header: str
    body: tuple[str, ...]

    @property
    def name(self) -> str:
        """The section's name with its percent sign."""
        return self.header.split()[0]


@dataclass(frozen=True)
class ParsedKickstart:
    """A parsed kickstart for EL ``major``, with the problems that pykickstart found.

    ``sets`` has, for each node, the files (fragments) that %pre writes for the %include lines.
    """

    path: str
    major: int
    lines: tuple[str, ...]
    commands: tuple[Command, ...]
    sections: tuple[Section, ...]
    includes: tuple[NumberedLine, ...]
    sets: tuple[FragmentSet, ...]
    problems: tuple[Problem, ...]


def parse(path: str, text: str, major: int) -> ParsedKickstart:
    """Parse a kickstart, and validate it with pykickstart for Enterprise Linux ``major``.

    The files (fragments) that %pre writes for the %include lines are validated too: the first
    node's as part of the whole text, the others by themselves.
    """
    lines = text.splitlines()
    parsed_sets = fragment_sets(lines)
    expanded_lines, includes, fragment_indices = _expand_includes(lines, parsed_sets)
    messages = _validate(f"RHEL{major}", [line.text for line in expanded_lines])
    problems = [
        Problem(path, _original_line_number(expanded_lines, line_number), message)
        for line_number, message in messages
    ]
    for index, fragment_set in enumerate(parsed_sets):
        problems += _validate_fragment_set(path, major, fragment_set, first_is_validated=index == 0)
    commands, sections = _split_sections(expanded_lines, fragment_indices)
    return ParsedKickstart(
        path=path,
        major=major,
        lines=tuple(lines),
        commands=commands,
        sections=sections,
        includes=includes,
        sets=parsed_sets,
        problems=tuple(dict.fromkeys(problems)),
    )


def _original_line_number(expanded_lines: Sequence[NumberedLine], line_number: int) -> int:
    """Map a line number in the expanded text to that in the original file; 0 if out of range."""
    return expanded_lines[line_number - 1].number if 0 < line_number <= len(expanded_lines) else 0


def _expand_includes(
    lines: Sequence[str], sets: Sequence[FragmentSet]
) -> tuple[list[NumberedLine], tuple[NumberedLine, ...], frozenset[int]]:
    """Replace each ``%include`` line by the file that %pre would write for the first node.

    Return three things: the expanded lines, the included paths with their line numbers, and the
    indices of the expanded lines that come from included files.
    """
    first_fragments = sets[0].fragments if sets else {}
    combined: list[NumberedLine] = []
    includes: list[NumberedLine] = []
    fragment_indices: list[int] = []
    for line_number, line in enumerate(lines, 1):
        if not line.startswith("%include"):
            combined.append(NumberedLine(line_number, line))
            continue
        path = line.split()[1] if len(line.split()) > 1 else ""
        includes.append(NumberedLine(line_number, path))
        fragment = (
            first_fragments.get(path.removeprefix(FOLDER)) if path.startswith(FOLDER) else None
        )
        fragment_lines = kept_lines(fragment, VARIANTS[0]) if fragment else []
        fragment_indices += range(len(combined), len(combined) + len(fragment_lines))
        combined += fragment_lines
    return combined, tuple(includes), frozenset(fragment_indices)


def _split_sections(
    expanded_lines: Sequence[NumberedLine], fragment_indices: frozenset[int]
) -> tuple[tuple[Command, ...], tuple[Section, ...]]:
    """Split a kickstart's lines into its top-level commands and its sections."""
    commands: list[Command] = []
    sections: list[Section] = []
    header: NumberedLine | None = None
    body: list[str] = []
    for index, line in enumerate(expanded_lines):
        text = line.text
        if header is not None:
            if text == "%end" or text.startswith("%end "):
                sections.append(Section(header.number, header.text, tuple(body)))
                header = None
                body = []
            else:
                body.append(text)
        elif text.startswith("%") and text.split()[0] in _SECTIONS:
            header = line
        elif text and not text.isspace() and not text.lstrip().startswith("#"):
            commands.append(Command(line.number, text, index in fragment_indices))
    return tuple(commands), tuple(sections)


def _validate_fragment_set(
    path: str, major: int, fragment_set: FragmentSet, *, first_is_validated: bool
) -> list[Problem]:
    """Validate the kickstart files (fragments) that %pre writes for one node.

    Their conditional lines, such as those for BIOS or UEFI only, give several variants, and each
    distinct one is validated. With ``first_is_validated`` the first variant is skipped, because it
    was validated as part of the whole text.
    """
    problems: list[Problem] = []
    for name, fragment in fragment_set.fragments.items():
        if name == "packages.ks" or not name.endswith(".ks"):
            continue
        validated = {tuple(kept_lines(fragment, VARIANTS[0]))} if first_is_validated else set()
        for variant in VARIANTS:
            lines = tuple(kept_lines(fragment, variant))
            if lines in validated:
                continue
            validated.add(lines)
            messages = _validate_cached(f"RHEL{major}", tuple(line.text for line in lines))
            problems += [
                Problem(path, _original_line_number(lines, line_number), message)
                for line_number, message in messages
            ]
    return problems


_Messages = tuple[tuple[int, str], ...]


class _CollectingParser(KickstartParser):  # type: ignore[misc]
    """A parser that collects errors instead of stopping, and records each warning's line."""

    def __init__(self, handler: Any, caught_warnings: list[warnings.WarningMessage]) -> None:  # noqa: ANN401
        super().__init__(handler, followIncludes=False)
        self.error_messages: list[tuple[int, str]] = []
        self.caught_warnings = caught_warnings
        self.warning_lines: dict[int, int] = {}
        self.commands: dict[int, list[str]] = {}

    def handleCommand(self, lineno: int, args: Any) -> Any:  # noqa: ANN401, N802 - its name
        """Handle a command, and record its line number for each warning that it causes."""
        self.commands[lineno] = list(args)
        warning_count = len(self.caught_warnings)
        try:
            return super().handleCommand(lineno, args)
        finally:
            for warning_index in range(warning_count, len(self.caught_warnings)):
                self.warning_lines[warning_index] = lineno

    def _tryFunc(self, fn: Callable[[], Any]) -> None:  # noqa: N802 - pykickstart's name
        """Run a parsing step, and collect its error instead of raising it."""
        try:
            fn()
        except KickstartError as error:
            self.error_messages.append((error.lineno or 0, _one_line(error.message)))

    def current_line(self, lines: Sequence[str]) -> int:
        """Return the number of the last line that was read outside of a section; 0 if none."""
        text = self._line.removesuffix("\n")
        return lines.index(text) + 1 if text in lines else 0


def _one_line(message: object) -> str:
    return " ".join(str(message).split())


@dataclass(frozen=True)
class Reading:
    """What pykickstart made of a kickstart. Errors and warnings are (line, message).

    ``commands`` maps line numbers to words. ``handler`` is valid until the next kickstart is read.
    """

    handler: Any
    commands: dict[int, list[str]]
    errors: _Messages
    warnings: _Messages


def read_lines(version: str, lines: Sequence[str]) -> Reading:
    """Parse lines with pykickstart, without following ``%include``.

    Two harmless warnings are dropped: about several BIOS boot partitions, and about a VLAN with the
    same ``--device`` as another line.
    """
    with warnings.catch_warnings(record=True) as caught_warnings:
        warnings.simplefilter("always")
        warnings.simplefilter("ignore", ResourceWarning)  # from unrelated garbage collection
        parser = _CollectingParser(handler_of(version), caught_warnings)
        try:
            parser.readKickstartFromString("\n".join(lines) + "\n")
        except KickstartError as error:
            line_number = error.lineno or parser.current_line(lines)
            parser.error_messages.append((line_number, _one_line(error.message or error)))
        except Exception as error:  # pykickstart raises arbitrary exceptions on some bad input
            message = f"pykickstart cannot read this: {_one_line(error)}"
            parser.error_messages.append((parser.current_line(lines), message))
    messages = []
    for index, warning in enumerate(caught_warnings):
        message = _one_line(warning.message)
        if _BIOS_BOOT_TWICE in message or _is_vlan_of_same_device(parser.handler, message):
            continue
        match = _LINE_IN_MESSAGE.search(message)
        line_number = int(match[1]) if match else parser.warning_lines.get(index, 0)
        messages.append((line_number, message))
    return Reading(parser.handler, parser.commands, tuple(parser.error_messages), tuple(messages))


def _validate(version: str, lines: Sequence[str]) -> _Messages:
    """Return (line, message) of every error and warning of pykickstart."""
    reading = read_lines(version, lines)
    return reading.errors + reading.warnings


def _is_vlan_of_same_device(handler: Any, message: str) -> bool:  # noqa: ANN401
    """Return whether a pykickstart warning "device already defined" is a false alarm.

    It is if the lines' VLAN IDs differ, because pykickstart compares only ``--device``. On EL 7 and
    8, a bond and a VLAN on it are two lines, both with ``--device=bond0``.
    """
    match = _DEFINED_TWICE.search(message)
    if match is None:
        return False
    vlans = [item.vlanid for item in handler.network.network if item.device == match[1]]
    return len(vlans) == len(set(vlans))


#: Many nodes have the same fragments, so their results are cached.
_validate_cached = lru_cache(maxsize=4096)(_validate)
