"""The lookup ``b2ct.cloud.nodes``: the hosts of an inventory that belong to b2ct."""

from __future__ import annotations

DOCUMENTATION = r"""
name: nodes
short_description: Returns the hosts that b2ct manages
version_added: "0.7.0"
description:
  - The nodes are the hosts of the group C(b2ct_nodes), which a C(site.yml) fills. If a plain
    inventory lacks that group, they are the hosts of C(control), C(hypervisor) and C(cache).
  - Every play of this collection selects its hosts with this lookup, so it leaves other hosts
    alone, even in a group such as C(database).
  - In the C(hosts) of a play, the lookup fails if the inventory has no nodes, or if Ansible could
    not read a C(site.yml) among its sources. It also fails if a node is in a retired group.
options:
  _terms:
    description:
      - Return only the nodes that are in one of these groups.
      - With C(&) before a group's name, they must be in that group, too.
    type: list
    elements: str
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Work on the front-ends and hypervisors
  hosts: "{{ query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
  tasks:
    - name: Check that they answer
      ansible.builtin.ping:
"""

RETURN = r"""
_raw:
  description: The names of the hosts.
  type: list
  elements: str
"""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ansible import context
from ansible.errors import AnsibleLookupError
from ansible.plugins.lookup import LookupBase
from ansible_collections.b2ct.cloud.plugins.module_utils import retired

_NODES_GROUP = "b2ct_nodes"
_ROLE_GROUPS = ("control", "hypervisor", "cache")


def _members(groups: Mapping[str, Sequence[str]], names: Iterable[str]) -> list[str]:
    """Return the hosts of the named groups in order, each once."""
    hosts: list[str] = []
    for name in names:
        hosts += groups.get(name, ())
    return list(dict.fromkeys(hosts))


def _refuse_unread_site(sources: Iterable[str]) -> None:
    """Raise an error for a site file. Ansible only warns about one that is not valid YAML."""
    for source in map(Path, sources):
        file = source / "site.yml" if source.is_dir() else source
        if not file.is_file():
            continue
        lines = file.read_bytes().splitlines()
        if any(b"plugin" in line and b"b2ct.cloud" in line for line in lines):
            raise AnsibleLookupError(f"Ansible could not read {file}; run: b2ct check {file}")


def _refuse_retired_groups(groups: Mapping[str, Sequence[str]], nodes: Iterable[str]) -> None:
    """Raise an error if a node is in a retired group, which no play selects."""
    for name in retired.GROUPS:
        if set(groups.get(name, ())).intersection(nodes):
            raise AnsibleLookupError("; ".join(retired.refusal(name)))


class LookupModule(LookupBase):
    """Selects b2ct's nodes from the inventory's groups."""

    def run(self, terms: list[str], variables: Any = None, **_: Any) -> list[str]:  # noqa: ANN401
        """Return the nodes that are in the groups ``terms``; without any, all nodes."""
        groups = variables["groups"]
        has_nodes_group = _NODES_GROUP in groups
        nodes = _members(groups, [_NODES_GROUP] if has_nodes_group else _ROLE_GROUPS)
        is_for_play = "inventory_hostname" not in variables
        if is_for_play:
            _refuse_retired_groups(groups, nodes)
        if is_for_play and not has_nodes_group:
            _refuse_unread_site(variables.get("ansible_inventory_sources", ()))
        # ansible-lint checks the syntax without an inventory.
        if is_for_play and not nodes and not context.CLIARGS.get("syntax"):
            raise AnsibleLookupError(
                "the inventory has no nodes of b2ct; pass a site.yml that b2ct check accepts with"
                f" -i, or list them in the group {_NODES_GROUP}"
            )
        allowed = set(nodes)
        alternatives = []
        for term in terms:
            if term.startswith("&"):
                allowed.intersection_update(groups.get(term[1:], ()))
            else:
                alternatives.append(term)
        candidates = _members(groups, alternatives) if alternatives else nodes
        return [host for host in candidates if host in allowed]
