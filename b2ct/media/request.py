"""The nodes that an admin requests a medium for."""

from __future__ import annotations

from dataclasses import dataclass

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
