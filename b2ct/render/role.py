"""Files of Ansible roles for systems that no role sets up, such as images."""

from __future__ import annotations

import re
from functools import cache
from typing import Any

import jinja2

from b2ct.data import collection_folder


def role_file(role: str, path: str, variables: dict[str, Any]) -> str:
    """Return the text of a template of a role, which uses no other filters than those below."""
    template = _environment().get_template(f"{role}/templates/{path}.j2")
    return template.render(variables, ansible_managed="Written by b2ct")


def role_value(expression: str, variables: dict[str, Any]) -> Any:  # noqa: ANN401 - from Jinja
    """Return the value of a role's variable that is one expression in double braces."""
    return _environment().compile_expression(expression.strip()[2:-2])(variables)


@cache
def _environment() -> jinja2.Environment:
    """Return Ansible's settings for templates, and some of its filters."""
    environment = jinja2.Environment(  # noqa: S701 - no HTML
        loader=jinja2.FileSystemLoader(collection_folder("roles")),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["comment"] = lambda text: f"# {text}"
    environment.filters["regex_replace"] = lambda value, old, new: re.sub(old, new, str(value))
    return environment
