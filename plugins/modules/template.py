#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.template``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: template
short_description: Writes a file from a template, with no module if it is right already
description:
  - Like C(ansible.builtin.template), with all its options, but M(b2ct.cloud.copy) writes the file.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  src:
    description: The template.
    type: path
    required: true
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
  b2ct.cloud.template:
    src: motd.j2
    dest: /etc/motd
    mode: "0644"
"""
