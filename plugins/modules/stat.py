#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.stat``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: stat
short_description: Tells whether a path exists, with no module
description:
  - Like C(ansible.builtin.stat), but it asks the host's shell, and returns only two fields.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  path:
    description: The path.
    type: str
    required: true
  follow:
    description: Whether to follow a symbolic link.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Look for oned's configuration
  b2ct.cloud.stat:
    path: /etc/one/oned.conf
  register: configuration
"""

RETURN = r"""
stat:
  description: C(exists), and for a path that exists its C(mode), such as V(0644).
  returned: success
  type: dict
"""
