#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.replace``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: replace
short_description: Replaces text in a file, with no module if nothing matches
description:
  - Like C(ansible.builtin.replace), with all its options. It first searches the file with C(grep),
    and returns no details if nothing matches, and owner, group and mode are right.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  path:
    description: The file.
    type: path
    required: true
  regexp:
    description: The text to replace. C(grep -P) must read it as Python does.
    type: str
    required: true
  replace:
    description: The new text.
    type: str
"""

EXAMPLES = r"""
- name: Switch a button off
  b2ct.cloud.replace:
    path: /etc/one/fireedge/sunstone/views/user/vm-tab.yaml
    regexp: "save_as_template: true"
    replace: "save_as_template: false"
"""
