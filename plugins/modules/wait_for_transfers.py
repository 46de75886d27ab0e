"""The module ``b2ct.cloud.wait_for_transfers``. It polls once; its action plugin repeats it."""

from __future__ import annotations

DOCUMENTATION = r"""
module: wait_for_transfers
short_description: Waits until oned can stop without interrupting work on a VM or image
version_added: "0.6.0"
description:
  - Use it right before a task that stops or restarts oned or its database. It shows what it waits
    for, and fails after O(timeout).
  - Returns at once in check mode, and where oned does not run. If oned does not answer, it waits
    for oned's driver scripts.
  - Busy states do not count once oned's drivers have been idle for five seconds.
  - If it is delegated to another host that is unreachable, it only warns.
options:
  timeout:
    description: Seconds to wait.
    type: int
    default: 1800
  ignore:
    description: Stuck transfers, such as V(VM 7) or V(image 3).
    type: list
    elements: str
    default: []
  endpoint:
    description: The URL of this host's oned.
    type: str
    default: http://127.0.0.1:2633/RPC2
  auth_file:
    description: The file with oneadmin's credentials.
    type: path
    default: /var/lib/one/.one/one_auth
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Wait until no VM or image is being copied
  b2ct.cloud.wait_for_transfers:
    timeout: 7200
"""

RETURN = r""" # """

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.transfers import (
    DEFAULT_TIMEOUT_S,
    find,
)

OPTIONS = {
    "timeout": {"type": "int", "default": DEFAULT_TIMEOUT_S},
    "ignore": {"type": "list", "elements": "str", "default": []},
    "endpoint": {"type": "str", "default": DEFAULT_ENDPOINT},
    "auth_file": {"type": "path", "default": DEFAULT_AUTH_FILE},
}


def main() -> None:
    """Report the transfers that stopping oned would interrupt, without waiting for them."""
    module = AnsibleModule(OPTIONS, supports_check_mode=True)
    transfers = find(module.params["endpoint"], module.params["auth_file"])
    module.exit_json(changed=False, transfers=transfers)


if __name__ == "__main__":
    main()
