#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.precheck_report``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: precheck_report
short_description: Fails with all problems that the precheck found
description:
  - Reports the problems of all nodes at once, and fails if there is any. Runs on the controller
    only.
  - Optional nodes that do not answer do not fail the task, unless no other node is left.
version_added: "0.1.0"
author:
  - The b2ct maintainers
options:
  found:
    description: The results of M(b2ct.cloud.precheck), by host.
    type: dict
  leave_out:
    description:
      - Instead of O(found), the result of an optional node that does not answer. The task then ends
        as unreachable, so that Ansible goes on without the node.
    type: dict
  clock_limit:
    description: Maximum difference between clocks in seconds.
    type: float
    default: 2.0
"""

EXAMPLES = r"""
- name: Report every problem of every node
  b2ct.cloud.precheck_report:
    found: "{{ dict(hosts | zip(hosts | map('extract', hostvars, 'found'))) }}"
  vars:
    hosts: "{{ ansible_play_hosts_all }}"
  run_once: true
"""

RETURN = r"""
problems:
  description: All problems, each with C(host), C(what) and C(remedy).
  returned: always
  type: list
  elements: dict
"""
