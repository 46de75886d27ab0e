#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.file``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: file
short_description: Manages a path, with no module if it is right already
description:
  - Like C(ansible.builtin.file), with all its options. It first asks the host's shell for the
    path's type, owner, group and mode, and returns only C(path) and C(state) if they are right.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  path:
    description: The path.
    type: path
    required: true
  state:
    description: What it must be. The shell can confirm V(absent), V(directory) and V(file).
    type: str
  owner:
    description: Its owner.
    type: str
  group:
    description: Its group.
    type: str
  mode:
    description: Its mode, such as V(0644).
    type: str
"""

EXAMPLES = r"""
- name: Create a folder
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    mode: "0755"
"""
