#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.query``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: query
short_description: Runs a program that changes nothing
description:
  - Returns C(rc), C(stdout) and C(stderr) like C(ansible.builtin.command), and fails like it. It
    also runs in check mode, and never reports a change.
  - With pipelining, it needs no module. The program may run twice if it fails.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  argv:
    description: The program and its arguments. Variables in them are not expanded.
    type: list
    elements: str
    required: true
  stdin:
    description: Its input, to which a newline is added.
    type: str
"""

EXAMPLES = r"""
- name: Check whether oneadmin exists
  b2ct.cloud.query:
    argv: [getent, passwd, oneadmin]
  register: account
  failed_when: false
"""
