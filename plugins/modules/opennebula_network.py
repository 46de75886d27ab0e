#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_network``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_network
short_description: Manages a virtual network in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes virtual networks, with their clusters, security groups and address
    ranges.
  - Adds an ACL rule that lets all users use each private security group of the network.
  - An address range is identified by its type and first address. Its size and other attributes
    are changed in place; missing ranges are added.
  - Refuses to change the driver or the bridge while NICs use the network, except between C(fw),
    C(bridge) and C(dummy). Also refuses a range that would lose leases, and a bridge or VLAN
    interface that another network uses in another way.
  - A change from C(802.1Q) or C(vxlan) to one of those drivers clears C(PHYDEV), C(VLAN_ID) and
    C(MTU), and the reverse change resets the bridge, unless the task sets them.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.owners
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
  - b2ct.cloud.opennebula.clustered
  - b2ct.cloud.opennebula.waiting
options:
  vn_mad:
    description:
      Network driver, such as C(fw) or C(802.1Q); C(bridge) ignores security groups.
      Required for a new network.
    type: str
  bridge:
    description: Bridge on the hypervisors.
    type: str
  phydev:
    description: NIC or bond on the hypervisors, for drivers that create the bridge.
    type: str
  vlan_id:
    description: VLAN ID; C(automatic) lets oned choose one when it creates the network.
    type: str
  reserved_ids:
    description:
      - VLAN IDs that are used otherwise. If oned has chosen one of them, the module warns. It fails
        if the network is new, or gets another driver, bridge or device.
    type: list
    elements: int
    default: []
  security_groups:
    description:
      - Names of all security groups of the network. Not changed when omitted; a new network has
        C(default).
    type: list
    elements: str
  address_ranges:
    description:
      - Address ranges of the network, each a mapping with C(type) (C(IP4), C(IP6), C(IP4_6),
        C(IP6_STATIC),
        C(IP4_6_STATIC) or C(ETHER)), C(size), and as the type demands C(ip), C(ip6),
        C(prefix_length), C(mac), C(global_prefix), C(ula_prefix) and other attributes.
    type: list
    elements: dict
  purge_address_ranges:
    description:
      - Whether to remove address ranges that are not listed. oned refuses this while they are in
        use.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Create the public network
  b2ct.cloud.opennebula_network:
    name: public
    vn_mad: fw
    bridge: br-public
    clusters: [production]
    security_groups: [ssh]
    address_ranges:
      - {type: IP4, ip: 198.51.100.100, size: 151}
    template:
      NETWORK_ADDRESS: 198.51.100.0
      NETWORK_MASK: 255.255.255.0
      GATEWAY: 198.51.100.1
      DNS: 192.0.2.53
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create network 'public']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

import re
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.clustered import Clustered
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    OWNERS_OPTION,
    WAIT_OPTIONS,
    ChangePlan,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.network_changes import (
    NetworkChange,
    unchanged_networks,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.ranges import AddressRanges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.sharing import (
    share_security_groups,
)

_LOCK_CREATE_STATE = 2
_ERROR_STATE = 5


class Network(Clustered):
    """A virtual network."""

    noun = "network"
    cluster_method_suffix = "vnet"
    any_case_keys = frozenset({"AUTOMATIC_VLAN_ID", "AUTOMATIC_OUTER_VLAN_ID"})
    error_state = _ERROR_STATE
    failure_hint = "correct the cause, remove the network with state: absent, and run this again"
    #: Remembered between the plans of one run: only the second plan sees a new network's VLAN ID.
    _is_rewired = False

    def template(self, element: Element) -> dict[str, Any]:
        """Return the attributes, with automatic VLAN flags and sorted security group IDs."""
        attributes = super().template(element)
        for key in ("VLAN_ID", "OUTER_VLAN_ID"):
            is_automatic = number_of(element, f"{key}_AUTOMATIC") == 1
            attributes[f"AUTOMATIC_{key}"] = "YES" if is_automatic else "NO"
        attributes["SECURITY_GROUPS"] = _sorted_id_list(
            str(attributes.get("SECURITY_GROUPS", "")).split(",")
        )
        return attributes

    def requested_template(self) -> dict[str, Any]:
        """Return the attributes from ``template`` and the driver, VLAN and security options."""
        requested = super().requested_template()
        for key in ("vn_mad", "bridge", "phydev", "vlan_id"):
            if self.params[key]:
                requested.update(texts.normalised({key: self.params[key]}))
        if requested.get("VLAN_ID") == "automatic":
            del requested["VLAN_ID"]
            requested["AUTOMATIC_VLAN_ID"] = "YES"
        groups = self.params["security_groups"]
        if groups is not None:
            group_ids = [self.lookup.id_of("security group", name) for name in groups]
            requested["SECURITY_GROUPS"] = _sorted_id_list(group_ids)
        elif "SECURITY_GROUPS" in requested:
            requested["SECURITY_GROUPS"] = _sorted_id_list(requested["SECURITY_GROUPS"].split(","))
        if "AR" in requested:
            raise OneError("template contains AR", "write its ranges into address_ranges")
        return requested

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return the requested attributes, plus resets of those that a new driver misreads."""
        return {**self._network_change(element).attributes_to_reset(), **self.requested_template()}

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan, or raise OneError if the change would disconnect or join networks.

        A VLAN or bridge conflict is an error only if this run creates the network or changes its
        driver, bridge, device or VLAN ID (``is_rewired``). An existing conflict is only a warning.
        """
        plan = super().plan(element)
        change = self._network_change(element)
        ranges = AddressRanges(self.label, self.params).requested
        refused = change.refusals(ranges)
        conflicts = list(change.refuse_unusable_vlan_id(self.params["reserved_ids"]))
        # Networks that share a bridge are changed one by one; opennebula_record compares them all.
        if (
            change.is_new
            or change.has_automatic_vlan
            or change.before.bridge != change.after.bridge
        ):
            others = unchanged_networks(self.lookup.all_of(self.noun))
            conflicts += change.collisions(
                other for other in others if other.before != change.before
            )
        self._is_rewired |= change.is_rewired
        if self._is_rewired:
            refused += conflicts
        elif conflicts:
            self.lookup.warn(f"{conflicts[0].message}: {conflicts[0].hint}")
        if refused:
            raise OneError(refused[0].message, refused[0].hint)
        return plan

    def _network_change(self, element: Element | None) -> NetworkChange:
        """Return the change from the network's current XML to the task's settings."""
        cluster_names = self.params["clusters"] or ()
        all_clusters = self.lookup.all_of("cluster") if cluster_names else ()
        ids_by_name = {
            text_of(cluster, "NAME"): number_of(cluster, "ID") for cluster in all_clusters
        }
        cluster_ids = [ids_by_name.get(name, -1) for name in cluster_names]
        return NetworkChange(self.params["name"], element, self.requested_template(), cluster_ids)

    def validate_change(self, element: Element) -> None:
        """Refuse to change a network that is in the error state."""
        failure = self.failed(element)
        if failure is not None:
            raise OneError(f"{self.label} has failed: {failure}", self.failure_hint)

    def allocate_arguments(self) -> tuple[Any, ...]:
        attributes: dict[str, Any] = {**self.requested_template(), "NAME": self.params["name"]}
        ranges = AddressRanges(self.label, self.params).requested
        if ranges:
            attributes["AR"] = ranges
        return (texts.compose(attributes), self.initial_cluster_id())

    def plan_extras(self, element: Element) -> ChangePlan:
        plan = AddressRanges(self.label, self.params).plan(element)
        plan.steps += share_security_groups(self.lookup, element)
        return plan

    def requested_extras(self) -> dict[str, Any]:
        return AddressRanges(self.label, self.params).requested_for_diff()

    def pending_reason(self, element: Element) -> str | None:
        if number_of(element, "STATE") == _LOCK_CREATE_STATE:
            return "oned is still creating it"
        return None

    def check_deletion(self, element: Element) -> None:
        if number_of(element, "STATE") == _ERROR_STATE and not self.params["wait"]:
            raise OneError(f"{self.label} cannot be removed: {self.failed(element)}")


def _sorted_id_list(values: list[Any]) -> str:
    """Return the valid IDs of a list, sorted and comma-separated, without duplicates."""
    valid_ids = {
        int(value) for value in values if re.fullmatch("-?[0-9]{1,10}", str(value).strip())
    }
    return ",".join(str(value) for value in sorted(valid_ids))


def main() -> None:
    """Run the module."""
    run(
        Network,
        {
            **OWNERS_OPTION,
            **WAIT_OPTIONS,
            "vn_mad": {"type": "str"},
            "bridge": {"type": "str"},
            "phydev": {"type": "str"},
            "vlan_id": {"type": "str"},
            "reserved_ids": {"type": "list", "elements": "int", "default": []},
            "security_groups": {"type": "list", "elements": "str"},
            "address_ranges": {"type": "list", "elements": "dict"},
            "purge_address_ranges": {"type": "bool", "default": False},
        },
    )


if __name__ == "__main__":
    main()
