"""How OpenNebula's network drivers connect a virtual network on the hypervisors.

The facts are those of the drivers' source (``src/vnm_mad/remotes``, releases 6.10 to 7.4): a driver
makes the bridge if it is missing, and puts a port into it. When the last machine leaves, it deletes
both, whoever made them, unless the network's ``CONF`` says ``keep_empty_bridge``.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final, TypeVar

from b2ct.derived.cloud_resolved import (
    VXLAN_BYTES,
    bridge_of,
    guest_mtu,
    nat_network,
    virtual_networks,
)
from b2ct.derived.interfaces import Interface, Layer, interfaces
from b2ct.derived.once import once
from b2ct.errors import B2ctError
from b2ct.model.opennebula.cloud import VLAN, VXLAN, CloudNetwork
from b2ct.model.ports import ONE_VXLAN_PORT
from b2ct.model.resolved import Link
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.node.network_drivers import BRIDGING, NAT_BRIDGE

KEEP_BRIDGE: Final = "keep_empty_bridge"
#: ``vlan_mtu`` and ``vxlan_mtu`` of OpenNebulaNetwork.conf, and the MTU of a guest that gets none.
DEFAULT_MTU: Final = 1500
_T = TypeVar("_T")


@dataclass(frozen=True)
class Wiring:
    """A virtual network with what follows from other sections; None where nothing does.

    ``below`` is its network of the site. ``automatic``: oned chooses the VLAN ID.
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
        """Whether the driver makes a VLAN or VXLAN device on ``phydev``."""
        return self.driver in (VLAN, VXLAN)

    @property
    def port(self) -> str | None:
        """The device that the driver puts into the bridge; None without one, or without its ID."""
        if not self.is_tagged:
            return self.phydev if self.driver in BRIDGING else None
        return f"{self.phydev}.{self.vlan_id}" if self.phydev and self.vlan_id else None

    @property
    def real_bridge(self) -> str | None:
        """The bridge, also if oned names it after the VLAN ID."""
        return self.bridge or (f"onebr.{self.vlan_id}" if self.vlan_id else None)

    @property
    def udp_port(self) -> int:
        """The port of its VXLAN packets."""
        chosen = options(self.section.text("IP_LINK_CONF")).get("dstport", "")
        return int(chosen) if chosen.isdecimal() and int(chosen) else ONE_VXLAN_PORT


def options(text: str | None) -> dict[str, str]:
    """Return the options of an attribute such as ``CONF``: ``one=1,other=2``."""
    pairs = (part.partition("=") for part in (text or "").split(","))
    return {key.strip(): value.strip() for key, sign, value in pairs if sign}


@once
def wirings(site: Site) -> dict[str, Wiring]:
    """Return every virtual network by its name."""
    return {name: wiring(site, name, one) for name, one in virtual_networks(site).items()}


def wiring(site: Site, name: str, section: CloudNetwork) -> Wiring:
    """Return a virtual network. What its attributes say stands above what follows."""
    below = section.network or name
    network = site.networks.get(below)
    derived = bridge_of(site, below) if network else None
    found = Wiring(
        name=name,
        section=section,
        below=below if network else None,
        bridge=section.bridge or derived or section.text("BRIDGE"),
        phydev=section.text("PHYDEV"),
    )
    if not found.is_tagged:
        return found
    vlan_id = section.number("VLAN_ID")
    mtu = section.number("MTU")
    automatic = vlan_id is None and section.says_yes("AUTOMATIC_VLAN_ID")
    wanted = guest_mtu(site, network) if network else DEFAULT_MTU
    if found.driver == VLAN:
        cards = (link.device for link in hypervisor_links(site, below) if link.vlan is not None)
        if vlan_id is None and not automatic and network is not None:
            vlan_id = network.vlan
        phydev = found.phydev or _common(cards)
        return replace(
            found, phydev=phydev, vlan_id=vlan_id, automatic=automatic, mtu=mtu or wanted
        )
    phydev = found.phydev or _common(
        link.interface for link in hypervisor_links(site, *site.service_networks)
    )
    room = [link.network.mtu - VXLAN_BYTES for link in tunnel_links(site, phydev).values()]
    return replace(
        found,
        phydev=phydev,
        vlan_id=vlan_id,
        automatic=automatic or not {"VLAN_ID", "AUTOMATIC_VLAN_ID"} & set(section.attributes),
        mtu=mtu or min([section.number("GUEST_MTU") or wanted, *room]),
    )


def hypervisor_links(site: Site, *networks: str) -> list[Link]:
    """Return the links of all hypervisors to some networks of the site."""
    nodes = (site.resolved[name] for name in site.with_role(Role.HYPERVISOR))
    return [link for node in nodes for link in node.links if link.network_name in networks]


def _common(values: Iterable[_T]) -> _T | None:
    found = set(values)
    return found.pop() if len(found) == 1 else None


def tunnel_links(site: Site, phydev: str | None) -> dict[str, Link]:
    """Return, by hypervisor, the link with an IPv4 address on a device: VXLAN can run over it."""
    return {
        name: link
        for name in site.with_role(Role.HYPERVISOR)
        for link in site.resolved[name].links
        if link.interface == phydev and link.ipv4 is not None
    }


def own_devices(site: Site) -> dict[str, dict[str, Interface]]:
    """Return the devices that b2ct sets up, by hypervisor and name.

    A hypervisor whose devices cannot be set up is left out: the rules about devices report it.
    """
    found = {}
    for name in site.with_role(Role.HYPERVISOR):
        try:
            found[name] = {one.name: one for one in interfaces(site, site.resolved[name])}
        except B2ctError:
            continue
        if nat_network(site) is not None:
            found[name][NAT_BRIDGE] = Interface(NAT_BRIDGE, Layer.BRIDGE, "", DEFAULT_MTU)
    return found


def must_keep_bridge(site: Site, one: Wiring) -> bool:
    """Whether the driver's cleaning up would delete a bridge or a VLAN device of b2ct."""
    deleted = {one.real_bridge, one.port if one.is_tagged else None}
    return any(deleted & set(devices) for devices in own_devices(site).values())


def carriers(site: Site, one: Wiring) -> tuple[str, ...]:
    """Return the hypervisors that have the bridge or the PHYDEV of a virtual network."""
    every = site.with_role(Role.HYPERVISOR)
    if one.driver not in (*BRIDGING, VLAN, VXLAN):
        return every
    devices = own_devices(site)
    needed = one.phydev or one.bridge
    having = tuple(name for name in every if name not in devices or needed in devices[name])
    if one.below in site.service_networks and not one.is_tagged:
        # A bridge of the same name on another service network is another layer 2.
        return tuple(name for name in having if site.service_network_of([name]) == one.below)
    if one.phydev:
        return having
    # Without a network of the site, the bridge may be the admin's own, or one without a way out.
    return every if one.is_tagged or (one.below is None and not having) else having


def hypervisors_of(site: Site, network_name: str) -> tuple[str, ...]:
    """Return the hypervisors on which a machine can be connected to a virtual network.

    That is all of them where site.yml does not tell, as for a network that it does not have.
    """
    section = virtual_networks(site).get(network_name)
    if section is None:
        return site.with_role(Role.HYPERVISOR)
    return carriers(site, wiring(site, network_name, section))
