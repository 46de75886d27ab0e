"""Render and validate the Enterprise Linux kickstart of a node or of a whole site."""

from __future__ import annotations

from b2ct.errors import Problem
from b2ct.model import Release, ResolvedNode, Site
from b2ct.render.el import lint
from b2ct.render.el.parse import parse
from b2ct.render.el.view import LiveImage, kickstart_view
from b2ct.render.environment import render_template
from b2ct.render.rendered import Hashes, Rendered

SUFFIX = "ks"


def text(
    site: Site,
    release: Release,
    node: ResolvedNode | None,
    hashes: Hashes,
    image: LiveImage | None = None,
) -> str:
    """Render the kickstart for one node or, if ``node`` is None, for all nodes of ``release``.

    :param image: the system image to install instead of packages from a mirror.
    """
    return render_template("kickstart.j2", view=kickstart_view(site, release, node, hashes, image))


def problems(rendered: Rendered) -> tuple[Problem, ...]:
    """Return a kickstart's problems: first pykickstart's, then those of b2ct's linter."""
    return text_problems(rendered.path, rendered.text, rendered.release.major)


def text_problems(path: str, text: str, major: int) -> tuple[Problem, ...]:
    """Return the problems of any kickstart for EL ``major``, reported under ``path``."""
    parsed = parse(path, text, major)
    return tuple(dict.fromkeys((*parsed.problems, *lint.problems(parsed))))
