#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.check_variables``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: check_variables
short_description: Fails with all wrong variables of a SAN or HA role
description:
  - Applies the rules of C(b2ct check) to a role's variables, and lists each wrong value with what
    to write instead. It shows no password.
  - Runs on the controller only, and needs neither a connection nor the Python package b2ct.
  - A rule that compares variables of two roles applies where the task can see both.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  role:
    description: The role whose variables are checked.
    type: str
    required: true
    choices: [cluster, drbd, fence, pair_heartbeat, pair_pacemaker, qdevice, san]
"""

EXAMPLES = r"""
- name: Check the variables
  b2ct.cloud.check_variables:
    role: san
"""

RETURN = r"""
msg:
  description: A line for each wrong value.
  returned: failure
  type: str
"""
