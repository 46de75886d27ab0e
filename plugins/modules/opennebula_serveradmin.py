#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_serveradmin``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_serveradmin
short_description: Puts OpenNebula's serveradmin behind b2ct's guard
version_added: "0.4.0"
description:
  - Gives serveradmin the driver C(server_b2ct), and zone 0 the guard's address as its endpoint.
  - If one of them differs, or oned and the services have different passwords of serveradmin, it
    also sets a new password. Restart the web services then.
options:
  endpoint:
    description: Address of oned's XML-RPC interface.
    type: str
    default: http://127.0.0.1:2633/RPC2
  auth_file:
    description: File with oneadmin's credentials. The services' files are in the same directory.
    type: path
    default: /var/lib/one/.one/one_auth
extends_documentation_fragment: [b2ct.cloud.attributes]
"""

EXAMPLES = r"""
- name: Put serveradmin behind the guard
  b2ct.cloud.opennebula_serveradmin:
"""

RETURN = r"""
servers:
  description: The driver of each other enabled account that is meant to act for users, by name.
  type: dict
  returned: success
"""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node import serveradmin
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    OneError,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import ModuleClient


def main() -> None:
    """Make the services that act as serveradmin use the guard, b2ct's proxy for oned.

    The result's ``servers`` has the other accounts that may act for any user.
    """
    module = AnsibleModule(
        argument_spec={
            "endpoint": {"type": "str", "default": DEFAULT_ENDPOINT},
            "auth_file": {"type": "path", "default": DEFAULT_AUTH_FILE},
        },
        supports_check_mode=True,
    )
    try:
        oned = ModuleClient(module.params["endpoint"], module.params["auth_file"])
        changed = bool(serveradmin.guard_mismatches(oned))
        if changed and not module.check_mode:
            serveradmin.put_behind_guard(oned)
        module.exit_json(changed=changed, servers=serveradmin.other_server_accounts(oned))
    except (OneError, OSError) as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
