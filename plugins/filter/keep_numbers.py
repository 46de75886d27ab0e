"""The filter ``b2ct.cloud.keep_numbers``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.deployed import numbers

DOCUMENTATION = r"""
name: keep_numbers
short_description: Lets names keep their deployed numbers, such as DRBD minors
version_added: "0.5.0"
description:
  - A deployed name keeps its number. A new name gets the wanted number, or else a free one.
positional: deployed
options:
  _input:
    description: The wanted numbers by name.
    type: dict
    required: true
  deployed:
    description: The deployed numbers by name.
    type: dict
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Give the new volume the minor 1
  ansible.builtin.debug:
    msg: "{{ {'images': 0, 'database': 1} | b2ct.cloud.keep_numbers({'database': 0}) }}"
"""

RETURN = r"""
_value:
  description: The number of each wanted name.
  type: dict
"""


def keep_numbers(desired: dict[str, int | str], deployed: dict[str, int]) -> dict[str, int]:
    """Return a number for each name: the deployed, else the desired, else a free number.

    The desired numbers are converted to int, because an inventory may give them as strings.
    """
    return numbers.keep_numbers({name: int(number) for name, number in desired.items()}, deployed)


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"keep_numbers": keep_numbers}
