"""Output for terminals, logs and programs: text in any encoding, sizes, times and progress.

On a terminal, progress is one line that is updated in place, with rate and remaining time. In a log
it is one line per tenth of the work, and nothing for work that takes less than two seconds. With
``--json`` it is one JSON object per line, about once a second. All progress goes to stderr, so that
stdout has only results.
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
_LOG_DELAY_S = 2.0
_PROGRESS_WIDTH = 79
#: The number of spaces between the columns of a table.
GAP = 2
#: For terminals without box drawing and dashes. Other characters become a plain letter or "?".
_ASCII_REPLACEMENTS = {
    "─": "-",
    "│": "|",
    "┼": "+",
    "●": "*",
    "–": "-",
    "−": "-",
    "’": "'",
    "“": '"',
    "”": '"',
}


def say(text: str) -> None:
    """Print a status message to stderr, so that stdout has only results."""
    print(text, file=sys.stderr, flush=True)


def replace_unencodable_text() -> None:
    """Make stdout and stderr replace characters they cannot encode with similar ASCII ones."""
    codecs.register_error("b2ct-plain", _replace_with_ascii)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="b2ct-plain")


def _replace_with_ascii(error: UnicodeError) -> tuple[str | bytes, int]:
    """Return an ASCII replacement for an unencodable character, as a codec error handler."""
    if not isinstance(error, UnicodeEncodeError):
        raise error
    character = error.object[error.start]
    if "\udc80" <= character <= "\udcff":  # a non-UTF-8 byte of a file name
        return bytes([ord(character) - 0xDC00]), error.start + 1
    base_letters = (
        unicodedata.normalize("NFKD", character).encode("ascii", "ignore").decode("ascii")
    )
    return _ASCII_REPLACEMENTS.get(character) or base_letters or "?", error.start + 1


def human_size(count: float) -> str:
    """Format a number of bytes in decimal units: ``790 MB``, ``1.4 GB``."""
    from pydantic import ByteSize  # slow to import

    return ByteSize(count).human_readable(decimal=True, separator=" ").replace(".0 ", " ")


def human_time(seconds: float) -> str:
    """Return a span of time as ``45 s``, ``3:20`` or ``1:02:00``."""
    total_s = round(seconds)
    if total_s < 60:
        return f"{total_s} s"
    minutes, secs = divmod(total_s, 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02d}:{secs:02d}" if hours else f"{minutes}:{secs:02d}"


def human_count(number: int, noun: str) -> str:
    """Return a number with its noun: ``1 check``, ``3 checks``."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return an indented table with aligned columns and an upper-case header row."""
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
    """A progress callback that prints to a terminal, to a log or as JSON. Use it in a ``with``.

    ``unit`` names what is counted, if not bytes. With ``%`` only the percentage is shown.
    """

    def __init__(
        self, *, as_json: bool = False, stream: TextIO | None = None, unit: str = ""
    ) -> None:
        self._unit = unit
        self._stream = stream or sys.stderr
        self._json = as_json
        self._tty = self._stream.isatty() and not as_json
        self._activity = ""
        self._started_at = self._printed_at = 0.0
        self._initial_done = self._logged_tenth = 0
        self._is_line_open = False

    def __enter__(self) -> ProgressPrinter:
        return self

    def __exit__(self, *_: object) -> None:
        self._close_line()

    def __call__(self, what: str, done: int, total: int) -> None:
        """Report that ``done`` of ``total`` units of the activity ``what`` are done.

        A ``total`` of 0 means unknown. JSON and terminal output are rate-limited. A log gets one
        line per tenth of the work, but none in an activity's first two seconds.
        """
        now = time.monotonic()
        is_new_activity = what != self._activity
        if is_new_activity:
            self._close_line()
            self._activity = what
            self._started_at = now
            self._initial_done = done
            self._logged_tenth = -1
        is_finished = bool(total) and done >= total
        if self._json:
            if is_new_activity or is_finished or now - self._printed_at >= _JSON_INTERVAL_S:
                self._printed_at = now
                event = {"event": "progress", "what": what, "done": done, "total": total}
                print(json.dumps(event), file=self._stream, flush=True)
        elif self._tty:
            if is_new_activity or is_finished or now - self._printed_at >= _TTY_INTERVAL_S:
                self._printed_at = now
                progress = self._format_progress(now, done, total)[:_PROGRESS_WIDTH]
                self._stream.write(f"\r{progress:<{_PROGRESS_WIDTH}}")
                self._stream.flush()
                self._is_line_open = True
        else:
            tenth = 10 * done // total if total else 0
            if now - self._started_at >= _LOG_DELAY_S and tenth > self._logged_tenth:
                self._logged_tenth = tenth
                print(self._format_progress(now, done, total), file=self._stream, flush=True)

    def announce(self, what: str) -> None:
        """Say what long work begins now. Unlike progress, this also reaches a log at once."""
        if self._json:
            self(what, 0, 0)
        else:
            self._close_line()
            print(what, file=self._stream, flush=True)

    def _format_progress(self, now: float, done: int, total: int) -> str:
        """Return the progress line: activity, percentage or amount, rate and remaining time."""
        text = self._activity
        if total:
            text += f": {100 * done // total} %"
            text += f" of {self._format_amount(total)}" if self._unit != "%" else ""
        elif done:
            text += f": {self._format_amount(done)}"
        elapsed_s = now - self._started_at
        progress_made = done - self._initial_done
        if elapsed_s >= 1 and progress_made > 0:
            rate = progress_made / elapsed_s
            if not self._unit or (rate >= 1 and self._unit not in {"%", "s"}):
                text += f", {self._format_amount(rate)}/s"
            if total > done:
                text += f", {human_time((total - done) / rate)} left"
        return text

    def _format_amount(self, count: float) -> str:
        return f"{count:.0f} {self._unit}" if self._unit else human_size(count)

    def _close_line(self) -> None:
        """End the progress line on the terminal with a newline, if one is open."""
        if self._is_line_open:
            print(file=self._stream, flush=True)
            self._is_line_open = False
