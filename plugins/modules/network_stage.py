"""The module ``b2ct.cloud.network_stage``: prepares a change of a host's network files."""

from __future__ import annotations

DOCUMENTATION = r"""
module: network_stage
short_description: Compares a host's network files, and prepares their change
description:
  - Compares files with those of the host. Comments and blank lines are ignored, so that a host that
    was installed with b2ct's media needs no change.
  - When files differ, writes the new and the former files and the necessary changes of devices into
    C(/var/lib/b2ct/network/pending). The network itself is not changed.
    C(/usr/libexec/b2ct/network-transaction) applies the change, and undoes it unless it is
    confirmed.
  - Fails when another change waits for confirmation, when a NIC is missing, or when
    another program or file configures the same device.
  - Fails when running VMs would lose an uplink that OpenNebula has put into their bridge.
  - Fails when the change would interrupt the last working link to another member of a running
    cluster (Corosync, Heartbeat, DRBD, Galera, OpenNebula's Raft).
version_added: "0.1.0"
options:
  backend:
    description: Service that configures the network.
    type: str
    required: true
    choices: [networkd, NetworkManager]
  files:
    description: All files with their new content.
    type: list
    elements: dict
    required: true
    suboptions:
      path:
        description: Absolute path of the file.
        type: str
        required: true
      content:
        description: Text of the file.
        type: str
        required: true
      mode:
        description: Permissions in octal.
        type: str
        required: true
  owned:
    description:
      - Patterns of files that the role manages. Matching files that are not in O(files) are
        removed.
    type: list
    elements: str
    required: true
extends_documentation_fragment: [b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Prepare the change
  b2ct.cloud.network_stage:
    backend: networkd
    files:
      - path: /etc/systemd/network/30-b2ct-eno1.network
        mode: "0644"
        content: "[Match]\nName=eno1\n\n[Network]\nAddress=10.20.0.21/24\n"
    owned: [/etc/systemd/network/30-b2ct-*]
"""

RETURN = r"""
id:
  description: ID of the prepared change.
  type: str
  returned: when changed, and not in check mode
changes:
  description: The prepared changes.
  type: list
  elements: str
  returned: always
interrupts_cluster:
  description: The change would interrupt the last working link of a running cluster.
  returned: when it fails for that reason
  type: bool
cut_addresses:
  description: This host's addresses on the cluster links that the change interrupts.
  type: list
  elements: str
  returned: always
needed_addresses:
  description: The peers' addresses on the cluster links that must stay up meanwhile.
  type: list
  elements: str
  returned: always
"""

from collections.abc import Mapping
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.network.change import NetworkFileChange
from ansible_collections.b2ct.cloud.plugins.module_utils.network.refusals import refuse_unsafe
from ansible_collections.b2ct.cloud.plugins.module_utils.network.staging import stage


def module_result(change: NetworkFileChange, change_id: str | None) -> Mapping[str, Any]:
    """Return the module's result.

    ``cut_addresses`` are this host's ends of the cluster links that the change interrupts.
    ``needed_addresses`` are the peers' ends of the links that must stay up meanwhile.
    """
    descriptions = change.descriptions()
    return {
        "changed": bool(descriptions),
        "changes": descriptions,
        "cut_addresses": sorted({link.local for link in change.cut_links}),
        "needed_addresses": sorted({link.remote for link in change.spare_links}),
        "diff": change.diffs(),
        **({"id": change_id} if change_id else {}),
    }


def main() -> None:
    """Validate a change of the host's network files, and stage it without applying it."""
    module = AnsibleModule(
        argument_spec={
            "backend": {
                "type": "str",
                "required": True,
                "choices": ["networkd", "NetworkManager"],
            },
            "files": {
                "type": "list",
                "elements": "dict",
                "required": True,
                "options": {
                    "path": {"type": "str", "required": True},
                    "content": {"type": "str", "required": True},
                    "mode": {"type": "str", "required": True},
                },
            },
            "owned": {"type": "list", "elements": "str", "required": True},
        },
        supports_check_mode=True,
    )
    change = NetworkFileChange(module)
    refuse_unsafe(change)
    change_id = stage(change) if change.descriptions() and not module.check_mode else None
    module.exit_json(**module_result(change, change_id))


if __name__ == "__main__":
    main()
