"""Run commands against fake node programs, and run `b2ct verify` checks on canned output."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from b2ct.remote.hosts import CommandResult
from b2ct.verify.worker import clean_assertion_message


def failures(check: Callable[..., None], cases: Iterable[str], *check_args: object) -> str:
    """Call ``check(*check_args, case)`` for each case; return the failure messages as lines."""
    messages = []
    for case in cases:
        try:
            check(*check_args, case)
        except AssertionError as error:
            messages.append(clean_assertion_message(str(error)))
    return "\n".join(messages)


def run_with_fake_programs(
    command: str, folder: Path, programs: Mapping[str, str]
) -> CommandResult:
    """Run a shell command that must succeed, with fake programs first in PATH.

    ``programs`` maps each name to a shell script, which is written into ``folder``.
    """
    for name, script in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    result = subprocess.run(
        ["sh", "-c", command],
        env={"PATH": f"{folder}:{os.environ['PATH']}"},
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    return CommandResult(result.returncode, result.stdout.strip())
