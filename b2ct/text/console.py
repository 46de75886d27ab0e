"""Output for terminals, logs and programs: text in any encoding, sizes, times and progress.

Progress at a terminal is one line that is updated, with rate and remaining time. In a log
it is a line at every tenth of the work, and none for work that takes less than two seconds.
With ``--json`` it is one JSON object a line, about one a second. All of it goes to standard
error, so that standard output has results only.
"""

from __future__ import annotations

import codecs
import io
import json
import sys
import time
import unicodedata
from collections.abc import Sequence
from typing import TextIO

_TTY_INTERVAL_S = 0.2
_JSON_INTERVAL_S = 1.0
_LOG_PATIENCE_S = 2.0
_WIDTH = 79
#: Blanks between the columns of a table.
GAP = 2
#: For terminals that have no lines and dashes; what is left out here becomes a plain letter or "?".
_PLAIN = {"─": "-", "│": "|", "┼": "+", "●": "*", "–": "-", "−": "-", "’": "'", "“": '"', "”": '"'}


def say(text: str) -> None:
    """Tell the user something that is not a result."""
    print(text, file=sys.stderr, flush=True)


def replace_unencodable_text() -> None:
    """Write characters that standard output or error cannot encode as similar plain ones."""
    codecs.register_error("b2ct-plain", _plainer)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="b2ct-plain")


def _plainer(error: UnicodeError) -> tuple[str | bytes, int]:
    """Return the replacement of one character; see :func:`codecs.register_error`."""
    if not isinstance(error, UnicodeEncodeError):
        raise error
    letter = error.object[error.start]
    if "\udc80" <= letter <= "\udcff":  # a byte of a file's name that is not UTF-8
        return bytes([ord(letter) - 0xDC00]), error.start + 1
    parts = unicodedata.normalize("NFKD", letter).encode("ascii", "ignore").decode("ascii")
    return _PLAIN.get(letter) or parts or "?", error.start + 1


def human_size(count: float) -> str:
    """Return a number of bytes as an admin reads it: ``790 MB``, ``1.4 GB`` (powers of ten)."""
    for unit in ("B", "kB", "MB", "GB"):
        if count < 1000:
            return f"{count:.0f} {unit}" if count >= 10 or unit == "B" else f"{count:.1f} {unit}"
        count /= 1000
    return f"{count:.1f} TB"


def human_time(seconds: float) -> str:
    """Return a span of time as ``45 s``, ``3:20`` or ``1:02:00``."""
    whole = round(seconds)
    if whole < 60:
        return f"{whole} s"
    minutes, rest = divmod(whole, 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02d}:{rest:02d}" if hours else f"{minutes}:{rest:02d}"


def human_count(number: int, noun: str) -> str:
    """Return a number with its noun: ``1 check``, ``3 checks``."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return an indented table with aligned columns and a headline in capitals."""
    lines = aligned([[cell.upper() for cell in head], *rows])
    return "\n".join(f"  {line}" for line in lines)


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return the rows as lines with aligned columns."""
    widths = [max(map(text_width, column)) for column in zip(*rows, strict=True)]
    lines = []
    for row in rows:
        cells = [
            cell + " " * (width - text_width(cell)) for cell, width in zip(row, widths, strict=True)
        ]
        lines.append((" " * GAP).join(cells).rstrip())
    return lines


def text_width(text: str) -> int:
    """Return the number of columns that a text takes on a terminal."""
    return sum(2 if unicodedata.east_asian_width(letter) in "WF" else 1 for letter in text)


class ProgressPrinter:
    """A :data:`iso_builder.progress.Progress` that prints; use it in a ``with``.

    ``unit`` names what is counted where it is not bytes; with ``%`` only the share is told.
    """

    def __init__(
        self, *, as_json: bool = False, stream: TextIO | None = None, unit: str = ""
    ) -> None:
        self._unit = unit
        self._stream = stream or sys.stderr
        self._json = as_json
        self._tty = self._stream.isatty() and not as_json
        self._what = ""
        self._begun = self._printed = 0.0
        self._first = self._tenth = 0
        self._open_line = False

    def __enter__(self) -> ProgressPrinter:
        return self

    def __exit__(self, *_: object) -> None:
        self._close_line()

    def __call__(self, what: str, done: int, total: int) -> None:
        """Report ``done`` of ``total`` bytes of ``what``; total 0 means unknown."""
        now = time.monotonic()
        begins = what != self._what
        if begins:
            self._close_line()
            self._what = what
            self._begun = now
            self._first = done
            self._tenth = -1
        ends = bool(total) and done >= total
        if self._json:
            if begins or ends or now - self._printed >= _JSON_INTERVAL_S:
                self._printed = now
                event = {"event": "progress", "what": what, "done": done, "total": total}
                self._line(json.dumps(event))
        elif self._tty:
            if begins or ends or now - self._printed >= _TTY_INTERVAL_S:
                self._printed = now
                self._stream.write(f"\r{self._text(now, done, total)[:_WIDTH]:<{_WIDTH}}")
                self._stream.flush()
                self._open_line = True
        else:
            tenth = 10 * done // total if total else 0
            if now - self._begun >= _LOG_PATIENCE_S and tenth > self._tenth:
                self._tenth = tenth
                self._line(self._text(now, done, total))

    def _text(self, now: float, done: int, total: int) -> str:
        text = self._what
        if total:
            text += f": {100 * done // total} %"
            text += f" of {self._amount(total)}" if self._unit != "%" else ""
        elif done:
            text += f": {self._amount(done)}"
        seconds = now - self._begun
        moved = done - self._first
        if seconds >= 1 and moved > 0:
            rate = moved / seconds
            if not self._unit or (rate >= 1 and self._unit not in {"%", "s"}):
                text += f", {self._amount(rate)}/s"
            if total > done:
                text += f", {human_time((total - done) / rate)} left"
        return text

    def _amount(self, count: float) -> str:
        return f"{count:.0f} {self._unit}" if self._unit else human_size(count)

    def _line(self, text: str) -> None:
        self._stream.write(text + "\n")
        self._stream.flush()

    def _close_line(self) -> None:
        if self._open_line:
            self._stream.write("\n")
            self._stream.flush()
            self._open_line = False
