"""What an admin requests a medium for: nodes of a site, or their own kickstart."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from b2ct.model import ReleaseId


@dataclass(frozen=True)
class MediumRequest:
    """The requested nodes: names, or else the whole site. ``release`` limits them to one release.

    ``kernel_arguments`` apply to a medium with system images, and to the systems that it installs.
    ``run`` is an ID that makes a single-use medium: its label and kickstarts differ from those of
    every other medium, so the systems that it has installed can be identified.
    """

    nodes: tuple[str, ...] = ()
    everything: bool = False
    release: ReleaseId | None = None
    kernel_arguments: tuple[str, ...] = ()
    run: str = ""


@dataclass(frozen=True)
class KickstartRequest:
    """A medium of ``kind`` ``iso`` or ``usb`` that starts the admin's own kickstart ``file``.

    ``base`` is an ID or a path. ``size`` (bytes) is for a USB image, ``media_check`` for an ISO.
    """

    file: Path
    kind: str
    base: str | None = None
    release: ReleaseId | None = None
    is_unattended: bool = False
    size: int | None = None
    media_check: bool = True
