"""The filter ``b2ct.cloud.allow_list``: what users may send, and oned's restricted attributes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from ansible.errors import AnsibleFilterError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.oned_settings import extended
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.guard.table import (
    Table,
    TableError,
    for_site,
)

DOCUMENTATION = r"""
name: allow_list
short_description: Returns what ordinary users may send to OpenNebula
version_added: "0.7.0"
description:
  - Adapts the allow list of the role C(opennebula_frontend) to a release line and a site, and
    derives the restricted attributes of C(oned.conf) from it.
positional: line, own_entries, settings
options:
  _input:
    description: The text of the role's C(files/allow-list.txt).
    type: str
    required: true
  line:
    description: The release line of OpenNebula, such as C("7.4").
    type: str
    required: true
  own_entries:
    description: The site's own entries, each with its form.
    type: dict
    required: true
  settings:
    description: The site's settings for C(oned.conf). Its restricted attributes are kept.
    type: dict
    required: true
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Show the restricted attributes of a site whose users may set a NIC's MTU
  ansible.builtin.debug:
    msg: "{{ (text | b2ct.cloud.allow_list('7.4', {'vm/NIC/MTU': 'int'}, {})).restricted }}"
"""

RETURN = r"""
_value:
  description: The list as the guard reads it (C(text)), and the lists for C(oned.conf)
    (C(restricted)).
  type: dict
"""


def allow_list(
    text: str, line: object, own_entries: Mapping[str, object], settings: Mapping[str, Any]
) -> dict[str, Any]:
    """Return a site's allow list, and the ``*_RESTRICTED_ATTR`` settings that follow from it."""
    try:
        site_text = for_site(text, str(line), own_entries)
    except TableError as error:
        raise AnsibleFilterError(f"opennebula_frontend_allow_list: {error}") from None
    restricted: dict[str, Any] = {}
    for name, values in Table(site_text).restricted_attributes().items():
        restricted |= extended(settings, name, values)
    return {"text": site_text, "restricted": restricted}


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"allow_list": allow_list}
