#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.systemd_service``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: systemd_service
short_description: Manages a unit, with no module if its state is right already
description:
  - Like C(ansible.builtin.systemd_service), with all its options. It first asks C(systemctl), and
    returns only C(name) if there is nothing to do.
version_added: "0.7.0"
author:
  - The b2ct maintainers
options:
  name:
    description: The unit.
    type: str
  enabled:
    description: Whether it starts at boot.
    type: bool
  state:
    description: Its state. The shell can confirm V(started) and V(stopped).
    type: str
  daemon_reload:
    description: Whether to reload systemd first, which always takes the module.
    type: bool
"""

EXAMPLES = r"""
- name: Start nginx and enable it at boot
  b2ct.cloud.systemd_service:
    name: nginx
    enabled: true
    state: started
"""
