"""Parse a preseed: its own answers, its script, and the answers that the script writes."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from b2ct.errors import Problem
from b2ct.render.environment import SCRIPT_MARK
from b2ct.render.fragments import FragmentSet, NumberedLine, fragment_sets, kept_lines

#: debconf-devel(7), "type"; and ``seen``, an addition of d-i's debconf-set-selections.
TYPES = frozenset(
    {"boolean", "error", "multiselect", "note", "password", "seen", "select", "string", "text"}
)
#: debconf.conf(5)
_DATABASES = """\
Config: configdb
Templates: templatedb

Name: configdb
Driver: File
Filename: {folder}/config.dat

Name: templatedb
Driver: File
Filename: {folder}/templates.dat
"""
_ANSWER = re.compile(r"(\S+)\s+(\S+)\s+(\S+)(?:\s(.*))?")
_QUESTION = re.compile(r"[A-Za-z0-9_.+-]+(?:/[A-Za-z0-9_.+-]+)+")


@dataclass(frozen=True)
class Answer:
    """One line for debconf. ``guarded``: the script sets it after it has checked the disk."""

    number: int
    owner: str
    question: str
    kind: str
    value: str
    guarded: bool = False


@dataclass(frozen=True)
class ParsedPreseed:
    """A parsed preseed. The lines of ``script`` have their numbers in the preseed."""

    path: str
    answers: tuple[Answer, ...]
    script: tuple[NumberedLine, ...]
    sets: tuple[FragmentSet, ...]
    problems: tuple[Problem, ...]

    def own_answer(self, question: str) -> Answer | None:
        """Return the last answer to a question outside of the script."""
        answers = [a for a in self.answers if a.question == question and not a.guarded]
        return answers[-1] if answers else None


def parse(path: str, text: str, fragment: str) -> ParsedPreseed:
    """Parse a preseed; ``fragment`` is the name of the one with the guarded answers."""
    lines = text.split("\n")
    script = tuple(
        NumberedLine(number, line.removeprefix(SCRIPT_MARK))
        for number, line in enumerate(lines, 1)
        if line.startswith(SCRIPT_MARK)
    )
    offset = script[0].number - 1 if script else 0
    sets = fragment_sets([line.text for line in script])
    problems: list[Problem] = []
    answers: list[Answer] = []
    for number, line in _joined(lines):
        _read(path, number, line, answers, problems, guarded=False)
    for found in sets:
        for numbered in found.fragments.get(fragment, ()):
            # Lines for BIOS or UEFI only are answers, too.
            for variant in (frozenset({"efi"}), frozenset({"bios"})):
                for one in kept_lines([numbered], variant):
                    _read(path, one.number + offset, one.text, answers, problems, guarded=True)
    problems += _debconf(path, lines)
    unique = dict.fromkeys(answers)
    return ParsedPreseed(path, tuple(unique), script, sets, tuple(dict.fromkeys(problems)))


def _joined(lines: list[str]) -> Iterator[tuple[int, str]]:
    """Yield the lines without comments, with their numbers; continued lines are joined."""
    start = 0
    collected = ""
    for number, line in enumerate(lines, 1):
        if not collected and (not line.strip() or line.startswith("#")):
            continue
        start = start or number
        if line.endswith("\\"):
            collected += line[:-1]
            continue
        yield start, collected + line
        start = 0
        collected = ""


def _read(
    path: str,
    number: int,
    line: str,
    answers: list[Answer],
    problems: list[Problem],
    *,
    guarded: bool,
) -> None:
    match = _ANSWER.fullmatch(line.strip())
    if match is None:
        hint = "write: owner question type answer"
        problems.append(
            Problem(path, number, f"{line.strip()!r} is not a valid line for debconf", hint)
        )
        return
    owner = match[1]
    question = match[2]
    kind = match[3]
    value = (match[4] or "").strip()
    message = None
    if not _QUESTION.fullmatch(question):
        message = f"{question!r} is not a valid name of a question"
    elif kind not in TYPES:
        message = f"{kind!r} is not a type that debconf knows"
    elif kind == "boolean" and value not in {"true", "false"}:
        message = f"{question} is answered by true or false, not by {value!r}"
    if message:
        hint = "write: owner question type answer"
        problems.append(Problem(path, number, message, hint))
        return
    answers.append(Answer(number, owner, question, kind, value, guarded))


def _debconf(path: str, lines: list[str]) -> list[Problem]:
    """Return what debconf-set-selections reports, if it is installed."""
    own = "\n".join(line for line in lines if not line.startswith("#"))
    messages = _checked(own + "\n")
    hint = "reported by debconf-set-selections --checkonly"
    return [Problem(path, 0, line, hint) for line in messages]


@lru_cache(maxsize=64)
def _checked(text: str) -> tuple[str, ...]:
    # A database of its own: the machine's may be locked, and only root can read it.
    with tempfile.TemporaryDirectory(prefix="b2ct-debconf-") as folder:
        system = Path(folder, "debconf.conf")
        system.write_text(_DATABASES.format(folder=folder))
        try:
            done = subprocess.run(
                ["debconf-set-selections", "--checkonly"],
                input=text,
                capture_output=True,
                text=True,
                check=False,
                timeout=60,
                env={**os.environ, "DEBCONF_SYSTEMRC": str(system), "LC_ALL": "C.UTF-8"},
            )
        except FileNotFoundError:
            return ()  # not a Debian machine: only the checks above are done
    messages = [line for line in (done.stdout + done.stderr).splitlines() if line.strip()]
    if done.returncode != 0 and not messages:
        messages = [f"debconf-set-selections ended with status {done.returncode}"]
    return tuple(messages)
