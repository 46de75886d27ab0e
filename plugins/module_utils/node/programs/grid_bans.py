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
from .ban_list import MAX_CLOCK_SKEW_S, PAUSE_S, USER_NAME, BanList, download, why_not_lifted

NAME = "grid-bans"
#: The heading and the date of the newest list, then one subject on each line.
BAN_LIST_COPY = Path("/var/lib/b2ct-grid-bans/listed")
HEADING = "# b2ct grid bans, format 1, date"


def update_copy(
    copy_file: Path, settings: "dict[str, Any]", ban_list: BanList, now: float
) -> "Iterator[str]":
    """Update the local copy from a downloaded ban list, and yield the problems.

    The copy has a heading with the date of the newest list, then one banned name per line. New bans
    are always added; bans are dropped only if the list is complete and recent. A faulty list never
    creates the first copy, so the grid compute element (CE) admits nobody until a good one arrives.
    """
    text = copy_file.read_text(encoding="utf-8") if copy_file.exists() else ""
    first_line, _, body = (text or f"{HEADING} 0").partition("\n")
    heading, _, stored_date = first_line.rpartition(" ")
    if heading != HEADING:
        yield Problem(
            f"{copy_file} has an unknown format; deploy with a newer b2ct, or remove the file"
        )
        return
    banned = set(filter(USER_NAME.fullmatch, ban_list.entries))
    banned_before = set(body.splitlines())
    if len(ban_list.entries) == 1 and banned:
        ban_list = ban_list._replace(doubt="has one word, which may be a message of its server")
    flaw = ban_list.fault or ban_list.doubt
    if flaw and not copy_file.exists():
        remedy = f"to start without a complete list, run: sudo touch {copy_file}"
        yield f"the list {settings['url']} {flaw}, so the CE admits nobody; {remedy}"
        return
    doubt = why_not_lifted(ban_list, int(stored_date), settings["max_age_days"], now)
    if doubt and (ban_list.fault or banned_before - banned):
        yield f"the list {settings['url']} {doubt}; no ban is lifted"
    list_date = int(min(ban_list.date or now, now + MAX_CLOCK_SKEW_S)) if banned else 0
    if doubt:
        banned |= banned_before
    lines = [f"{HEADING} {max(int(stored_date), list_date)}", *sorted(banned)]
    replace_file(copy_file, "\n".join(lines) + "\n", 0o644)


def main() -> int:
    """Keep the grid's copy of the ban list current, until the service is stopped."""
    settings = rounds.settings_of(NAME)

    def work() -> "Iterator[str]":
        """Download the list and update the copy, once."""
        return update_copy(
            BAN_LIST_COPY, settings, download(settings["url"], settings["proxy"]), time.time()
        )

    rounds.run_forever(NAME, work, PAUSE_S)
