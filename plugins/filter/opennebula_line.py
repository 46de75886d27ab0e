"""The filter ``b2ct.cloud.opennebula_line``: the facts about a release line of OpenNebula."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

DOCUMENTATION = r"""
name: opennebula_line
short_description: Returns the facts about a release line of OpenNebula
version_added: "0.3.0"
description:
  - Returns the line's entry in C(meta/opennebula_lines.json) of this collection, with its systems,
    packages, units, configuration keys and drivers. The file describes each of them.
  - A version that the file does not have gets the next newer line, or else the newest one.
options:
  _input:
    description: The version, such as C("7.4").
    type: str
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Install the packages of a front-end
  ansible.builtin.package:
    name: "{{ ('7.4' | b2ct.cloud.opennebula_line).frontend_packages }}"
"""

RETURN = r"""
_value:
  description: The facts, and the line's C(name).
  type: dict
"""

_RELEASE_LINES_FILE = Path(__file__).parents[2] / "meta" / "opennebula_lines.json"


def _major_minor(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:2]]


def opennebula_line(version: object) -> dict[str, Any]:
    """Return the entry of meta/opennebula_lines.json for an OpenNebula version.

    A release line is a major and minor version, such as 7.0; the result has it as ``name``. An
    unlisted version gets the next newer line, or else the newest line.
    """
    lines = json.loads(_RELEASE_LINES_FILE.read_text(encoding="utf-8"))["lines"]
    same_or_newer = (name for name in lines if _major_minor(name) >= _major_minor(str(version)))
    name = next(same_or_newer, list(lines)[-1])
    return {"name": name, **lines[name]}


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"opennebula_line": opennebula_line}
