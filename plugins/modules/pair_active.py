"""The module ``b2ct.cloud.pair_active``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: pair_active
short_description: Tells whether this host is the active node of an HA pair
version_added: "0.3.0"
description:
  - The active node is the one that has the virtual IP (VIP), with Heartbeat and with Pacemaker.
options:
  address:
    description: The VIP of the HA pair, without a prefix length.
    type: str
    required: true
  expected:
    description: Whether this host was active earlier. The task fails if that has changed.
    type: bool
    version_added: "0.6.0"
extends_documentation_fragment: [b2ct.cloud.attributes.no_diff]
"""

EXAMPLES = r"""
- name: Check whether the services run here
  b2ct.cloud.pair_active:
    address: 10.20.0.10
  register: pair
"""

RETURN = r"""
active:
  description: Whether this host has the VIP.
  returned: success
  type: bool
"""

from ansible.module_utils.basic import AnsibleModule


def main() -> None:
    """Report whether this node has the HA pair's VIP; fail if that is not as expected."""
    options = {"address": {"type": "str", "required": True}, "expected": {"type": "bool"}}
    module = AnsibleModule(options, supports_check_mode=True)
    query = ["ip", "-oneline", "address", "show", "to", module.params["address"]]
    _, output, _ = module.run_command(query, check_rc=True)
    active = bool(output.strip())
    if module.params["expected"] not in (None, active):
        module.fail_json(
            msg="the services of the HA pair have moved during this run. Wait until one node has"
            " the VIP (b2ct ha status), then run the same command again"
        )
    module.exit_json(changed=False, active=active)


if __name__ == "__main__":
    main()
