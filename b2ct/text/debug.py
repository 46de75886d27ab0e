"""The log of ``b2ct --debug``: one line for each remote command and API call, when it ends.

Callers must not pass stdin, output or API arguments. Known secrets are removed from what they pass.
"""

from __future__ import annotations

import contextlib
import io
import os
import re
import shlex
import sys
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, TextIO

from b2ct.shared.node.user_text import printable
from b2ct.text.redact import HIDDEN, Redactor

#: A long command, such as one that embeds a program, is cut to this many characters at each end.
_END_LENGTH: Final = 150
_URL_CREDENTIALS: Final = re.compile(r"(?<=://)[^/\s]+(?=@)")
_URL_QUERY: Final = re.compile(r"(://[^\s?]+\?)\S+")
#: A call as oned's client reports it. Ansible may have masked part of it as a secret.
_ONED_CALL: Final = re.compile(r"b2ct-call (\S+) (?:(\d+\.\d+)|\S+) (\S+).*\n?")


class _LogState:
    """The debug log's stream (None if it is disabled), and the secrets to keep out of it."""

    def __init__(self) -> None:
        self.stream: TextIO | None = None
        self.secrets: set[str] = set()


_LOG: Final = _LogState()


@dataclass
class Call:
    """A call in progress. The caller may set ``outcome`` to a detail such as an exit code."""

    outcome: str = "done"


@contextlib.contextmanager
def enabled() -> Iterator[None]:
    """Write the log to standard error during the block."""
    with contextlib.ExitStack() as stack:
        try:
            # A copy, because pytest redirects standard error while the checks run.
            copy = os.fdopen(os.dup(sys.stderr.fileno()), "w", errors="replace")
            _LOG.stream = stack.enter_context(copy)
        except io.UnsupportedOperation:
            _LOG.stream = sys.stderr
        try:
            yield
        finally:
            _LOG.stream = None
            _LOG.secrets.clear()


def is_enabled() -> bool:
    """Return whether the debug log is enabled."""
    return _LOG.stream is not None


def hide(secrets: Iterable[str]) -> None:
    """Keep secrets out of the debug log, also when they are shell-quoted once or twice."""
    if not is_enabled():
        return
    quoted_apostrophe = shlex.quote("'")[1:-1]
    for secret in secrets:
        quoted = secret.replace("'", quoted_apostrophe)
        _LOG.secrets.update([secret, quoted, quoted.replace("'", quoted_apostrophe)])


def log(kind: str, host: str, action: str, seconds: float, outcome: str) -> None:
    """Log a finished call with its duration and outcome, without secrets or URL credentials."""
    if _LOG.stream is None:
        return
    text = Redactor(_LOG.secrets.copy())(f"{kind} {host}: {action} -> {outcome}")
    text = _URL_CREDENTIALS.sub(HIDDEN, text)
    text = _URL_QUERY.sub(rf"\1{HIDDEN}", text)
    text = " ".join(text.split())
    if len(text) > 2 * _END_LENGTH:
        text = f"{text[:_END_LENGTH]} ... {text[-_END_LENGTH:]}"
    with contextlib.suppress(OSError):  # a closed pipe must not interrupt the work
        _LOG.stream.write(f"debug: {seconds:.3f} s {printable(text, len(text))}\n")
        _LOG.stream.flush()


def log_oned_calls(host: str, output: str) -> str:
    """Move a node's reports of oned calls from its output to the debug log.

    With debugging on, programs on a node print a ``b2ct-call`` line for each call. The output is
    returned without these lines. A duration that Ansible has masked as a secret is logged as nan.
    """
    for method, seconds, outcome in _ONED_CALL.findall(output):
        log("oned", host, method, float(seconds or "nan"), outcome)
    return _ONED_CALL.sub("", output).strip()


@contextlib.contextmanager
def timed(kind: str, host: str, action: str) -> Iterator[Call]:
    """Log the block as one call. An error is logged by its type: its text may hold a secret."""
    call = Call()
    start = time.monotonic()
    try:
        yield call
    except BaseException as error:
        call.outcome = type(error).__name__
        raise
    finally:
        log(kind, host, action, time.monotonic() - start, call.outcome)
