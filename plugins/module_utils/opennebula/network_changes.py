"""Changes of virtual networks that would disconnect VMs or hosts, or join two networks.

All functions are pure. oned copies a network's driver and bridge into a NIC once, but pushes a new
PHYDEV or VLAN_ID into existing NICs (VirtualNetwork.cc). It never renames a bridge.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.lists import MAX_LISTED, short_list
from ansible_collections.b2ct.cloud.plugins.module_utils.node.network_drivers import UNTAGGED
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import (
    number_of,
    printable,
    text_of,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import ranges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import requested_ranges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of

_TAGGING = frozenset({"802.1Q", "vxlan"})
#: NICs with these drivers can share a network.
_INTERCHANGEABLE = frozenset({*UNTAGGED, "dummy"})
_LONGEST_DEVICE_NAME = 15
_SEE = "see docs/reference/virtual-networks.md, Changing a network"
_DETACH = f"undo the change, or first detach the NICs (onevm nic-detach); {_SEE}"
_RECREATE = f"detach its NICs, delete it (onevnet delete), and deploy again; {_SEE}"


@dataclass(frozen=True)
class Refusal:
    """A change that must not be made.

    ``setting`` is its path below the network, such as ``("attributes", "VLAN_ID")``. ``message``
    is complete: it has the values and what uses them.
    """

    network: str
    setting: tuple[str, ...]
    old: str
    new: str
    message: str
    hint: str
    users: tuple[str, ...] = ()


@dataclass(frozen=True)
class Connection:
    """How a network is connected on the hosts. What oned has yet to choose is empty."""

    driver: str
    bridge: str
    phydev: str
    vlan_id: str

    @classmethod
    def of(cls, network: Element) -> Connection:
        return cls(*(text_of(network, tag) for tag in ("VN_MAD", "BRIDGE", "PHYDEV", "VLAN_ID")))

    @property
    def port(self) -> str:
        """The device that the driver puts into the bridge."""
        if self.driver in _TAGGING:
            return f"{self.phydev}.{self.vlan_id}" if self.phydev and self.vlan_id else ""
        return self.phydev if self.driver in UNTAGGED else ""

    @property
    def has_long_port(self) -> bool:
        """Whether the kernel refuses the name of that device."""
        return self.driver in _TAGGING and len(self.port) > _LONGEST_DEVICE_NAME

    def collides_with(self, other: Connection) -> bool:
        """Whether two networks share a bridge, a port or a tunnel, but not all of them."""
        if not (self.port and other.port):
            return False
        same_bridge = bool(self.bridge) and self.bridge == other.bridge
        same_port = self.port == other.port
        if same_bridge and same_port:
            return (self.driver == "vxlan") != (other.driver == "vxlan")
        same_tunnel = self.driver == other.driver == "vxlan" and self.vlan_id == other.vlan_id
        return same_bridge or same_port or same_tunnel

    def __str__(self) -> str:
        return printable(f"{self.port} ({self.driver}) in the bridge {self.bridge or 'onebr<ID>'}")


class Change:
    """A network as oned has it, and as it is requested.

    :param existing: the answer of ``one.vn.info``, with the leases; None for a new network.
    :param template: the requested attributes as texts, including VN_MAD and BRIDGE.
    :param clusters: the IDs of the requested clusters.
    """

    def __init__(
        self,
        name: str,
        existing: Element | None,
        template: Mapping[str, Any],
        clusters: Collection[int] = (),
    ) -> None:
        self.name = name
        self.is_new = existing is None
        self._existing = Element("VNET") if existing is None else existing
        self._template = template
        self.is_automatic = number_of(self._existing, "VLAN_ID_AUTOMATIC") == 1
        self.clusters = set(clusters or ids_of(self._existing, "CLUSTERS/ID") or [0])
        self.before = Connection.of(self._existing)
        requested = {**self.resets(), **template}
        vlan_id = requested.get("VLAN_ID", self.before.vlan_id)
        self.after = Connection(
            requested.get("VN_MAD") or self.before.driver,
            requested.get("BRIDGE") or self.before.bridge or (vlan_id and f"onebr.{vlan_id}"),
            requested.get("PHYDEV", self.before.phydev),
            vlan_id,
        )

    def resets(self) -> dict[str, str]:
        """Return the defaults of the attributes that the new driver would misread."""
        old = self.before.driver
        new = self._template.get("VN_MAD")
        if old in _TAGGING and new in _INTERCHANGEABLE:
            keys = ("PHYDEV", "MTU") if self.is_automatic else ("PHYDEV", "MTU", "VLAN_ID")
            return dict.fromkeys(keys, "")
        if old in _INTERCHANGEABLE and new in _TAGGING and self._template.get("VLAN_ID"):
            return {"BRIDGE": f"onebr.{self._template['VLAN_ID']}"}
        return {}

    def refusals(self, address_ranges: Iterable[Mapping[str, str]]) -> list[Refusal]:
        """Return what must not be done to this network, whatever the others are."""
        if self.is_new:
            return []
        return [*self._while_in_use(), *self._automatic_id(), *self._smaller_ranges(address_ranges)]

    @property
    def is_rewired(self) -> bool:
        """Whether the network is new, or gets another driver, bridge, device or ID."""
        return self.before != self.after

    @property
    def new_id(self) -> str:
        """The ID with which the driver is about to create another device, if any."""
        has_new_device = self.after.driver in _TAGGING and self.before.port != self.after.port
        return self.after.vlan_id if has_new_device else ""

    def unusable_id(self, reserved_ids: Collection[int]) -> Iterator[Refusal]:
        """Yield the fault of an ID that oned has chosen. Refuse only the edit that causes it."""
        vlan_id = self.before.vlan_id
        if not self.is_automatic or vlan_id != self.after.vlan_id:
            return
        if vlan_id in map(str, reserved_ids):
            fault = f"has the automatic VLAN_ID {vlan_id}, which another network of the site needs"
            yield self._of_id(vlan_id, fault)
        elif self.after.has_long_port:
            fault = f"needs the device {self.after.port}, whose name is too long for the kernel"
            yield self._of_id(vlan_id, fault)

    def collisions(self, others: Iterable[Change]) -> Iterator[Refusal]:
        """Yield a refusal for each network whose bridge or port this one would take."""
        for other in others:
            if other is self or not self.clusters & other.clusters:
                continue
            if self.after.collides_with(other.after):
                yield Refusal(
                    self.name,
                    ("attributes", "VLAN_ID"),
                    self.before.vlan_id,
                    self.after.vlan_id,
                    f"network {self.name!r} needs {self.after}, but network {other.name!r} has"
                    f" {other.after}, so they would be joined, or one would lose its uplink",
                    f"give each its own VLAN_ID and bridge; {_SEE}",
                    (f"network {other.name}",),
                )

    def _while_in_use(self) -> Iterator[Refusal]:
        leases = self._existing.findall("AR_POOL/AR/LEASES/LEASE")
        used = [lease for lease in leases if text_of(lease, "VM") != "-1"]
        if not used:
            return
        before = self.before
        after = self.after
        if before.driver != after.driver and not {before.driver, after.driver} <= _INTERCHANGEABLE:
            yield self._in_use("vn_mad", before.driver, after.driver, used, _DETACH)
        elif before.bridge != after.bridge:
            yield self._in_use("bridge", before.bridge, after.bridge, used, _DETACH)

    def _automatic_id(self) -> Iterator[Refusal]:
        old = self.before.vlan_id
        new = self.after.vlan_id
        wants_automatic = str(self._template.get("AUTOMATIC_VLAN_ID")).upper() in ("YES", "TRUE")
        if wants_automatic and not self.is_automatic:
            fault = "cannot get AUTOMATIC_VLAN_ID: oned assigns an ID only to a new network"
            yield self._of_id("automatic", fault)
        elif self.is_automatic and old != new:
            fault = f"has the automatic VLAN_ID {old}, which oned cannot change to {new}"
            yield self._of_id(new, fault)

    def _of_id(self, new: str, fault: str) -> Refusal:
        old = self.before.vlan_id
        message = f"network {self.name!r} {fault}"
        hint = f"correct site.yml; or, to give it another ID, {_RECREATE}"
        return Refusal(self.name, ("attributes", "VLAN_ID"), old, new, message, hint)

    def _smaller_ranges(self, address_ranges: Iterable[Mapping[str, str]]) -> Iterator[Refusal]:
        unmatched = self._existing.findall("AR_POOL/AR")
        for requested in address_ranges:
            matches = (
                part for part in unmatched if ranges.is_same(requested, ranges.visible(part))
            )
            present = next(matches, None)
            if present is None:
                continue
            unmatched.remove(present)
            size = requested["SIZE"]
            if not size.isdecimal() or int(size) >= int(text_of(present, "SIZE")):
                continue
            leases = present.findall("LEASES/LEASE")
            outside = [lease for lease in leases if _index(lease, present) >= int(size)]
            if outside:
                old = ranges.shown({**requested, "SIZE": text_of(present, "SIZE")})
                hint = "keep the size, or free these addresses (onevm nic-detach, onevnet release)"
                yield self._in_use("ranges", old, ranges.shown(requested), outside, hint)

    def _in_use(
        self, setting: str, old: str, new: str, leases: Iterable[Element], hint: str
    ) -> Refusal:
        users = tuple(dict.fromkeys(map(_holder, leases)))
        message = (
            f"{setting} of network {self.name!r} cannot change from {old!r} to {new!r} while it is"
            f" used by {short_list(users, MAX_LISTED)}"
        )
        return Refusal(self.name, (setting,), old, new, message, hint, users)


def _holder(lease: Element) -> str:
    for tag, noun in (("VM", "VM"), ("VNET", "reservation"), ("VROUTER", "virtual router")):
        if number_of(lease, tag) >= 0:
            return f"{noun} {number_of(lease, tag)}"
    return f"the hold on {text_of(lease, 'IP') or text_of(lease, 'MAC')}"


def _index(lease: Element, address_range: Element) -> int:
    """Return the position of a lease in its range."""
    both = (lease, address_range)
    if text_of(lease, "IP"):
        own, first = (int(ipaddress.ip_address(text_of(part, "IP"))) for part in both)
    else:
        own, first = (int(text_of(part, "MAC").replace(":", ""), 16) for part in both)
    return own - first


def unchanged(networks: Iterable[Element]) -> list[Change]:
    """Return oned's networks as they are. Reservations are left out: users can edit them."""
    return [
        Change(printable(text_of(network, "NAME")), network, {})
        for network in networks
        if number_of(network, "PARENT_NETWORK_ID") < 0
    ]


def refusals(
    pools: Pools, networks: Iterable[Mapping[str, Any]], new_vlans: Iterable[str] = ()
) -> list[Refusal]:
    """Return the changes of a site's virtual networks that must not be made.

    :param networks: the value of ``opennebula_objects_networks``.
    :param new_vlans: the IDs of the VLANs that nodes are about to get.
    """
    refused: list[Refusal] = []
    changes: dict[Change, Collection[int]] = {}  # with the IDs that others need
    unlisted = dict(pools.every("network"))
    cluster_ids = {
        text_of(cluster, "NAME"): number for number, cluster in pools.every("cluster").items()
    }
    for network in networks:
        existing = pools.find("network", network["name"], network.get("owner") or "")
        if existing is not None:
            unlisted.pop(number_of(existing, "ID"), None)
        attributes = dict(network.get("attributes") or {})
        attributes.update({key: network[key] for key in ("vn_mad", "bridge") if network.get(key)})
        template = {key.upper(): str(value) for key, value in attributes.items()}
        # Each cluster that does not exist yet gets a negative ID of its own.
        names = network.get("clusters") or ()
        clusters = [cluster_ids.setdefault(name, -1 - len(cluster_ids)) for name in names]
        change = Change(network["name"], existing, template, clusters)
        refused += change.refusals(requested_ranges(network))
        changes[change] = network.get("reserved_ids") or ()
    others = [*changes, *unchanged(unlisted.values())]
    new_ids = {change.new_id for change in changes}.union(new_vlans)
    for change, reserved_ids in changes.items():
        if change.is_rewired or change.before.vlan_id in new_ids:
            refused += change.unusable_id(reserved_ids)
        if change.is_rewired:
            others.remove(change)
            refused += change.collisions(others)
    return refused
