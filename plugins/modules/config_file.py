#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.config_file``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: config_file
short_description: Writes a file from a template, unless only comments would change
description:
  - Works like C(ansible.builtin.template), for files whose change restarts a service.
  - If the file differs from the template only in empty lines and in lines that begin with C(#),
    its text is left as it is. The task then changes at most owner and mode, with and without check
    mode. The new comments arrive with the next change of a setting.
  - The C(Description=) of a systemd unit counts as a comment.
  - A comment behind a setting, or in a line that a backslash continues, counts as a setting. So
    does every comment in a task with C(no_log).
  - Not for formats in which such lines have a meaning, such as C(#include) in sudoers.
version_added: "0.3.0"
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
    description: Owner of the file.
    type: str
  group:
    description: Group of the file.
    type: str
  mode:
    description: Mode of the file.
    type: str
  validate:
    description: A command that checks the new text before it is used; C(%s) is its path.
    type: str
"""

EXAMPLES = r"""
- name: Configure MariaDB
  b2ct.cloud.config_file:
    src: b2ct.cnf.j2
    dest: /etc/my.cnf.d/b2ct.cnf
    owner: root
    group: root
    mode: "0644"
  notify: Restart MariaDB
"""

RETURN = r"""
dest:
  description: Path of the file.
  returned: success, unless check mode finds a change
  type: str
"""
