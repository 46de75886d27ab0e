#!/usr/bin/python
"""Documentation of the action plugin ``b2ct.cloud.node_program``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: node_program
short_description: Installs one of b2ct's programs on a node
description:
  - All programs are one Python package, C(/usr/lib/b2ct/b2ct_node.zip). The first task on a node
    installs or replaces it. Each task writes a short script that starts its program.
  - The script changes whenever the code of its program does, so a handler can restart a service.
  - With SELinux, systemd can start a script in C(/usr/local/sbin) or C(/usr/libexec).
version_added: "0.4.0"
author:
  - The b2ct maintainers
options:
  name:
    description: The program, as it is called in C(plugins/module_utils/node/programs).
    type: str
    required: true
  dest:
    description: The path of the script. Its directory must exist, and root owns it.
    type: str
    required: true
  interpreter:
    description: The Python that runs the program; 3.6 or newer.
    type: str
    default: /usr/bin/python3
  group:
    description: The group of the script.
    type: str
    default: root
  mode:
    description: The permissions of the script.
    type: str
    default: "0755"
"""

EXAMPLES = r"""
- name: Install the program that looks after idle VMs
  b2ct.cloud.node_program:
    name: idle
    dest: /usr/local/sbin/b2ct-idle
"""

RETURN = r"""
package:
  description: The path of the package on the node.
  returned: success
  type: str
"""
