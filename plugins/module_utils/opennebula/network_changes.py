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

from ..node.lists import MAX_LISTED, short_list
from ..node.network_drivers import UNTAGGED
from ..node.user_text import (
    number_of,
    printable,
    text_of,
)
from . import ranges
from .pools import Pools
from .record import requested_ranges
from .xml import ids_of

_TAGGING_DRIVERS = frozenset({"802.1Q", "vxlan"})
#: NICs with these drivers can share a network.
_INTERCHANGEABLE_DRIVERS = frozenset({*UNTAGGED, "dummy"})
_MAX_DEVICE_NAME_LENGTH = 15
_SEE_DOCS = "see docs/reference/virtual-networks.md, Changing a network"
_DETACH_HINT = f"undo the change, or first detach the NICs (onevm nic-detach); {_SEE_DOCS}"
_RECREATE_HINT = f"detach its NICs, delete it (onevnet delete), and deploy again; {_SEE_DOCS}"


@dataclass(frozen=True)
class Refusal:
    """A network change that b2ct refuses, and why.

    ``setting`` is the path below the network in site.yml, such as ``("attributes", "VLAN_ID")``.
    ``message`` is self-contained: it has the old and new values, and names what uses them.
    """

    network: str
    setting: tuple[str, ...]
    old: str
    new: str
    message: str
    hint: str
    users: tuple[str, ...] = ()


@dataclass(frozen=True)
class NetworkWiring:
    """A network's driver, bridge, device and VLAN ID; empty where oned has yet to choose."""

    driver: str
    bridge: str
    phydev: str
    vlan_id: str

    @classmethod
    def from_xml(cls, network: Element) -> NetworkWiring:
        return cls(*(text_of(network, tag) for tag in ("VN_MAD", "BRIDGE", "PHYDEV", "VLAN_ID")))

    @property
    def port(self) -> str:
        """The device that the driver adds to the bridge, such as ``eth0.100``; "" if none."""
        if self.driver in _TAGGING_DRIVERS:
            return f"{self.phydev}.{self.vlan_id}" if self.phydev and self.vlan_id else ""
        return self.phydev if self.driver in UNTAGGED else ""

    @property
    def port_name_too_long(self) -> bool:
        """Whether the VLAN device's name is too long for the kernel."""
        return self.driver in _TAGGING_DRIVERS and len(self.port) > _MAX_DEVICE_NAME_LENGTH

    def collides_with(self, other: NetworkWiring) -> bool:
        """Return whether two networks share some, but not all, of bridge, port and VXLAN ID.

        They would then be joined by accident, or one would lose its uplink. Two networks with the
        same wiring are fine.
        """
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


class NetworkChange:
    """The change from a network as oned has it to the network as requested.

    :param existing: the result of ``one.vn.info``, with the leases; None for a new network.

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
        """Work out the network's wiring ``before`` and ``after`` the change.

        What the request omits stays as it is. Without any cluster, the network is in the default
        cluster 0.
        """
        self.name = name
        self.is_new = existing is None
        self._existing = Element("VNET") if existing is None else existing
        self._template = template
        self.has_automatic_vlan = number_of(self._existing, "VLAN_ID_AUTOMATIC") == 1
        self.clusters = set(clusters or ids_of(self._existing, "CLUSTERS/ID") or [0])
        self.before = NetworkWiring.from_xml(self._existing)
        requested = {**self.attributes_to_reset(), **template}
        vlan_id = requested.get("VLAN_ID", self.before.vlan_id)
        self.after = NetworkWiring(
            requested.get("VN_MAD") or self.before.driver,
            requested.get("BRIDGE") or self.before.bridge or (vlan_id and f"onebr.{vlan_id}"),
            requested.get("PHYDEV", self.before.phydev),
            vlan_id,
        )

    def attributes_to_reset(self) -> dict[str, str]:
        """Return new values for the attributes that a changed driver would misinterpret.

        When a network stops tagging (802.1Q, VXLAN), its device, MTU and manual VLAN ID are
        cleared. When it starts tagging, it gets a bridge named after the VLAN ID.
        """
        old = self.before.driver
        new = self._template.get("VN_MAD")
        if old in _TAGGING_DRIVERS and new in _INTERCHANGEABLE_DRIVERS:
            keys = ("PHYDEV", "MTU") if self.has_automatic_vlan else ("PHYDEV", "MTU", "VLAN_ID")
            return dict.fromkeys(keys, "")
        if (
            old in _INTERCHANGEABLE_DRIVERS
            and new in _TAGGING_DRIVERS
            and self._template.get("VLAN_ID")
        ):
            return {"BRIDGE": f"onebr.{self._template['VLAN_ID']}"}
        return {}

    def refusals(self, address_ranges: Iterable[Mapping[str, str]]) -> list[Refusal]:
        """Return the refused changes of this network that do not depend on other networks."""
        if self.is_new:
            return []
        return [
            *self._refuse_rewiring_in_use(),
            *self._refuse_automatic_vlan(),
            *self._refuse_shrunk_ranges(address_ranges),
        ]

    @property
    def is_rewired(self) -> bool:
        """Whether the network is new, or gets another driver, bridge, device or VLAN ID."""
        return self.before != self.after

    @property
    def new_vlan_id(self) -> str:
        """The VLAN ID for which the driver is about to create a new device; "" if none."""
        has_new_device = (
            self.after.driver in _TAGGING_DRIVERS and self.before.port != self.after.port
        )
        return self.after.vlan_id if has_new_device else ""

    def refuse_unusable_vlan_id(self, reserved_ids: Collection[int]) -> Iterator[Refusal]:
        """Yield a refusal if the network's automatic VLAN ID cannot be used.

        That is so if another network needs the ID (``reserved_ids``), or if it makes the device
        name too long. Call this only for an edit that causes the conflict.
        """
        vlan_id = self.before.vlan_id
        if not self.has_automatic_vlan or vlan_id != self.after.vlan_id:
            return
        if vlan_id in map(str, reserved_ids):
            fault = f"has the automatic VLAN_ID {vlan_id}, which another network of the site needs"
            yield self._vlan_refusal(vlan_id, fault)
        elif self.after.port_name_too_long:
            fault = f"needs the device {self.after.port}, whose name is too long for the kernel"
            yield self._vlan_refusal(vlan_id, fault)

    def collisions(self, others: Iterable[NetworkChange]) -> Iterator[Refusal]:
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
                    f"give each its own VLAN_ID and bridge; {_SEE_DOCS}",
                    (f"network {other.name}",),
                )

    def _refuse_rewiring_in_use(self) -> Iterator[Refusal]:
        """Yield a refusal if the driver or bridge changes while the network has leases.

        Addresses on hold (``VM`` is -1) do not count. A change between interchangeable drivers is
        allowed.
        """
        leases = self._existing.findall("AR_POOL/AR/LEASES/LEASE")
        active_leases = [lease for lease in leases if text_of(lease, "VM") != "-1"]
        if not active_leases:
            return
        before = self.before
        after = self.after
        if (
            before.driver != after.driver
            and not {before.driver, after.driver} <= _INTERCHANGEABLE_DRIVERS
        ):
            yield self._in_use_refusal(
                "vn_mad", before.driver, after.driver, active_leases, _DETACH_HINT
            )
        elif before.bridge != after.bridge:
            yield self._in_use_refusal(
                "bridge", before.bridge, after.bridge, active_leases, _DETACH_HINT
            )

    def _refuse_automatic_vlan(self) -> Iterator[Refusal]:
        """Yield a refusal for making the VLAN ID automatic, or changing an automatic one."""
        old = self.before.vlan_id
        new = self.after.vlan_id
        wants_automatic = str(self._template.get("AUTOMATIC_VLAN_ID")).upper() in ("YES", "TRUE")
        if wants_automatic and not self.has_automatic_vlan:
            fault = "cannot get AUTOMATIC_VLAN_ID: oned assigns an ID only to a new network"
            yield self._vlan_refusal("automatic", fault)
        elif self.has_automatic_vlan and old != new:
            fault = f"has the automatic VLAN_ID {old}, which oned cannot change to {new}"
            yield self._vlan_refusal(new, fault)

    def _vlan_refusal(self, new_id: str, fault: str) -> Refusal:
        """Return the refusal of a VLAN ID. ``fault`` continues "network NAME …"."""
        old_id = self.before.vlan_id
        message = f"network {self.name!r} {fault}"
        hint = f"correct site.yml; or, to give it another ID, {_RECREATE_HINT}"
        return Refusal(self.name, ("attributes", "VLAN_ID"), old_id, new_id, message, hint)

    def _refuse_shrunk_ranges(
        self, address_ranges: Iterable[Mapping[str, str]]
    ) -> Iterator[Refusal]:
        """Yield a refusal for each address range that would shrink past one of its leases."""
        unmatched = self._existing.findall("AR_POOL/AR")
        for requested in address_ranges:
            matches = (
                candidate
                for candidate in unmatched
                if ranges.is_same_range(requested, ranges.settable_attributes(candidate))
            )
            current = next(matches, None)
            if current is None:
                continue
            unmatched.remove(current)
            size = requested["SIZE"]
            if not size.isdecimal() or int(size) >= int(text_of(current, "SIZE")):
                continue
            leases = current.findall("LEASES/LEASE")
            cut_off_leases = [
                lease for lease in leases if _lease_index(lease, current) >= int(size)
            ]
            if cut_off_leases:
                old_range = ranges.describe_range({**requested, "SIZE": text_of(current, "SIZE")})
                hint = "keep the size, or free these addresses (onevm nic-detach, onevnet release)"
                yield self._in_use_refusal(
                    "ranges", old_range, ranges.describe_range(requested), cut_off_leases, hint
                )

    def _in_use_refusal(
        self, setting: str, old: str, new: str, leases: Iterable[Element], hint: str
    ) -> Refusal:
        """Return the refusal of a changed setting, naming the holders of the affected leases."""
        users = tuple(dict.fromkeys(map(_lease_holder, leases)))
        message = (
            f"{setting} of network {self.name!r} cannot change from {old!r} to {new!r} while it is"
            f" used by {short_list(users, MAX_LISTED)}"
        )
        return Refusal(self.name, (setting,), old, new, message, hint, users)


def _lease_holder(lease: Element) -> str:
    """Describe who holds a lease: a VM, a reservation, a virtual router or a hold."""
    for tag, noun in (("VM", "VM"), ("VNET", "reservation"), ("VROUTER", "virtual router")):
        if number_of(lease, tag) >= 0:
            return f"{noun} {number_of(lease, tag)}"
    return f"the hold on {text_of(lease, 'IP') or text_of(lease, 'MAC')}"


def _lease_index(lease: Element, address_range: Element) -> int:
    """Return the position of a lease in its range."""
    elements = (lease, address_range)
    if text_of(lease, "IP"):
        lease_address, first_address = (
            int(ipaddress.ip_address(text_of(element, "IP"))) for element in elements
        )
    else:
        lease_address, first_address = (
            int(text_of(element, "MAC").replace(":", ""), 16) for element in elements
        )
    return lease_address - first_address


def unchanged_networks(networks: Iterable[Element]) -> list[NetworkChange]:
    """Wrap existing networks as changes that change nothing, for the collision check.

    Reservations are skipped, because users can edit them.
    """
    return [
        NetworkChange(printable(text_of(network, "NAME")), network, {})
        for network in networks
        if number_of(network, "PARENT_NETWORK_ID") < 0
    ]


def refusals(
    pools: Pools, networks: Iterable[Mapping[str, Any]], new_vlans: Iterable[str] = ()
) -> list[Refusal]:
    """Return the changes of a site's virtual networks that must not be made.

    Check each network by itself first. Then check each new or rewired one for collisions with all
    others, including those that site.yml does not list.

    :param networks: the value of ``opennebula_objects_networks``.

    :param new_vlans: the IDs of the VLANs that nodes are about to get.
    """
    refused: list[Refusal] = []
    changes: dict[NetworkChange, Collection[int]] = {}  # values: VLAN IDs that other networks need
    unlisted = dict(pools.all_of("network"))
    cluster_ids = {
        text_of(cluster, "NAME"): cluster_id
        for cluster_id, cluster in pools.all_of("cluster").items()
    }
    for network in networks:
        existing = pools.find("network", network["name"], network.get("owner") or "")
        if existing is not None:
            unlisted.pop(number_of(existing, "ID"), None)
        attributes = dict(network.get("attributes") or {})
        attributes.update({key: network[key] for key in ("vn_mad", "bridge") if network.get(key)})
        template = {key.upper(): str(value) for key, value in attributes.items()}
        # Each cluster that does not exist yet gets a negative ID of its own.
        cluster_names = network.get("clusters") or ()
        clusters = [cluster_ids.setdefault(name, -1 - len(cluster_ids)) for name in cluster_names]
        change = NetworkChange(network["name"], existing, template, clusters)
        refused += change.refusals(requested_ranges(network))
        changes[change] = network.get("reserved_ids") or ()
    others = [*changes, *unchanged_networks(unlisted.values())]
    new_vlan_ids = {change.new_vlan_id for change in changes}.union(new_vlans)
    for change, reserved_ids in changes.items():
        if change.is_rewired or change.before.vlan_id in new_vlan_ids:
            refused += change.refuse_unusable_vlan_id(reserved_ids)
        if change.is_rewired:
            others.remove(change)
            refused += change.collisions(others)
    return refused
