"""The nodes that an admin requests a medium for."""

from __future__ import annotations

from dataclasses import dataclass

from b2ct.model import ReleaseId


@dataclass(frozen=True)
class MediumRequest:
    """The requested nodes: names, or the whole site. ``release`` limits them to one release.

    ``kernel_arguments`` are for a key with system images, and for the systems that it installs.
    ``run`` makes a medium for one use: its kickstarts differ from those of every other medium, so
    that they identify the systems that it has installed, and so does its label.
    """

    nodes: tuple[str, ...] = ()
    everything: bool = False
    release: ReleaseId | None = None
    kernel_arguments: tuple[str, ...] = ()
    run: str = ""
