"""Render the templates of the role ``drbd``."""

from __future__ import annotations

import shlex
from pathlib import Path

from jinja2 import Environment

ROLE = Path(__file__).parents[3] / "roles/drbd"


def rendered(template: Path, variables: dict[str, object]) -> str:
    """Render a template with the settings of Ansible's template module."""
    environment = Environment(trim_blocks=True, keep_trailing_newline=True)
    environment.filters |= {"quote": shlex.quote, "comment": "# {}".format}
    return environment.from_string(template.read_text()).render(variables)
