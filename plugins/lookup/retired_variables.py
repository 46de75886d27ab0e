"""The lookup ``b2ct.cloud.retired_variables``: finds variables that no role reads any more."""

from __future__ import annotations

DOCUMENTATION = r"""
name: retired_variables
short_description: Names the successor of each retired variable that is set
version_added: "0.7.0"
description:
  - The roles that once read these variables refuse them, so that no setting is lost unnoticed.
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Show the retired variables
  ansible.builtin.debug:
    msg: "{{ query('b2ct.cloud.retired_variables') }}"
"""

RETURN = r"""
_raw:
  description: A message for each retired variable that the task can see.
  type: list
  elements: str
"""

from typing import Any

from ansible.plugins.lookup import LookupBase
from ansible_collections.b2ct.cloud.plugins.module_utils import retired


class LookupModule(LookupBase):
    """Searches the task's variables for retired names."""

    def run(self, terms: list[str], variables: Any = None, **_: Any) -> list[str]:  # noqa: ANN401 - Ansible has no types
        """Return a message with a remedy for each retired variable that is set."""
        return ["; ".join(retired.refusal(name)) for name in retired.VARIABLES if name in variables]
