"""The timestamp written into images: fixed, so that the same input gives the same bytes."""

from __future__ import annotations

import os
import re

from iso_builder.errors import MediaError

#: 1980-01-01 00:00 UTC, the earliest time that FAT can store.
EARLIEST = 315_532_800


def media_time() -> int:
    """Return ``SOURCE_DATE_EPOCH`` (reproducible-builds.org), else 1980-01-01, as Unix time.

    It is never the current time, so that two builds of the same site are equal.
    """
    text = os.environ.get("SOURCE_DATE_EPOCH", "")
    if not text:
        return EARLIEST
    if not re.fullmatch(r"[0-9]{1,11}", text):
        raise MediaError(
            f"SOURCE_DATE_EPOCH is {text!r}, not a number of seconds since 1970",
            "unset it, or set it to a Unix time",
        )
    return int(text)
