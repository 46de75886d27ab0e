"""The filter ``b2ct.cloud.with_oned_client``: inlines the oned client into a node program."""

from __future__ import annotations

import re
from collections.abc import Callable

from ansible_collections.b2ct.cloud.plugins.module_utils.node.packing import inline

DOCUMENTATION = r"""
name: with_oned_client
short_description: Copies the client of oned into a Python program
version_added: "0.3.0"
description:
  - Replaces the program's import of C(module_utils.opennebula.client) by the client's code.
    So both are installed in one step, and are always of the same release.
  - It is for a site's own programs; M(b2ct.cloud.node_program) installs those of b2ct.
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

_CLIENT_IMPORT = re.compile(
    r"^from [\w.]+\.opennebula\.client import (?:\([^)]*\)|.*)$", re.MULTILINE
)


def with_oned_client(program: str) -> str:
    """Return a program's source with the oned client's code in place of its import.

    The program then needs no other file on the node where it runs.
    """
    before, after = _CLIENT_IMPORT.split(program)
    imports = "from b2ct_node.client import *\nfrom b2ct_node.user_text import number_of, text_of"
    return before + inline("client") + imports + after


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[[str], str]]:
        """Map the filter's name to its function."""
        return {"with_oned_client": with_oned_client}
