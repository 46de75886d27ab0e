"""Stand-ins for the programs of a node, and checks of `b2ct verify` that are fed with answers."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from b2ct.remote.hosts import CommandResult
from b2ct.verify.worker import clean_assertion_message


def failures(check: Callable[..., None], promises: Iterable[str], *found: object) -> str:
    """Return all that a check finds wrong, promise by promise."""
    told = []
    for promise in promises:
        try:
            check(*found, promise)
        except AssertionError as error:
            told.append(clean_assertion_message(str(error)))
    return "\n".join(told)


def answered(question: str, folder: Path, programs: Mapping[str, str]) -> CommandResult:
    """Return what a shell answers where some programs are shell scripts of the test."""
    for name, script in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    done = subprocess.run(
        ["sh", "-c", question],
        env={"PATH": f"{folder}:{os.environ['PATH']}"},
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    return CommandResult(done.returncode, done.stdout.strip())
