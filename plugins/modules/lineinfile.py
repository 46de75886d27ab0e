#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.lineinfile``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: lineinfile
short_description: Manages a line of a file, with no module if it is right already
description:
  - Like C(ansible.builtin.lineinfile), with all its options. It first searches the file with
    C(grep), and returns no details if the line, owner, group and mode are right.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  path:
    description: The file.
    type: path
    required: true
  regexp:
    description: The line to replace or remove. C(grep -P) must read it as Python does.
    type: str
  line:
    description: The line.
    type: str
"""

EXAMPLES = r"""
- name: Let oneadmin run the VMs
  b2ct.cloud.lineinfile:
    path: /etc/libvirt/qemu.conf
    regexp: ^user =
    line: user = "oneadmin"
"""
