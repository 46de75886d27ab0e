"""Find the module that writes and validates the answer files for a release."""

from __future__ import annotations

import importlib
from typing import Protocol, cast

from b2ct.errors import Problem
from b2ct.model import Family, Release, ResolvedNode, Site
from b2ct.render.rendered import Hashes, Rendered


class Installer(Protocol):
    """The interface that the render module of each distribution family implements."""

    #: The file name extension, without the dot.
    SUFFIX: str

    def text(self, site: Site, release: Release, node: ResolvedNode | None, hashes: Hashes) -> str:
        """Return the kickstart or preseed for ``node`` or, if None, all nodes of ``release``."""

    def problems(self, rendered: Rendered) -> tuple[Problem, ...]:
        """Return an answer file's syntax errors, followed by its semantic problems."""


#: Imported on demand, so that rendering for Debian does not load pykickstart.
_MODULES = {Family.EL: "b2ct.render.el", Family.DEBIAN: "b2ct.render.debian"}


def installer(release: Release) -> Installer:
    """Return the module that renders and validates answer files for ``release``."""
    return cast(Installer, importlib.import_module(_MODULES[release.family]))
