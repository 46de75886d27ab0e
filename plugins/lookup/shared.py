"""The lookup ``b2ct.cloud.shared``: a long value that the inventory stores once for all hosts."""

from __future__ import annotations

DOCUMENTATION = r"""
name: shared
short_description: Returns a long value that many hosts of a site share
version_added: "0.1.0"
description:
  - Some variables have an entry for each node or user, such as C(base_hosts). If they have more
    than 32, the inventory plugin P(b2ct.cloud.site#inventory) sets them to a call of this lookup,
    so that the inventory does not grow with the square of the nodes.
  - In your own playbooks, use the variable, not this lookup.
options:
  _terms:
    description: Name of the value.
    type: list
    elements: str
    required: true
  site:
    description: Path of the C(site.yml).
    type: str
    required: true
  variant:
    description: Which one, if several values have the name.
    type: int
    default: 0
  without:
    description: Entries to leave out of a list, such as the host's own address.
    type: list
    elements: str
    default: []
author:
  - The b2ct maintainers
requirements:
  - the Python package b2ct, in the same Python as Ansible
"""

EXAMPLES = r"""
- name: Show what base_hosts stands for at a large site
  ansible.builtin.debug:
    msg: "{{ lookup('b2ct.cloud.shared', 'base_hosts', site=b2ct_site_file) }}"
"""

RETURN = r"""
_raw:
  description: The list or mapping.
  type: list
  elements: raw
"""

from typing import Any

from ansible.errors import AnsibleLookupError
from ansible.inventory.data import InventoryData
from ansible.plugins.loader import inventory_loader
from ansible.plugins.lookup import LookupBase
from ansible_collections.b2ct.cloud.plugins.plugin_utils.b2ct_package import require_b2ct


class LookupModule(LookupBase):
    """Reads the values that the inventory plugin has stored."""

    def run(self, terms: list[str], variables: Any = None, **kwargs: Any) -> list[Any]:  # noqa: ANN401
        """Return the shared value that the inventory stores under each name in ``terms``."""
        require_b2ct("the lookup b2ct.cloud.shared")
        from b2ct.plugin_api import STORES

        self.set_options(direct=kwargs)
        site_file = str(self.get_option("site"))
        if site_file not in STORES:  # the inventory is the saved output of ansible-inventory
            inventory_loader.get("b2ct.cloud.site").parse(InventoryData(), self._loader, site_file)
        try:
            variant, without = self.get_option("variant"), self.get_option("without")
            return [STORES[site_file].value(str(name), variant, without) for name in terms]
        except LookupError:
            raise AnsibleLookupError(
                f"{site_file} has no shared value {', '.join(terms)}; use that file as"
                " the inventory, with its vault password"
            ) from None
