"""The filter ``b2ct.cloud.with_oned_client``: a program that needs no other file on its node."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

DOCUMENTATION = r"""
name: with_oned_client
short_description: Copies the client of oned into a Python program
version_added: "0.3.0"
description:
  - Replaces the program's import of C(module_utils.opennebula.client) by the text of that file.
    So both are installed in one step, and are always of the same release.
options:
  _input:
    description: Text of the program.
    type: str
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Install a hook
  ansible.builtin.copy:
    content: "{{ lookup('ansible.builtin.file', 'hook') | b2ct.cloud.with_oned_client }}\n"
    dest: /var/lib/one/remotes/hooks/hook
    mode: "0755"
"""

RETURN = r"""
_value:
  description: The program, which needs only the standard library.
  type: str
"""

_CLIENT = Path(__file__).parents[1] / "module_utils" / "opennebula" / "client.py"
_IMPORT = re.compile(r"^from [\w.]+\.opennebula\.client import (?:\([^)]*\)|.*)$", re.MULTILINE)


def with_oned_client(program: str) -> str:
    """Return a program with the client in place of its import."""
    before, after = _IMPORT.split(program)
    return before + _CLIENT.read_text(encoding="utf-8") + after


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[[str], str]]:
        """Return the filter by its name."""
        return {"with_oned_client": with_oned_client}
