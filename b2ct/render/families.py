"""Find the module that writes and validates the answer files for a release."""

from __future__ import annotations

import importlib
from typing import Protocol, cast

from b2ct.errors import Problem
from b2ct.model import Family, Release, ResolvedNode, Site
from b2ct.render.rendered import Hashes, Rendered


class Installer(Protocol):
    """The interface of the module of each family of releases."""

    #: Ending of the file name, without the dot.
    SUFFIX: str

    def text(self, site: Site, release: Release, node: ResolvedNode | None, hashes: Hashes) -> str:
        """Return the answer file of one node, or the one for every node of ``release``."""

    def problems(self, rendered: Rendered) -> tuple[Problem, ...]:
        """Return the problems of a text: of its syntax for the release, then of its meaning."""


#: Imported on use, so that texts for Debian do not load pykickstart.
_MODULES = {Family.EL: "b2ct.render.el", Family.DEBIAN: "b2ct.render.debian"}


def installer(release: Release) -> Installer:
    """Return the module for the installer of ``release``."""
    return cast(Installer, importlib.import_module(_MODULES[release.family]))
