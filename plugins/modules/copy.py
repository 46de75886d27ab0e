#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.copy``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: copy
short_description: Copies a file, with no module if it is right already
description:
  - Like C(ansible.builtin.copy), with all its options. It first asks the host's shell for the
    file's checksum, owner, group and mode, and returns only C(dest) if they are right.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  src:
    description: The file on the controller.
    type: path
  content:
    description: The file's text, in the place of O(src).
    type: str
  dest:
    description: Path of the file.
    type: path
    required: true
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
- name: Write the message of the day
  b2ct.cloud.copy:
    content: Welcome
    dest: /etc/motd
    mode: "0644"
"""
