"""Parse a preseed: its static answers, its script, and the answers that the script writes."""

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
from b2ct.render.fragments import NumberedLine, fragment_sets, kept_lines

#: The types in debconf-devel(7), plus ``seen``, which d-i's debconf-set-selections adds.
QUESTION_TYPES = frozenset(
    {"boolean", "error", "multiselect", "note", "password", "seen", "select", "string", "text"}
)
#: debconf.conf(5)
_DEBCONF_CONF = """\
Config: configdb
Templates: templatedb

Name: configdb
Driver: File
Filename: {folder}/config.dat

Name: templatedb
Driver: File
Filename: {folder}/templates.dat
"""
_ANSWER_LINE = re.compile(r"(\S+)\s+(\S+)\s+(\S+)(?:\s(.*))?")
_QUESTION_NAME = re.compile(r"[A-Za-z0-9_.+-]+(?:/[A-Za-z0-9_.+-]+)+")


@dataclass(frozen=True)
class Answer:
    """A debconf line of a preseed, with its line ``number``.

    ``guarded`` means that it is not static, but set by the preseed's script after that has checked
    the disk.
    """

    number: int
    question: str
    value: str
    guarded: bool = False


@dataclass(frozen=True)
class ParsedPreseed:
    """A parsed preseed. Each line of ``script`` keeps its line number in the preseed."""

    answers: tuple[Answer, ...]
    script: tuple[NumberedLine, ...]
    problems: tuple[Problem, ...]

    def static_answer(self, question: str) -> Answer | None:
        """Return the last answer to a question outside the script, or None if there is none."""
        answers = [
            answer for answer in self.answers if answer.question == question and not answer.guarded
        ]
        return answers[-1] if answers else None


def parse(path: str, text: str, fragment: str) -> ParsedPreseed:
    """Parse a preseed into its debconf answers, its embedded script and its syntax problems.

    The script writes files, called fragments, at install time. ``fragment`` names the one with the
    answers that apply only after the disk has been checked. These are marked ``guarded``.
    """
    lines = text.split("\n")
    script = tuple(
        NumberedLine(line_number, line.removeprefix(SCRIPT_MARK))
        for line_number, line in enumerate(lines, 1)
        if line.startswith(SCRIPT_MARK)
    )
    offset = script[0].number - 1 if script else 0
    sets = fragment_sets([line.text for line in script])
    answer_lines = [(number, line, False) for number, line in _logical_lines(lines)]
    for fragment_set in sets:
        for fragment_line in fragment_set.fragments.get(fragment, ()):
            # Lines that apply only to BIOS or only to UEFI are answers, too.
            for variant in (frozenset({"efi"}), frozenset({"bios"})):
                for kept_line in kept_lines([fragment_line], variant):
                    answer_lines.append((kept_line.number + offset, kept_line.text, True))
    problems: list[Problem] = []
    answers: list[Answer] = []
    for number, line, guarded in answer_lines:
        try:
            answers.append(_parse_answer(number, line.strip(), guarded=guarded))
        except ValueError as error:
            problems.append(Problem(path, number, str(error), "write: owner question type answer"))
    problems += _debconf_problems(path, lines)
    unique_answers = dict.fromkeys(answers)
    return ParsedPreseed(tuple(unique_answers), script, tuple(dict.fromkeys(problems)))


def _logical_lines(lines: list[str]) -> Iterator[tuple[int, str]]:
    """Yield each non-comment line with its line number, joining continuation lines."""
    first_line_number = 0
    pending_text = ""
    for line_number, line in enumerate(lines, 1):
        if not pending_text and (not line.strip() or line.startswith("#")):
            continue
        first_line_number = first_line_number or line_number
        if line.endswith("\\"):
            pending_text += line[:-1]
            continue
        yield first_line_number, pending_text + line
        first_line_number = 0
        pending_text = ""


def _parse_answer(line_number: int, line: str, *, guarded: bool) -> Answer:
    """Parse one debconf line; raise ValueError if debconf would not understand it."""
    match = _ANSWER_LINE.fullmatch(line)
    if match is None:
        raise ValueError(f"{line!r} is not a valid line for debconf")
    _, question, kind, value = match.groups(default="")
    value = value.strip()
    if not _QUESTION_NAME.fullmatch(question):
        raise ValueError(f"{question!r} is not a valid name of a question")
    if kind not in QUESTION_TYPES:
        raise ValueError(f"{kind!r} is not a type that debconf knows")
    if kind == "boolean" and value not in {"true", "false"}:
        raise ValueError(f"{question} is answered by true or false, not by {value!r}")
    return Answer(line_number, question, value, guarded)


def _debconf_problems(path: str, lines: list[str]) -> list[Problem]:
    """Return what debconf-set-selections reports, if it is installed."""
    answer_text = "\n".join(line for line in lines if not line.startswith("#"))
    messages = _run_debconf_check(answer_text + "\n")
    hint = "reported by debconf-set-selections --checkonly"
    return [Problem(path, 0, line, hint) for line in messages]


@lru_cache(maxsize=64)
def _run_debconf_check(text: str) -> tuple[str, ...]:
    """Return the messages of ``debconf-set-selections --checkonly`` for a preseed's answers."""
    # Use a private database: the workstation's may be locked, and only root can read it.
    with tempfile.TemporaryDirectory(prefix="b2ct-debconf-") as folder:
        config_file = Path(folder, "debconf.conf")
        config_file.write_text(_DEBCONF_CONF.format(folder=folder))
        try:
            result = subprocess.run(
                ["debconf-set-selections", "--checkonly"],
                input=text,
                capture_output=True,
                text=True,
                check=False,
                timeout=60,
                env={**os.environ, "DEBCONF_SYSTEMRC": str(config_file), "LC_ALL": "C.UTF-8"},
            )
        except FileNotFoundError:
            return ()  # debconf is not installed: only b2ct's own checks apply
    messages = [line for line in (result.stdout + result.stderr).splitlines() if line.strip()]
    if result.returncode != 0 and not messages:
        messages = [f"debconf-set-selections ended with status {result.returncode}"]
    return tuple(messages)
