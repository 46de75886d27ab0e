"""Errors for the user of b2ct: each says what is wrong, where, and what to do.

Libraries raise; only :mod:`b2ct.cli` turns an error into a message and exit code 2.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field


class B2ctError(Exception):
    """A single error. ``hint`` says what the admin can do about it."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


class Interrupted(KeyboardInterrupt):
    """Ctrl-C, re-raised after the user was told what the interruption left behind."""


def _one_line(text: str) -> str:
    """Escape line breaks and control characters, which a file's keys and values may hold."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


@dataclass(frozen=True, order=True)
class Problem:
    """One problem of an input file.

    ``line`` counts from 1; 0 means that the problem belongs to the file as a whole.
    """

    file: str
    line: int
    message: str
    hint: str = ""
    #: Whether the text quotes values of the file, which may be secrets; None if that is not known.
    quotes_values: bool | None = field(default=None, compare=False, repr=False)

    def __str__(self) -> str:
        location = f"{self.file}:{self.line}" if self.line else self.file
        return _one_line(f"{location}: {self.message}" + (f"; {self.hint}" if self.hint else ""))


@dataclass(frozen=True, order=True)
class Note(Problem):
    """Advice about an input file; it does not make the file invalid."""

    def __str__(self) -> str:
        location = f"{self.file}:{self.line}" if self.line else self.file
        text = f"{location}: note: {self.message}" + (f"; {self.hint}" if self.hint else "")
        return _one_line(text)


class Fault(Note):
    """A part of the cloud that cannot work as the site file describes it.

    `b2ct check` reports it as a problem. Other commands accept the site, because the rest of the
    cloud works, and a running one may have been corrected by hand.
    """


class InstallFault(Fault):
    """A setting with which an installer would stop, or install the wrong thing.

    `b2ct check` and the commands that make install media refuse it. A running site is not affected.
    """


class Hazard(Fault):
    """An unsafe choice that the site has not accepted in ``site.accepted_risks``.

    A retired name in a site's own playbook is one too, and cannot be accepted.
    `b2ct check`, `plan`, `deploy` and the precheck refuse it. The site still opens, so that a
    running one can be backed up and operated.
    """


class ProblemsError(B2ctError):
    """All problems of an input, found in one run, sorted by file and line.

    ``faults`` are parts of the cloud that cannot work but do not make the site invalid. They were
    found in the same run, and only `b2ct check` reports them.
    """

    def __init__(self, problems: Iterable[Problem], faults: Iterable[Fault] = ()) -> None:
        self.faults = tuple(faults)
        self.problems = tuple(sorted(set(problems)))
        count = len(self.problems)
        super().__init__(f"{count} problem{'' if count == 1 else 's'} found")


class NewerFormatError(ProblemsError):
    """A file was written for a newer b2ct, so other problems found in it may be spurious."""
