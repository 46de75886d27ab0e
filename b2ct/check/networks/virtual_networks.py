"""Rules about virtual networks: their drivers have what they need, and break no host network."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from b2ct.check.named import report_missing
from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import VXLAN_OVERHEAD_BYTES, nat_network
from b2ct.derived.datastores import DEFAULT_CLUSTER, cluster_of
from b2ct.derived.vlans import reserved_ids, vxlan_ids
from b2ct.derived.wiring import (
    KEEP_BRIDGE,
    Wiring,
    connected_hypervisors,
    hypervisor_links,
    managed_devices,
    must_keep_bridge,
    parse_options,
    wirings,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS, VLAN, VXLAN
from b2ct.model.resolved import MAX_INTERFACE_NAME
from b2ct.shared.network.devices import Interface, Layer
from b2ct.shared.node.network_drivers import BRIDGING, NAT_BRIDGE
from b2ct.shared.suggest import did_you_mean

_SECTION_PATH: Final[YamlPath] = ("opennebula", "virtual_networks")
#: The sections that determine the hypervisors' network devices.
_DEVICE_PATHS: Final[tuple[YamlPath, ...]] = (("nodes",), ("hardware",), ("networks",))
#: The drivers in ``VN_MAD_CONF`` of oned.conf.
_BUILT_IN_DRIVERS: Final = (*FILTERING_DRIVERS, "bridge", "dummy", "ovswitch", "ovswitch_vxlan")
_MAX_ID_BY_DRIVER: Final = {VLAN: 4094, VXLAN: (1 << 24) - 1}


def virtual_network_path(site: Site, wiring: Wiring, *keys: str | int) -> YamlPath:
    """Return the path in site.yml at which to report a virtual network, extended by ``keys``.

    A virtual network that is not listed is derived from the site network of the same name. That
    network's path is then returned, without ``keys``.
    """
    if wiring.name in site.opennebula.virtual_networks:
        return (*_SECTION_PATH, wiring.name, *keys)
    return ("networks", wiring.name)


def is_offered(site: Site, wiring: Wiring, hypervisor: str) -> bool:
    """Return whether a hypervisor is in one of a virtual network's clusters."""
    return cluster_of(site, hypervisor) in (wiring.section.clusters or (DEFAULT_CLUSTER,))


class _VirtualNetworkRules:
    """The checks of one virtual network; each ``check_*`` returns whether it found a problem."""

    def __init__(self, report: Report, wiring: Wiring) -> None:
        self._report = report
        self._site = report.site
        self._wiring = wiring
        self._site_network = report.site.networks.get(wiring.below or "")

    def _add_finding(self, key: str, message: str, hint: str, *, fatal: bool = True) -> bool:
        """Report a problem, or a note if not ``fatal``, and return ``fatal``.

        The finding points at the setting or attribute ``key``, or at the virtual network if the
        site file does not set that key.
        """
        section = self._wiring.section
        subpath: tuple[str, ...] = ()
        if key in section.attributes:
            subpath = ("attributes", key)
        elif key in section.model_fields_set:
            subpath = (key,)
        report_finding = self._report.problem if fatal else self._report.note
        path = virtual_network_path(self._site, self._wiring, *subpath)
        report_finding(
            path, message, hint, depends_on=[*_DEVICE_PATHS, (*_SECTION_PATH, self._wiring.name)]
        )
        return fatal

    def check_settings(self) -> bool:
        """Check that the site network and the driver exist, and that no attribute is ignored.

        b2ct replaces the attributes VN_MAD and BRIDGE, and does not read AR. Return whether a
        problem was found.
        """
        wiring = self._wiring
        section = self._wiring.section
        if section.network is not None and self._site_network is None:
            path = virtual_network_path(self._site, wiring, "network")
            report_missing(self._report, "networks", path, section.network)
            return True
        if (
            wiring.driver not in _BUILT_IN_DRIVERS
            and "VN_MAD_CONF" not in self._site.opennebula.settings
        ):
            hint = did_you_mean(wiring.driver, _BUILT_IN_DRIVERS)
            return self._add_finding("vn_mad", f"unknown network driver {wiring.driver!r}", hint)
        for key, effective_value, setting in (
            ("VN_MAD", wiring.driver, "vn_mad"),
            ("BRIDGE", wiring.bridge, "bridge"),
        ):
            if section.text(key) not in (None, effective_value):
                self._add_finding(
                    key,
                    f"is replaced by {effective_value!r}",
                    f"write it as {setting}:",
                    fatal=False,
                )
        if "AR" in section.attributes:
            return self._add_finding("AR", "is not taken from attributes", "write it under ranges:")
        if wiring.driver == "dummy" and not wiring.bridge:
            return self._add_finding("vn_mad", "the driver dummy needs a bridge", "add bridge:")
        if wiring.driver.startswith("ovswitch"):
            hint = "install it on the hypervisors yourself"
            self._add_finding("vn_mad", "b2ct does not set up Open vSwitch", hint, fatal=False)
        return False

    def check_b2ct_bridges(self) -> bool:
        """Check that the driver does not change or delete the bridges that b2ct sets up.

        The attributes that b2ct needs to set up the hypervisors must not come from the vault (``{{
        … }}``). Return whether a problem was found.
        """
        wiring = self._wiring
        section = self._wiring.section
        for key in ("PHYDEV", "BRIDGE", "CONF", "IP_LINK_CONF"):
            if "{{" in (section.text(key) or ""):
                message = "cannot come from the vault: the hypervisors are set up for it"
                return self._add_finding(key, message, "write the value here")
        if self._site_network and self._site_network.nat and (wiring.is_tagged or wiring.phydev):
            return self._add_finding(
                "vn_mad" if wiring.is_tagged else "PHYDEV",
                f"b2ct itself connects the bridges of {wiring.below!r}, which has NAT",
                "remove it",
            )
        keep_bridge = parse_options(section.text("CONF")).get(KEEP_BRIDGE, "true")
        if keep_bridge.lower() not in ("true", "yes") and must_keep_bridge(self._site, wiring):
            return self._add_finding(
                "CONF",
                "OpenNebula would delete a device of the hypervisors when the last VM on it ends",
                f"remove {KEEP_BRIDGE}",
            )
        return False

    def check_vlan_id(self) -> bool:
        """Check that an 802.1Q or vxlan network has a device, and a valid ID and MTU.

        The VLAN ID must also match that of the site network that carries it (``wiring.below``).
        Return whether a problem was found.
        """
        wiring = self._wiring
        section = self._wiring.section
        if not wiring.is_tagged:
            return False
        max_id = _MAX_ID_BY_DRIVER[wiring.driver]
        for key, low, high in (("VLAN_ID", 1, max_id), ("MTU", 68, 65535)):
            if key in section.attributes and not low <= (section.number(key) or 0) <= high:
                return self._add_finding(key, f"is not a number from {low} to {high}", "correct it")
        if wiring.vlan_id is None and not wiring.automatic:
            return self._add_finding(
                "vn_mad",
                f"the driver {wiring.driver} needs an ID, and none follows from site.yml",
                "add attributes: {VLAN_ID: …}, or give its network of the site a vlan:",
            )
        if wiring.phydev is None:
            site_network = wiring.below if wiring.driver == VLAN else self._site.service_network
            reason = (
                f"no common device on {site_network!r}" if site_network else "no network for it"
            )
            return self._add_finding(
                "vn_mad",
                f"the driver {wiring.driver} needs a device, and the hypervisors have {reason}",
                "attach them over a NIC or bond of one name, or add attributes: {PHYDEV: …}",
            )
        site_vlan = (
            self._site_network.vlan if self._site_network and wiring.driver == VLAN else None
        )
        if site_vlan not in (None, wiring.vlan_id):
            return self._add_finding(
                "AUTOMATIC_VLAN_ID" if wiring.automatic else "VLAN_ID",
                f"its network {wiring.below!r} has VLAN {site_vlan}",
                "remove this attribute, or correct the network's vlan:",
            )
        return False

    def check_tagged_device(self) -> bool:
        """Check that the VLAN or VXLAN device that the driver creates has a short enough name.

        For an automatic ID, assume the lowest that oned can assign. Also note automatic VXLAN IDs
        that may collide with the site's, and EVPN, which b2ct does not set up. Return whether a
        problem was found.
        """
        wiring = self._wiring
        section = self._wiring.section
        if not wiring.is_tagged:
            return False
        automatic_ids = vxlan_ids(self._site) if wiring.driver == VXLAN and wiring.automatic else ()
        device_name = wiring.port or f"{wiring.phydev}.{min(automatic_ids, default=2)}"
        if len(device_name) > MAX_INTERFACE_NAME:
            return self._add_finding(
                "PHYDEV",
                f"OpenNebula's device {device_name!r} has {len(device_name)} characters, the"
                f" kernel allows {MAX_INTERFACE_NAME}",
                "use a smaller VLAN_ID, or a bond or bridge with a shorter name",
            )
        colliding_ids = [
            str(vlan_id) for vlan_id in reserved_ids(self._site, wiring) if vlan_id in automatic_ids
        ]
        if colliding_ids:
            self._add_finding(
                "AUTOMATIC_VLAN_ID",
                f"OpenNebula may choose an ID that the site uses ({', '.join(colliding_ids)})",
                "write a VLAN_ID, or a higher START in opennebula.settings.VXLAN_IDS",
                fatal=False,
            )
        if (section.text("VXLAN_MODE") or "").lower() == "evpn":
            hint = "set up BGP on the hypervisors yourself, or remove this for multicast"
            self._add_finding("VXLAN_MODE", "b2ct does not set up EVPN", hint, fatal=False)
        return False

    def check_host_devices(self) -> bool:
        """Check that the network driver does not break the hypervisors' own network devices.

        It must not take a device that is in use, join two networks in one bridge, or need a larger
        MTU than its device has. Return whether a problem was found.
        """
        hosts_by_fault: dict[tuple[str, str], list[str]] = {}
        for hypervisor, devices in managed_devices(self._site).items():
            if (
                fault := self._bridge_fault(hypervisor, devices)
                or self._port_fault(devices)
                or self._carrier_fault(devices)
            ):
                hosts_by_fault.setdefault(fault, []).append(hypervisor)
        for (message, hint), names in hosts_by_fault.items():
            self._add_finding("PHYDEV", f"on {short_list(names)}, {message}", hint)
        return bool(hosts_by_fault)

    def _bridge_fault(
        self, hypervisor: str, devices: Mapping[str, Interface]
    ) -> tuple[str, str] | None:
        """Return (message, hint) if PHYDEV is a bond member or would join a host's bridge.

        The latter happens if the network's bridge is one of the hypervisor's own ``devices``, and
        the driver would add a port that is in no bridge yet.
        """
        wiring = self._wiring
        for bond_name, bond_settings in self._site.resolved[hypervisor].bonds.items():
            if wiring.phydev in bond_settings.members:
                return f"{wiring.phydev!r} is part of {bond_name!r}", f"write PHYDEV: {bond_name}"
        port = devices.get(wiring.port or "")
        is_free = port is None or (port.controller is None and port.layer is not Layer.BRIDGE)
        if wiring.real_bridge in devices and (wiring.port or wiring.is_tagged) and is_free:
            return (
                f"OpenNebula would join {wiring.port or wiring.phydev!r} with the network of the"
                f" bridge {wiring.real_bridge!r}",
                "give the virtual network a bridge: of its own, or remove vn_mad and PHYDEV",
            )
        return None

    def _port_fault(self, devices: Mapping[str, Interface]) -> tuple[str, str] | None:
        """Return (message, hint) if the host already uses the device that the driver bridges."""
        wiring = self._wiring
        port = devices.get(wiring.port or "")
        if port is None:
            return None
        if wiring.driver == VXLAN:
            return f"{port.name!r} is a VLAN of the site already", "choose another VLAN_ID"
        if port.layer is Layer.BRIDGE:
            return f"{port.name!r} is a bridge itself", f"write bridge: {port.name} instead"
        if port.ip is not None:
            return (
                f"OpenNebula would put {port.name!r} into a bridge, which cuts off its address",
                "give the hypervisors' attachment a bridge: instead",
            )
        if port.controller not in (None, wiring.real_bridge):
            return (
                f"OpenNebula would take {port.name!r} out of the bridge {port.controller!r}",
                f"use that bridge on all hypervisors: write bridge: {port.controller}",
            )
        return None

    def _carrier_fault(self, devices: Mapping[str, Interface]) -> tuple[str, str] | None:
        """Return (message, hint) if PHYDEV has too small an MTU, or no IPv4 for VXLAN."""
        wiring = self._wiring
        carrier = devices.get(wiring.phydev or "")
        if carrier is None or not wiring.is_tagged:
            return None
        max_mtu = carrier.mtu
        if wiring.driver == VXLAN:
            max_mtu -= VXLAN_OVERHEAD_BYTES
            if carrier.ip is None or carrier.ip.ipv4 is None:
                return (
                    f"{carrier.name!r} has no IPv4 address, which VXLAN needs",
                    "write the device that has the hypervisor's address as PHYDEV",
                )
        mtu = max(wiring.mtu or 0, wiring.section.number("GUEST_MTU") or 0)
        if mtu > max_mtu:
            return (
                f"{carrier.name!r} allows an MTU of {max_mtu}, not {mtu}",
                "lower MTU and GUEST_MTU, or raise the mtu: of the device's network",
            )
        return None

    def check_available_on_hosts(self) -> bool:
        """Check that each hypervisor in the network's clusters has its bridge or device.

        A missing one gets only a note. Return True only for a problem: a VXLAN whose device has no
        IPv4 address.
        """
        site = self._site
        wiring = self._wiring
        hypervisors = site.with_role(Role.HYPERVISOR)
        hosts_with_device = connected_hypervisors(site, wiring)
        if hypervisors and not hosts_with_device and wiring.phydev:
            known_devices: set[str] = set()
            for hypervisor in hypervisors:
                known_devices.update(
                    site.resolved[hypervisor].nics, site.resolved[hypervisor].bonds
                )
            if wiring.driver == VXLAN and wiring.phydev in known_devices:
                hint = "attach a network to it, and give the hypervisors addresses there"
                return self._add_finding("PHYDEV", "has no IPv4 address, which VXLAN needs", hint)
            hint = "correct the name, or list it in the hypervisors' nics: or bonds:"
            self._add_finding(
                "PHYDEV", f"no hypervisor has a device {wiring.phydev!r}", hint, fatal=False
            )
        elif hypervisors and not hosts_with_device and wiring.driver in BRIDGING:
            missing_text = f"no bridge {wiring.bridge!r}" if wiring.bridge else "no common bridge"
            self._add_finding(
                "bridge",
                f"the hypervisors have {missing_text} on {wiring.below!r}, so OpenNebula's virtual"
                f" network {wiring.name!r} gets a bridge of its own",
                "give their attachments one name in bridge:",
                fatal=False,
            )
        elif lacking_hosts := [
            name
            for name in hypervisors
            if name not in hosts_with_device and is_offered(site, wiring, name)
        ]:
            self._add_finding(
                "PHYDEV",
                f"{wiring.phydev or wiring.bridge!r} is missing on {short_list(lacking_hosts)},"
                f" where VMs on {wiring.name!r} get no connection",
                "add it there, or keep the network from them with clusters:",
                fatal=False,
            )
        return False

    def check_bridge_network(self) -> bool:
        """Check that the bridge belongs to the site network whose addresses the VMs get.

        ``wiring.below`` names that network. Return whether a problem was found.
        """
        wiring = self._wiring
        links = hypervisor_links(self._site, *self._site.networks)
        network_by_bridge = {link.bridge: link.network_name for link in links if link.bridge}
        if nat_name := nat_network(self._site):
            network_by_bridge[NAT_BRIDGE] = nat_name
        bridge_network = network_by_bridge.get(wiring.section.bridge or "")
        # Each service network can have a bridge of this name; routes.py checks that case.
        both_service_networks = {bridge_network, wiring.below} <= set(self._site.service_networks)
        if wiring.below is None or bridge_network in (None, wiring.below) or both_service_networks:
            return False
        return self._add_finding(
            "bridge",
            f"{wiring.bridge!r} is the bridge of {bridge_network!r}, not of {wiring.below!r}",
            f"remove it, or write network: {bridge_network}",
        )


def check_virtual_networks(report: Report) -> None:
    """Check that each virtual network can be connected; report only its first problem."""
    valid_wirings: list[Wiring] = []
    for wiring in wirings(report.site).values():
        rules = _VirtualNetworkRules(report, wiring)
        checks = (
            rules.check_settings,
            rules.check_b2ct_bridges,
            rules.check_vlan_id,
            rules.check_tagged_device,
            rules.check_bridge_network,
            rules.check_host_devices,
            rules.check_available_on_hosts,
        )
        if not any(check() for check in checks):
            _check_no_conflict(report, wiring, valid_wirings)
            valid_wirings.append(wiring)


def _check_no_conflict(report: Report, wiring: Wiring, others: list[Wiring]) -> None:
    """Check that two virtual networks share both their bridge and their port, or neither.

    The port is the device that the network driver adds to the bridge. Two different VXLAN devices
    must not have the same ID either.
    """
    for other in others:
        if not (wiring.port and other.port):
            continue
        same_bridge = wiring.real_bridge is not None and wiring.real_bridge == other.real_bridge
        same_port = wiring.port == other.port
        same_tunnel = wiring.driver == other.driver == VXLAN and wiring.vlan_id == other.vlan_id
        if same_port and same_bridge and (wiring.driver == VXLAN) == (other.driver == VXLAN):
            continue
        if same_port or same_bridge or same_tunnel:
            shared_device = (
                f"the bridge {wiring.real_bridge!r}"
                if same_bridge
                else f"the device {other.port!r}"
            )
            line = report.line(virtual_network_path(report.site, other))
            report.problem(
                virtual_network_path(report.site, wiring),
                f"needs {shared_device}, which {other.name!r} on line {line} uses in another way",
                "give each its own VLAN_ID, PHYDEV and bridge",
                depends_on=_DEVICE_PATHS,
            )
