"""Render the templates of Ansible roles without Ansible, for systems such as images."""

from __future__ import annotations

import re
from functools import cache
from typing import Any

import jinja2

from b2ct.data import collection_folder


def role_file(role: str, path: str, variables: dict[str, Any]) -> str:
    """Render a template of an Ansible role without Ansible, for a system such as an image.

    Of Ansible's own filters, the template may use only ``comment`` and ``regex_replace``.
    """
    template = _environment().get_template(f"{role}/templates/{path}.j2")
    return template.render(variables, ansible_managed="Written by b2ct")


def role_value(expression: str, variables: dict[str, Any]) -> Any:  # noqa: ANN401 - from Jinja
    """Evaluate a role variable whose value is a single ``{{ expression }}``."""
    return _environment().compile_expression(expression.strip()[2:-2])(variables)


@cache
def _environment() -> jinja2.Environment:
    """Return a Jinja environment with Ansible's template settings and two of its filters."""
    environment = jinja2.Environment(  # noqa: S701 - no HTML
        loader=jinja2.FileSystemLoader(collection_folder("roles")),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["comment"] = lambda text: f"# {text}"
    environment.filters["regex_replace"] = lambda value, old, new: re.sub(old, new, str(value))
    return environment
