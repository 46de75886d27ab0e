"""MediaError, the only exception class of this library."""

from __future__ import annotations

#: The hint for an ISO that b2ct cannot rebuild, even if it is the distribution's original.
UNKNOWN_LAYOUT_HINT = (
    "boot the distribution's unmodified ISO (EL 7 and later), with the kickstart on a second USB"
    " key or CD: b2ct oemdrv SITE --all -o oemdrv.img"
)


class MediaError(Exception):
    """A medium cannot be read, built or written. ``hint`` says what to do."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
