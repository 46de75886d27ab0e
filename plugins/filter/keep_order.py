"""The filter ``b2ct.cloud.keep_order``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.deployed import numbers

DOCUMENTATION = r"""
name: keep_order
short_description: Gives the entries of a reordered list their deployed numbers and order
version_added: "0.5.0"
description:
  - The entries only exchange their numbers, so a firewall that allows those stays correct.
positional: deployed, name, number
options:
  _input: {description: The wanted entries., type: list, elements: dict, required: true}
  deployed: {description: The deployed numbers by name., type: dict, required: true}
  name: {description: The key of an entry's name., type: str, required: true}
  number: {description: The key of an entry's number., type: str, required: true}
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Keep the mark of the service web
  ansible.builtin.debug:
    msg: "{{ lvs_services | b2ct.cloud.keep_order({'web': 1}, 'name', 'mark') }}"
"""

RETURN = r"""
_value: {description: The renumbered entries., type: list, elements: dict}
"""


def keep_order(
    entries: list[dict[str, Any]], deployed: dict[str, int], name: str, number: str
) -> list[dict[str, Any]]:
    """Return the entries, each in the position that has its deployed number."""
    wanted = {entry[name]: int(entry[number]) for entry in entries}
    if len(wanted) < len(entries):  # the names do not identify them
        return entries
    slots = list(wanted.values())
    staying = {key: slot for key, slot in deployed.items() if key in wanted and slot in slots}
    kept = numbers.keep_numbers(wanted, staying)
    by_slot = {kept[entry[name]]: entry for entry in entries}
    return [{**by_slot[slot], number: slot} for slot in slots]


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filter by its name."""
        return {"keep_order": keep_order}
