"""Write kickstarts and preseeds for a site, and validate them.

``render_node`` and ``render_site`` write one text, ``render_all`` many in several processes. Each
family of releases has a package here (:mod:`b2ct.render.families`).
"""

from b2ct.render.rendered import Hashes, Rendered
from b2ct.render.run import choose_nodes, render_all, render_node, render_site

__all__ = [
    "Hashes",
    "Rendered",
    "choose_nodes",
    "render_all",
    "render_node",
    "render_site",
]
