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
    """Reorder and renumber the entries so that each keeps its deployed number.

    Entries only exchange numbers. ``name`` and ``number`` are the keys of an entry's name and
    number; ``deployed`` maps names to their deployed numbers.
    """
    desired = {entry[name]: int(entry[number]) for entry in entries}
    if len(desired) < len(entries):  # the names do not identify them
        return entries
    slots = list(desired.values())
    still_valid = {key: slot for key, slot in deployed.items() if key in desired and slot in slots}
    slot_by_name = numbers.keep_numbers(desired, still_valid)
    by_slot = {slot_by_name[entry[name]]: entry for entry in entries}
    return [{**by_slot[slot], number: slot} for slot in slots]


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"keep_order": keep_order}
