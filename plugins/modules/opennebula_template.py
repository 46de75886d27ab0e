#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_template``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_template
short_description: Manages a VM template in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes VM templates. No attribute of a template is
    required.
author:
  - The b2ct maintainers
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
"""

EXAMPLES = r"""
- name: Create the template of the worker nodes
  b2ct.cloud.opennebula_template:
    name: worker
    mode: '644'
    template:
      CPU: 4
      MEMORY: 8192
      DISK:
        - {IMAGE: worker}
        - {TYPE: fs, SIZE: 40960}
      NIC: {NETWORK: private}
      CONTEXT: {NETWORK: true}

- name: Create a template that is written in OpenNebula's own syntax
  b2ct.cloud.opennebula_template:
    name: login
    template: "{{ lookup('ansible.builtin.file', 'login.tmpl') }}"
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create template 'worker']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""


from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import run
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned


class Template(Owned):
    """A template of virtual machines."""

    noun = "template"
    decrypt = (False, True)  # the first would add the images' attributes


def main() -> None:
    """Run the module."""
    run(Template, {})


if __name__ == "__main__":
    main()
