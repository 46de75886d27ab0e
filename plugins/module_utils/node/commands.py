"""Runs a program and captures its output as text, which takes five options in Python 3.6."""

import subprocess
from typing import Any, Sequence


def capture(argv: Sequence[str], **options: Any) -> "subprocess.CompletedProcess[str]":  # noqa: ANN401 - the options have many types
    """Run a program, and return its exit code and output, also if it fails.

    :param options: further arguments of ``subprocess.run``, such as ``input`` or ``timeout``.
    """
    options.setdefault("stderr", subprocess.PIPE)
    return subprocess.run(
        argv, stdout=subprocess.PIPE, encoding="utf-8", errors="replace", check=False, **options
    )
