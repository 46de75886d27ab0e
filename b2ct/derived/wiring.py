"""How OpenNebula's network drivers connect a virtual network on the hypervisors.

This follows the drivers' source (``src/vnm_mad/remotes``, releases 6.10 to 7.4). A driver creates
the bridge if it is missing, and adds a port to it. When the last VM leaves, the driver deletes
both, whoever created them, unless the network's ``CONF`` has ``keep_empty_bridge``.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final, TypeVar

from b2ct.derived.cloud_resolved import (
    VXLAN_OVERHEAD_BYTES,
    bridge_of,
    guest_mtu,
    nat_network,
    virtual_networks,
)
from b2ct.derived.interfaces import interfaces
from b2ct.derived.once import cache_per_site
from b2ct.errors import B2ctError
from b2ct.model.opennebula.cloud import VLAN, VXLAN, CloudNetwork
from b2ct.model.ports import ONE_VXLAN_PORT
from b2ct.model.resolved import Link
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.shared.network.devices import Interface, Layer
from b2ct.shared.node.network_drivers import BRIDGING, NAT_BRIDGE

KEEP_BRIDGE: Final = "keep_empty_bridge"
#: The default of ``vlan_mtu`` and ``vxlan_mtu`` in OpenNebulaNetwork.conf, and of a guest's MTU.
DEFAULT_MTU: Final = 1500
_T = TypeVar("_T")


@dataclass(frozen=True)
class Wiring:
    """How a virtual network is connected on the hypervisors: its bridge, device and VLAN.

    A value is None if it cannot be derived. ``section`` holds the network's settings in site.yml,
    and ``below`` names the site network that carries it. ``automatic`` means that oned assigns the
    VLAN ID.
    """

    name: str
    section: CloudNetwork
    below: str | None
    bridge: str | None
    phydev: str | None
    vlan_id: int | None = None
    automatic: bool = False
    mtu: int | None = None

    @property
    def driver(self) -> str:
        """OpenNebula's network driver."""
        return self.section.vn_mad

    @property
    def is_tagged(self) -> bool:
        """Whether the driver creates a VLAN or VXLAN device on ``phydev``."""
        return self.driver in (VLAN, VXLAN)

    @property
    def port(self) -> str | None:
        """The device that OpenNebula's driver adds to the bridge, such as ``eno1.30``.

        It is None if the driver adds none, or if the VLAN ID is not known yet.
        """
        if not self.is_tagged:
            return self.phydev if self.driver in BRIDGING else None
        return f"{self.phydev}.{self.vlan_id}" if self.phydev and self.vlan_id else None

    @property
    def real_bridge(self) -> str | None:
        """The name of the bridge: the configured one, or else oned's ``onebr.VLAN_ID``."""
        return self.bridge or (f"onebr.{self.vlan_id}" if self.vlan_id else None)

    @property
    def udp_port(self) -> int:
        """The UDP port of the network's VXLAN packets."""
        dstport = parse_options(self.section.text("IP_LINK_CONF")).get("dstport", "")
        return int(dstport) if dstport.isdecimal() and int(dstport) else ONE_VXLAN_PORT


def parse_options(text: str | None) -> dict[str, str]:
    """Parse the ``key=value,key=value`` options of an attribute such as ``CONF``."""
    pairs = (part.partition("=") for part in (text or "").split(","))
    return {key.strip(): value.strip() for key, separator, value in pairs if separator}


@cache_per_site
def wirings(site: Site) -> dict[str, Wiring]:
    """Return the wiring of every virtual network, by name."""
    return {
        name: resolve_wiring(site, name, section)
        for name, section in virtual_networks(site).items()
    }


def resolve_wiring(site: Site, name: str, section: CloudNetwork) -> Wiring:
    """Return the bridge, physical device, VLAN ID and MTU of a virtual network.

    Explicit attributes override derived values. An 802.1Q network takes its device and VLAN from
    its site network. A VXLAN runs over the hypervisors' service network, with an MTU that leaves
    space for its header, and gets an automatic ID unless site.yml says otherwise.
    """
    network_name = section.network or name
    network = site.networks.get(network_name)
    derived_bridge = bridge_of(site, network_name) if network else None
    base_wiring = Wiring(
        name=name,
        section=section,
        below=network_name if network else None,
        bridge=section.bridge or derived_bridge or section.text("BRIDGE"),
        phydev=section.text("PHYDEV"),
    )
    if not base_wiring.is_tagged:
        return base_wiring
    vlan_id = section.number("VLAN_ID")
    mtu = section.number("MTU")
    automatic = vlan_id is None and section.is_enabled("AUTOMATIC_VLAN_ID")
    default_mtu = guest_mtu(site, network) if network else DEFAULT_MTU
    if base_wiring.driver == VLAN:
        trunk_devices = (
            link.device for link in hypervisor_links(site, network_name) if link.vlan is not None
        )
        if vlan_id is None and not automatic and network is not None:
            vlan_id = network.vlan
        phydev = base_wiring.phydev or _single_value(trunk_devices)
        return replace(
            base_wiring, phydev=phydev, vlan_id=vlan_id, automatic=automatic, mtu=mtu or default_mtu
        )
    phydev = base_wiring.phydev or _single_value(
        link.interface for link in hypervisor_links(site, *site.service_networks)
    )
    max_mtus = [
        link.network.mtu - VXLAN_OVERHEAD_BYTES
        for link in vxlan_underlay_links(site, phydev).values()
    ]
    return replace(
        base_wiring,
        phydev=phydev,
        vlan_id=vlan_id,
        automatic=automatic or not {"VLAN_ID", "AUTOMATIC_VLAN_ID"} & set(section.attributes),
        mtu=mtu or min([section.number("GUEST_MTU") or default_mtu, *max_mtus]),
    )


def hypervisor_links(site: Site, *networks: str) -> list[Link]:
    """Return the links of all hypervisors to the named site networks."""
    nodes = (site.resolved[name] for name in site.with_role(Role.HYPERVISOR))
    return [link for node in nodes for link in node.links if link.network_name in networks]


def _single_value(values: Iterable[_T]) -> _T | None:
    """Return the value that all items share; None if they differ or there are none."""
    distinct = set(values)
    return distinct.pop() if len(distinct) == 1 else None


def vxlan_underlay_links(site: Site, phydev: str | None) -> dict[str, Link]:
    """Return each hypervisor's IPv4 link on ``phydev``, over which VXLAN can run."""
    return {
        name: link
        for name in site.with_role(Role.HYPERVISOR)
        for link in site.resolved[name].links
        if link.interface == phydev and link.ipv4 is not None
    }


def managed_devices(site: Site) -> dict[str, dict[str, Interface]]:
    """Return the devices that b2ct sets up, by hypervisor and name.

    A hypervisor with an invalid device configuration is omitted; validation reports it.
    """
    devices = {}
    for name in site.with_role(Role.HYPERVISOR):
        try:
            devices[name] = {
                interface.name: interface for interface in interfaces(site, site.resolved[name])
            }
        except B2ctError:
            continue
        if nat_network(site) is not None:
            devices[name][NAT_BRIDGE] = Interface(NAT_BRIDGE, Layer.BRIDGE, "", DEFAULT_MTU)
    return devices


def must_keep_bridge(site: Site, wiring: Wiring) -> bool:
    """Return whether OpenNebula's network driver would delete a device that b2ct has set up.

    The driver deletes the bridge and the VLAN device when the last VM leaves, whoever created them.
    Such a network needs ``keep_empty_bridge``.
    """
    cleaned_up = {wiring.real_bridge, wiring.port if wiring.is_tagged else None}
    return any(cleaned_up & set(devices) for devices in managed_devices(site).values())


def connected_hypervisors(site: Site, wiring: Wiring) -> tuple[str, ...]:
    """Return the hypervisors that have the bridge or the PHYDEV of a virtual network.

    If site.yml cannot tell, as with other network drivers, all hypervisors are returned.
    ``wiring.below`` is the site network that carries the virtual network.
    """
    all_hypervisors = site.with_role(Role.HYPERVISOR)
    if wiring.driver not in (*BRIDGING, VLAN, VXLAN):
        return all_hypervisors
    devices = managed_devices(site)
    needed_device = wiring.phydev or wiring.bridge
    with_device = tuple(
        name for name in all_hypervisors if name not in devices or needed_device in devices[name]
    )
    if wiring.below in site.service_networks and not wiring.is_tagged:
        # A bridge of the same name on another service network is a different layer 2 segment.
        return tuple(
            name for name in with_device if site.service_network_of([name]) == wiring.below
        )
    if wiring.phydev:
        return with_device
    # Without a site network, the bridge may be the admin's own, or an isolated one.
    return (
        all_hypervisors
        if wiring.is_tagged or (wiring.below is None and not with_device)
        else with_device
    )


def hypervisors_of(site: Site, network_name: str) -> tuple[str, ...]:
    """Return the hypervisors on which a VM can attach to the named virtual network.

    If site.yml does not say, for example because it lacks that network, return all hypervisors.
    """
    section = virtual_networks(site).get(network_name)
    if section is None:
        return site.with_role(Role.HYPERVISOR)
    return connected_hypervisors(site, resolve_wiring(site, network_name, section))
