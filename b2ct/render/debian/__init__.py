"""Render and validate the Debian preseed of a node or of a whole site."""

from __future__ import annotations

from b2ct.errors import Problem
from b2ct.model import Release, ResolvedNode, Site
from b2ct.render.debian import lint
from b2ct.render.debian.view import preseed_view
from b2ct.render.environment import render_template
from b2ct.render.rendered import Hashes, Rendered

SUFFIX = "preseed"


def text(site: Site, release: Release, node: ResolvedNode | None, hashes: Hashes) -> str:
    """Render the preseed for one node or, if ``node`` is None, for all nodes of ``release``."""
    return render_template("preseed.j2", view=preseed_view(site, release, node, hashes))


def problems(rendered: Rendered) -> tuple[Problem, ...]:
    """Return a preseed's syntax errors, followed by its semantic problems."""
    return lint.problems(rendered.path, rendered.text)
