"""Keep a copy of the ban list for the grid compute element, which refuses the subjects in it.

It runs on the Slurm controller, whichever front-end is active.
"""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .. import rounds
from ..atomic import replace_file
from ..causes import Problem
from .ban_list import LOGIN, PAUSE_S, SKEW_S, BanList, download, why_not_lifted

NAME = "grid-bans"
#: The heading and the date of the newest list, then one subject on each line.
COPY = Path("/var/lib/b2ct-grid-bans/listed")
HEADING = "# b2ct grid bans, format 1, date"


def apply(copy: Path, settings: "dict[str, Any]", listed: BanList, now: float) -> "Iterator[str]":
    """Make the copy agree with a list, and yield the problems."""
    text = copy.read_text(encoding="utf-8") if copy.exists() else ""
    first_line, _, body = (text or f"{HEADING} 0").partition("\n")
    heading, _, date = first_line.rpartition(" ")
    if heading != HEADING:
        yield Problem(f"{copy} has an unknown format; deploy with a newer b2ct, or remove the file")
        return
    banned = set(filter(LOGIN.fullmatch, listed.entries))
    before = set(body.splitlines())
    if len(listed.entries) == 1 and banned:
        listed = listed._replace(doubt="has one word, which may be a message of its server")
    flaw = listed.fault or listed.doubt
    if flaw and not copy.exists():
        remedy = f"to start without a complete list, run: sudo touch {copy}"
        yield f"the list {settings['url']} {flaw}, so the CE admits nobody; {remedy}"
        return
    doubt = why_not_lifted(listed, int(date), settings["max_age_days"], now)
    if doubt and (listed.fault or before - banned):
        yield f"the list {settings['url']} {doubt}; no ban is lifted"
    list_date = int(min(listed.date or now, now + SKEW_S)) if banned else 0
    if doubt:
        banned |= before
    lines = [f"{HEADING} {max(int(date), list_date)}", *sorted(banned)]
    replace_file(copy, "\n".join(lines) + "\n", 0o644)


def main() -> int:
    """Run the program until it is stopped."""
    settings = rounds.settings_of(NAME)

    def work() -> "Iterator[str]":
        return apply(COPY, settings, download(settings["url"], settings["proxy"]), time.time())

    rounds.repeat(NAME, work, PAUSE_S)
