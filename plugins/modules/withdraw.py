#!/usr/bin/python
"""The module ``b2ct.cloud.withdraw``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: withdraw
short_description: Revokes access that b2ct granted, once the site no longer grants it
description:
  - Locks former admins and former users of the batch queue, removes former keys of admins, and
    stops services that have left the node. Deletes no account and no data.
  - Kills the processes of an account that it locks.
  - Never locks the account that Ansible logs in with, nor any admin while none of O(admins) has an
    account with a key.
  - Notes the present admins in C(/var/lib/b2ct/admins).
version_added: "0.3.0"
options:
  admins:
    description: All admins, each with C(name) and C(ssh_keys). Without any, no admin is locked.
    type: list
    elements: dict
    default: []
  batch_users:
    description: All users of the batch queue, each with C(name). If omitted, no user is locked.
    type: list
    elements: dict
  groups:
    description: The node's groups in the inventory of a site. If omitted, no service is stopped.
    type: list
    elements: str
  gateway:
    description: Whether the node is a NAT gateway for VMs.
    type: bool
    default: true
  switches:
    description: >-
      Variables of other roles that switch a service on, each true or false. A service whose
      variable is omitted is not stopped.
    type: dict
    default: {}
  pair_units:
    description: >-
      The units that the node's HA pair should start. Other units are removed from the HA pair if
      their service has left the node. Without O(groups), all other units are removed.
    type: list
    elements: str
  login:
    description: The account that Ansible logs in with, if sudo does not tell it.
    type: str
    default: ""
extends_documentation_fragment: [b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Lock former admins
  b2ct.cloud.withdraw:
    admins: "{{ base_admins }}"
"""

RETURN = r"""
withdrawn:
  description: Kind and name of all that was withdrawn, such as C(admin bob).
  type: list
  elements: str
  returned: success
standing:
  description: The access that cannot be withdrawn now, with the reasons.
  type: list
  elements: str
  returned: success
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.leftovers.accounts import record_admins
from ansible_collections.b2ct.cloud.plugins.module_utils.leftovers.node import RefusedError
from ansible_collections.b2ct.cloud.plugins.module_utils.leftovers.search import find_leftovers


def main() -> None:
    """Revoke the access that site.yml no longer grants on this node.

    Lock former admins and batch users, remove former keys, and stop services that have left the
    node. What cannot be revoked safely, such as Ansible's own login, is reported in ``standing``
    with the reason.
    """
    module = AnsibleModule(
        argument_spec={
            "admins": {"type": "list", "elements": "dict", "default": []},
            "batch_users": {"type": "list", "elements": "dict"},
            "groups": {"type": "list", "elements": "str"},
            "gateway": {"type": "bool", "default": True},
            "switches": {"type": "dict", "default": {}},
            "pair_units": {"type": "list", "elements": "str"},
            "login": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    site = {
        **module.params["switches"],
        "base_admins": module.params["admins"],
        "batch_users": module.params["batch_users"],
        "group_names": module.params["groups"],
        "vm_network_gateway": module.params["gateway"],
        "pair_units": module.params["pair_units"],
        "ansible_user": module.params["login"],
        # In check mode the accounts of new admins do not exist yet.
        "foreseen": module.check_mode,
    }
    # Leave an admin's units to the HA pair's role, which has the final list of them.
    deferred_kind = "resource" if module.params["groups"] else ""
    access_items = [
        item for item in find_leftovers(site) if item.access and item.kind != deferred_kind
    ]
    removable = [item for item in access_items if not item.blocked]
    if not module.check_mode:
        try:
            for item in removable:
                item.remove()
            record_admins(module.params["admins"])
        except (RefusedError, OSError) as error:
            module.fail_json(msg=str(error))
    withdrawn = [f"{item.kind} {item.name}" for item in removable]
    module.exit_json(
        changed=bool(removable),
        withdrawn=withdrawn,
        standing=[
            f"{item.name} is not {'stopped' if item.kind == 'service' else 'locked'}:"
            f" {item.blocked}"
            for item in access_items
            if item.blocked
        ],
        diff={"before": "".join(f"{line}\n" for line in withdrawn), "after": ""},
    )


if __name__ == "__main__":
    main()
