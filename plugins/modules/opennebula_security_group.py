#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_security_group``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_security_group
short_description: Manages a security group in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes security groups. The option O(rules) replaces all rules of the
    group; their order does not matter.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.owners
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
options:
  description:
    description: Description of the security group.
    type: str
  rules:
    description:
      - All rules of the group, each a mapping with C(protocol) (C(tcp), C(udp), C(icmp), C(icmpv6),
        C(ipsec)
        or C(all)), C(rule_type) (C(inbound) or C(outbound)) and optionally C(range) (ports such as
        C(22,8000:8080)), C(ip) and C(size) (a block of addresses), C(network) (the name of a
        virtual network) and C(icmp_type).
      - Not changed when omitted.
    type: list
    elements: dict
"""

EXAMPLES = r"""
- name: Allow incoming ssh and all outgoing traffic
  b2ct.cloud.opennebula_security_group:
    name: ssh
    rules:
      - {protocol: tcp, rule_type: inbound, range: '22'}
      - {protocol: all, rule_type: outbound}
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create security group 'ssh']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

from typing import Any

from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import OWNERS_OPTION, run
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned


class SecurityGroup(Owned):
    """A security group."""

    noun = "security group"
    unordered_keys = frozenset({"RULE"})

    def requested_template(self) -> dict[str, Any]:
        requested = super().requested_template()
        if self.params["description"] is not None:
            requested.update(texts.normalised({"DESCRIPTION": self.params["description"]}))
        if self.params["rules"] is not None:
            requested["RULE"] = [
                self._normalised_rule(rule, index)
                for index, rule in enumerate(self.params["rules"])
            ]
        return requested

    def _normalised_rule(self, entry: dict[str, Any], index: int) -> dict[str, str]:
        """Return an entry of ``rules`` as a ``RULE`` vector, with the network name as an ID."""
        rule: dict[str, str] = texts.normalised({"RULE": entry}, f"rules[{index}]")["RULE"]
        rule = {key.upper(): value for key, value in rule.items()}
        for key in ("PROTOCOL", "RULE_TYPE"):
            if key in rule:
                rule[key] = rule[key].upper()
        network = rule.pop("NETWORK", None)
        if network is not None:
            rule["NETWORK_ID"] = str(self.lookup.id_of("network", network))
        return rule


def main() -> None:
    """Run the module."""
    run(
        SecurityGroup,
        {
            **OWNERS_OPTION,
            "description": {"type": "str"},
            "rules": {"type": "list", "elements": "dict"},
        },
    )


if __name__ == "__main__":
    main()
