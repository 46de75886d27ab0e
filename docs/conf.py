"""The handbook: `make docs` builds and checks it."""

from __future__ import annotations

import sys
from pathlib import Path

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE / "extensions"))

from b2ct import __version__  # noqa: E402

project = "b2ct"
author = "The b2ct maintainers"
release = __version__
extensions = ["myst_parser", "sphinx_antsibull_ext", "index_lists", "outside_links", "redirects"]
exclude_patterns = ["extensions"]

# Options keep their two dashes.
smartquotes = False

myst_enable_extensions = ["colon_fence"]
# A heading is linked to as on GitHub: page.md#its-words.
myst_heading_anchors = 4

html_theme = "furo"
html_title = "b2ct"
html_static_path = ["static"]
html_css_files = ["handbook.css"]
html_copy_source = False
html_show_copyright = False
