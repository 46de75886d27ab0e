"""Type a command in a terminal, and answer its questions."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

import pexpect

#: A line that ends with a colon, after which the program falls silent.
_QUESTION = re.compile(r"([^\r\n]+): \Z")
_SILENCE_LIMIT_S = 3600


def type_in_terminal(
    command: str,
    answers: Mapping[str, str],
    *,
    folder: Path,
    environment: Mapping[str, str],
    log: TextIO | None = None,
) -> str:
    """Run a shell command, which must succeed, and return what the terminal has shown.

    ``answers`` are keyed by the beginning of a question, and each must be asked for. Enter accepts
    the suggestion for any other question.
    """
    terminal = pexpect.spawn(
        "sh",
        ["-c", command],
        cwd=folder,
        env={**environment, "TERM": "dumb", "NO_COLOR": "1"},
        encoding="utf-8",
        timeout=_SILENCE_LIMIT_S,
        dimensions=(50, 200),
    )
    terminal.logfile_read = log
    unused = dict(answers)
    asked = set()
    output = ""
    while terminal.expect([pexpect.EOF, _QUESTION], searchwindowsize=1000):
        output += terminal.before + terminal.after
        question = terminal.match[1]
        assert question not in asked, f"the answer was refused: {output[-2000:]}"
        asked.add(question)
        beginning = next((text for text in unused if question.startswith(text)), "")
        terminal.sendline(unused.pop(beginning, ""))
    output += terminal.before
    terminal.close()
    assert terminal.exitstatus == 0, output[-6000:]
    assert not unused, "these questions were not asked"
    return output.replace("\r\n", "\n")
