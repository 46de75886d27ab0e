"""The filter ``b2ct.cloud.validation_for``: checks a file of nginx or firewalld before its use."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.node.packing import script

DOCUMENTATION = r"""
name: validation_for
short_description: Returns the command that validates a file of nginx or firewalld
version_added: "0.7.0"
description:
  - These services can only check their whole configuration. The command, for the option C(validate)
    of a template, lets them check a copy of it that has the new file.
options:
  _input:
    description: The file's path, in C(/etc/nginx/conf.d) or a subfolder of C(/etc/firewalld).
    type: str
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Configure a server of nginx
  ansible.builtin.template:
    src: own.conf.j2
    dest: /etc/nginx/conf.d/own.conf
    mode: "0644"
    validate: "{{ '/etc/nginx/conf.d/own.conf' | b2ct.cloud.validation_for }}"
"""

RETURN = r"""
_value:
  description: The command, with C(%s) for the new file.
  type: str
"""


def validation_for(dest: str) -> str:
    """Return the value of ``validate`` for a template that is written to ``dest``."""
    command = shlex.join(["python3", "-Ic", script("validate_config"), str(dest)])
    return command.replace("%", "%%") + " %s"


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"validation_for": validation_for}
