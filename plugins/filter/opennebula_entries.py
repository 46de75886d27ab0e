"""The filter ``b2ct.cloud.opennebula_entries``."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

DOCUMENTATION = r"""
name: opennebula_entries
short_description: Converts a list of the role opennebula_objects to a module's entries
version_added: "0.5.0"
description:
  - Keeps the listed keys of each object, and renames C(attributes) to C(template).
positional: keys
options:
  _input: {description: The objects., type: list, elements: dict, required: true}
  keys: {description: The keys to keep., type: list, elements: str, required: true}
  defaults: {description: Values for the keys that an object lacks., type: dict}
  passwords: {description: The C(password) of each entry by name., type: dict}
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Create the groups without their administrators
  b2ct.cloud.opennebula_group:
    entries: "{{ site_groups | b2ct.cloud.opennebula_entries(['name', 'attributes']) }}"
"""

RETURN = r"""
_value: {description: The entries., type: list, elements: dict}
"""


def opennebula_entries(
    objects: Iterable[Mapping[str, Any]],
    keys: Iterable[str],
    defaults: Mapping[str, Any] | None = None,
    passwords: Mapping[str, str] | None = None,
) -> list[dict[str, Any]]:
    """Convert objects' settings into the ``entries`` of an ``opennebula_*`` module.

    Only ``keys`` are copied, and ``attributes`` becomes the option ``template``.
    """
    options = {key: "template" if key == "attributes" else key for key in keys}
    entries = []
    for settings in objects:
        entry = dict(defaults or {})
        entry.update({option: settings[key] for key, option in options.items() if key in settings})
        if passwords and entry.get("name") in passwords:
            entry["password"] = passwords[entry["name"]]
        entries.append(entry)
    return entries


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"opennebula_entries": opennebula_entries}
