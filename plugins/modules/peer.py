#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.peer``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: peer
short_description: Asks another node, which need not answer
description:
  - For tasks with C(delegate_to). With any other module, a node that does not answer ends the play
    for the node that asks.
  - Changes nothing, with and without check mode.
version_added: "0.3.0"
author:
  - The b2ct maintainers
options:
  path:
    description: A file to look for.
    type: str
    default: ""
  gather_subset:
    description: Facts to gather, as for C(ansible.builtin.setup); none if empty.
    type: list
    elements: str
    default: []
  close:
    description: Close the connection afterwards. No other task may be using it.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Check which members answer
  b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: [node1, node2]
  register: members
"""

RETURN = r"""
answers:
  description: Whether the node has answered.
  returned: always
  type: bool
exists:
  description: Whether it has answered and, with O(path), has that file.
  returned: always
  type: bool
"""
