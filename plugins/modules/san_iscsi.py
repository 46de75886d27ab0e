"""The module ``b2ct.cloud.san_iscsi``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: san_iscsi
short_description: Logs in to iSCSI targets
version_added: "0.5.0"
description:
  - Logs in to each target over each portal that offers it. An array may offer all targets on all
    portals, or one target on each.
  - Fails if a portal offers none of the targets, or if no portal offers one of them.
options:
  portals:
    description: Addresses or names of the portals, with a port unless it is 3260.
    type: list
    elements: str
    required: true
  targets:
    description: Names of the targets.
    type: list
    elements: str
    required: true
extends_documentation_fragment:
  - b2ct.cloud.attributes.no_diff
"""

EXAMPLES = r"""
- name: Log in to the array
  b2ct.cloud.san_iscsi:
    portals: [192.0.2.101, 192.0.2.102]
    targets: [iqn.2001-04.org.example:port-a, iqn.2001-04.org.example:port-b]
"""

RETURN = r"""
logins:
  description: New logins, each with C(portal) and C(target).
  type: list
  elements: dict
  returned: success
"""


from dataclasses import asdict

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import SanError, run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_iscsi import (
    discovery_command,
    missing_logins,
)


def main() -> None:
    """Log in to each iSCSI target that a portal offers and that has no session yet."""
    string_list_option = {"type": "list", "elements": "str", "required": True}
    module = AnsibleModule(
        argument_spec={"portals": string_list_option, "targets": string_list_option},
        supports_check_mode=True,
    )
    try:
        logins = missing_logins(run, module.params["portals"], module.params["targets"])
    except SanError as error:
        if module.check_mode:
            # The array may admit the node only with the initiator name that a real run sets.
            module.exit_json(changed=True, logins=[], msg=str(error))
        module.fail_json(msg=str(error))
    if not module.check_mode:
        for portal in dict.fromkeys(login.portal for login in logins):
            module.run_command(discovery_command(portal), check_rc=True)
        for login in logins:
            node_options = [
                "--mode",
                "node",
                "--targetname",
                login.target,
                "--portal",
                login.portal,
            ]
            module.run_command(["iscsiadm", *node_options, "--login"], check_rc=True)
    module.exit_json(changed=bool(logins), logins=[asdict(login) for login in logins])


if __name__ == "__main__":
    main()
