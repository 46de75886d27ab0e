#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_cluster``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_cluster
short_description: Manages a cluster in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes clusters. The modules for hosts, datastores and networks set the
    clusters of these objects.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
"""

EXAMPLES = r"""
- name: Create the cluster for production
  b2ct.cloud.opennebula_cluster:
    name: production
    template:
      RESERVED_CPU: 10%
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create cluster 'production']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Kind, run


class Cluster(Kind):
    """A cluster."""

    noun = "cluster"
    any_case_keys = frozenset({"ONE_DRS"})

    def allocate_arguments(self) -> tuple[Any, ...]:
        return (self.params["name"],)


def main() -> None:
    """Run the module."""
    run(Cluster, {})


if __name__ == "__main__":
    main()
