"""The module ``b2ct.cloud.deployed``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: deployed
short_description: Refuses a new value for a setting whose deployed value is in use
version_added: "0.5.0"
description:
  - Compares each given option with what the host runs, and fails if applying it would lose data
    or split a cluster. It changes nothing. C(b2ct deploy) applies the same rules to all nodes
    before its first stage.
options:
  hostname: {description: The host name., type: str}
  groups: {description: The host's groups in a site's inventory., type: list, elements: str}
  nat: {description: Whether the host is in the NAT network of VMs., type: bool}
  isolation:
    description: Subnets that VMs would lose by default, if the admin has not chosen.
    type: list
    elements: str
  drops_vlan_tags: {description: Whether VMs would lose their VLAN tags unasked., type: bool}
  unfiltered_nics:
    description: The C(accepted) risks, the PCI IDs in C(passthrough), and C(virtual_functions).
    type: dict
  pair_engine: {description: C(heartbeat) or C(pacemaker)., type: str}
  pair_links: {description: As C(pair_heartbeat_links)., type: list, elements: dict}
  pair_volumes: {description: As C(pair_heartbeat_volumes)., type: list, elements: dict}
  pair_units: {description: As C(pair_heartbeat_units)., type: list, elements: str}
  drbd_nodes: {description: As in the role C(drbd)., type: list, elements: dict}
  drbd_resources: {description: As in the role C(drbd)., type: list, elements: dict}
  cluster_name: {description: As in the role C(cluster)., type: str}
  cluster_members: {description: As in the role C(cluster)., type: dict}
  cluster_arbitrator_address: {description: As in the role C(cluster)., type: str}
  san:
    description: The SAN's C(driver) and C(volume_group), and C(name) and C(mount) of its GFS2.
    type: dict
  ceph: {description: The C(fsid) and the C(pools) of Ceph., type: dict}
  galera_name: {description: The name of the Galera cluster., type: str}
  datastore_location: {description: The setting of oned.conf; empty if it is not set., type: str}
  find_vms: {description: The datastore directory in which to look for RV(vms)., type: str}
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Refuse Pacemaker while Heartbeat runs
  b2ct.cloud.deployed:
    pair_engine: pacemaker
"""

RETURN = r"""
ca_key: {description: A digest of the host's CA key., returned: success, type: str}
is_site_ca: {description: Whether that CA is the trusted one., returned: success, type: bool}
has_cloud: {description: Whether oned has been started here., returned: success, type: bool}
database_server: {description: The MariaDB server in oned.conf., returned: success, type: str}
vms: {description: The VMs that run or have files here., returned: success, type: str}
drbd_minors: {description: DRBD's minors by resource., returned: success, type: dict}
drbd_node_ids: {description: DRBD 9's node IDs by host name., returned: success, type: dict}
lvs_marks: {description: The firewall marks of LVS by service., returned: success, type: dict}
relay_ports: {description: The tunnel's ports by cache address., returned: success, type: dict}
update_window: {description: The start of automatic updates., returned: success, type: str}
cluster_ids: {description: The deployed IDs of O(cluster_members)., returned: success, type: dict}
pair_volumes:
  description: O(pair_volumes) with their deployed devices and order.
  returned: success
  type: list
  elements: dict
"""

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.deployed import compare
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.deployed.rules import (
    PROCEDURES,
    Edit,
)

_OPTIONS: dict[str, Any] = {
    "hostname": {"type": "str"},
    "groups": {"type": "list", "elements": "str"},
    "nat": {"type": "bool"},
    "isolation": {"type": "list", "elements": "str"},
    "drops_vlan_tags": {"type": "bool"},
    "unfiltered_nics": {"type": "dict"},
    "pair_engine": {"type": "str"},
    "pair_links": {"type": "list", "elements": "dict"},
    "pair_volumes": {"type": "list", "elements": "dict"},
    "pair_units": {"type": "list", "elements": "str"},
    "drbd_nodes": {"type": "list", "elements": "dict"},
    "drbd_resources": {"type": "list", "elements": "dict"},
    "cluster_name": {"type": "str"},
    "cluster_members": {"type": "dict"},
    "cluster_arbitrator_address": {"type": "str"},
    "san": {"type": "dict"},
    "ceph": {"type": "dict"},
    "galera_name": {"type": "str"},
    "datastore_location": {"type": "str"},
    "find_vms": {"type": "str"},
}


def main() -> None:
    """Compare the given settings with what this node runs, and change nothing.

    Fail if applying a changed setting (``edits``) would lose data or split a cluster. Otherwise
    return the deployed values.
    """
    module = AnsibleModule(_OPTIONS, supports_check_mode=True)
    result = compare(module.params)
    refusals = [str(Edit(**edit)) for edit in result.pop("edits")]
    if refusals:
        module.fail_json(msg=f"{'; '.join(refusals)}. Undo the edit, or see {PROCEDURES}")
    module.exit_json(changed=False, **result)


if __name__ == "__main__":
    main()
