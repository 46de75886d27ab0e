#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.package``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: package
short_description: Installs the packages that are missing
description:
  - Like C(ansible.builtin.package), but it first asks dpkg or rpm. They answer at once, whereas apt
    and dnf read the lists of all repositories.
version_added: "0.3.0"
author:
  - The b2ct maintainers
options:
  name:
    description: The packages.
    type: list
    elements: str
    required: true
  state:
    description: Packages are only installed.
    type: str
    choices: [present]
  nobest:
    description: With dnf, take an older version if the newest one cannot be installed.
    type: bool
    version_added: "0.7.0"
"""

EXAMPLES = r"""
- name: Install squid
  b2ct.cloud.package:
    name: [squid]
    state: present
"""
