#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.blockinfile``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: blockinfile
short_description: Manages a block of a file, with no module if it is right already
description:
  - Like C(ansible.builtin.blockinfile), with all its options. It first searches the file with
    C(grep), and returns no details if the block, owner, group and mode are right.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  path:
    description: The file.
    type: path
    required: true
  marker:
    description: The line before and after the block, with V({mark}) for BEGIN and END.
    type: str
  block:
    description: The lines between the markers.
    type: str
"""

EXAMPLES = r"""
- name: Name a server
  b2ct.cloud.blockinfile:
    path: /etc/hosts
    marker: "# {mark} storage"
    block: 192.0.2.7 nas
"""
