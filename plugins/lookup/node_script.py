"""The lookup ``b2ct.cloud.node_script``: packs a node program into a self-contained script."""

from __future__ import annotations

DOCUMENTATION = r"""
name: node_script
short_description: Returns one of b2ct's programs for the nodes as a script that needs no other file
version_added: "0.4.0"
description:
  - For a program that must run before it is installed, in check mode, or on a node that an earlier
    release has deployed. M(b2ct.cloud.node_program) installs one.
options:
  _terms:
    description: Name of the program in C(plugins/module_utils/node/programs).
    type: list
    elements: str
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: List the dumps of the database
  ansible.builtin.command:
    argv: [python3, -I, -, /var/backups/opennebula]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'database_dumps') }}"
  changed_when: false
"""

RETURN = r"""
_raw:
  description: The text for Python.
  type: list
  elements: str
"""

from typing import Any

from ansible.errors import AnsibleLookupError
from ansible.plugins.lookup import LookupBase
from ansible_collections.b2ct.cloud.plugins.module_utils.node.packing import script


class LookupModule(LookupBase):
    """Packs node programs into self-contained scripts."""

    def run(self, terms: list[str], variables: Any = None, **kwargs: Any) -> list[str]:  # noqa: ANN401
        """Return the self-contained script of each node program named in ``terms``."""
        try:
            return [script(str(name)) for name in terms]
        except KeyError as error:
            raise AnsibleLookupError(f"the package has no module {error}") from None
