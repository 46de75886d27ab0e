"""Rules about OpenNebula's virtual networks: drivers find what they need, and harm nothing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from b2ct.check.named import report_missing
from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import VXLAN_BYTES, nat_network
from b2ct.derived.interfaces import Interface, Layer
from b2ct.derived.vlans import reserved_ids, vxlan_ids
from b2ct.derived.wiring import (
    KEEP_BRIDGE,
    Wiring,
    carriers,
    must_keep_bridge,
    options,
    own_devices,
    wirings,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import FILTERING, VLAN, VXLAN
from b2ct.model.resolved import LONGEST_NAME
from b2ct.node.network_drivers import BRIDGING, NAT_BRIDGE
from b2ct.text.suggest import did_you_mean

_SECTION: Final[YamlPath] = ("opennebula", "virtual_networks")
#: What decides which devices the hypervisors have.
_DEVICES: Final[tuple[YamlPath, ...]] = (("nodes",), ("hardware",), ("networks",))
#: ``VN_MAD_CONF`` of oned.conf.
_DRIVERS: Final = (*FILTERING, "bridge", "dummy", "ovswitch", "ovswitch_vxlan")
_HIGHEST_ID: Final = {VLAN: 4094, VXLAN: (1 << 24) - 1}


def path_of(site: Site, one: Wiring, *keys: str | int) -> YamlPath:
    """Return where a virtual network is written: at its network of the site, if nowhere else."""
    if one.name in site.opennebula.virtual_networks:
        return (*_SECTION, one.name, *keys)
    return ("networks", one.name)


def is_offered(site: Site, one: Wiring, hypervisor: str) -> bool:
    """Whether a hypervisor is in one of the clusters of a virtual network."""
    host = site.opennebula.hosts.get(hypervisor)
    cluster = (host.cluster if host else None) or "default"
    return cluster in (one.section.clusters or ("default",))


class _Rules:
    """The rules for one virtual network; each returns whether it found a problem."""

    def __init__(self, report: Report, one: Wiring) -> None:
        self._report = report
        self._site = report.site
        self._one = one
        self._network = report.site.networks.get(one.below or "")

    def _say(self, key: str, message: str, hint: str, *, fatal: bool = True) -> bool:
        """Report at a key or an attribute, or at the network if that is not written."""
        section = self._one.section
        keys: tuple[str, ...] = ()
        if key in section.attributes:
            keys = ("attributes", key)
        elif key in section.model_fields_set:
            keys = (key,)
        say = self._report.problem if fatal else self._report.note
        path = path_of(self._site, self._one, *keys)
        say(path, message, hint, depends_on=[*_DEVICES, (*_SECTION, self._one.name)])
        return fatal

    def settings(self) -> bool:
        """The driver exists, and nothing that is written is lost."""
        one = self._one
        section = self._one.section
        if section.network is not None and self._network is None:
            path = path_of(self._site, one, "network")
            report_missing(self._report, "networks", path, section.network)
            return True
        if one.driver not in _DRIVERS and "VN_MAD_CONF" not in self._site.opennebula.settings:
            hint = did_you_mean(one.driver, _DRIVERS)
            return self._say("vn_mad", f"unknown network driver {one.driver!r}", hint)
        for key, used, instead in (
            ("VN_MAD", one.driver, "vn_mad"),
            ("BRIDGE", one.bridge, "bridge"),
        ):
            if section.text(key) not in (None, used):
                self._say(key, f"is replaced by {used!r}", f"write it as {instead}:", fatal=False)
        if "AR" in section.attributes:
            return self._say("AR", "is not taken from attributes", "write it under ranges:")
        if one.driver == "dummy" and not one.bridge:
            return self._say("vn_mad", "the driver dummy needs a bridge", "add bridge:")
        if one.driver.startswith("ovswitch"):
            hint = "install it on the hypervisors yourself, or use fw, 802.1Q or vxlan"
            self._say("vn_mad", "b2ct does not set up Open vSwitch", hint, fatal=False)
        return False

    def own_bridges(self) -> bool:
        """The driver leaves the bridges of b2ct as they are."""
        one = self._one
        section = self._one.section
        for key in ("PHYDEV", "BRIDGE", "CONF", "IP_LINK_CONF"):
            if "{{" in (section.text(key) or ""):
                message = "cannot come from the vault: the hypervisors are set up for it"
                return self._say(key, message, "write the value here")
        if self._network and self._network.nat and (one.is_tagged or one.phydev):
            return self._say(
                "vn_mad" if one.is_tagged else "PHYDEV",
                f"b2ct itself connects the bridges of {one.below!r}, which has NAT",
                "remove it",
            )
        keep = options(section.text("CONF")).get(KEEP_BRIDGE, "true")
        if keep.lower() not in ("true", "yes") and must_keep_bridge(self._site, one):
            return self._say(
                "CONF",
                "OpenNebula would delete a device of the hypervisors when the last VM on it ends",
                f"remove {KEEP_BRIDGE}",
            )
        return False

    def tag(self) -> bool:
        """The drivers 802.1Q and vxlan have a device and an ID."""
        one = self._one
        section = self._one.section
        if not one.is_tagged:
            return False
        highest = _HIGHEST_ID[one.driver]
        for key, low, high in (("VLAN_ID", 1, highest), ("MTU", 68, 65535)):
            if key in section.attributes and not low <= (section.number(key) or 0) <= high:
                return self._say(key, f"is not a number from {low} to {high}", "correct it")
        if one.vlan_id is None and not one.automatic:
            return self._say(
                "vn_mad",
                f"the driver {one.driver} needs an ID, and none follows from site.yml",
                "add attributes: {VLAN_ID: …}, or give its network of the site a vlan:",
            )
        if one.phydev is None:
            below = one.below if one.driver == VLAN else self._site.service_network
            reason = f"no common device on {below!r}" if below else "no network for it"
            return self._say(
                "vn_mad",
                f"the driver {one.driver} needs a device, and the hypervisors have {reason}",
                "attach them over a NIC or bond of one name, or add attributes: {PHYDEV: …}",
            )
        tag = self._network.vlan if self._network and one.driver == VLAN else None
        if tag not in (None, one.vlan_id):
            return self._say(
                "AUTOMATIC_VLAN_ID" if one.automatic else "VLAN_ID",
                f"its network {one.below!r} has VLAN {tag}",
                "remove this attribute, or correct the network's vlan:",
            )
        return False

    def tagged_device(self) -> bool:
        """The device that such a driver makes has a valid name, and works without more."""
        one = self._one
        section = self._one.section
        if not one.is_tagged:
            return False
        offered = vxlan_ids(self._site) if one.driver == VXLAN and one.automatic else ()
        name = one.port or f"{one.phydev}.{min(offered, default=2)}"
        if len(name) > LONGEST_NAME:
            return self._say(
                "PHYDEV",
                f"OpenNebula's device {name!r} has {len(name)} characters, the kernel allows"
                f" {LONGEST_NAME}",
                "use a smaller VLAN_ID, or a bond or bridge with a shorter name",
            )
        used = [str(number) for number in reserved_ids(self._site, one) if number in offered]
        if used:
            self._say(
                "AUTOMATIC_VLAN_ID",
                f"OpenNebula may choose an ID that the site uses ({', '.join(used)})",
                "write a VLAN_ID, or a higher START in opennebula.settings.VXLAN_IDS",
                fatal=False,
            )
        if (section.text("VXLAN_MODE") or "").lower() == "evpn":
            hint = "set up BGP on the hypervisors yourself, or remove this for multicast"
            self._say("VXLAN_MODE", "b2ct does not set up EVPN", hint, fatal=False)
        return False

    def devices(self) -> bool:
        """The driver takes no device from a hypervisor, and joins no two networks."""
        faults: dict[tuple[str, str], list[str]] = {}
        for name, devices in own_devices(self._site).items():
            if (
                fault := self._bridge_fault(name, devices)
                or self._port_fault(devices)
                or self._carrier_fault(devices)
            ):
                faults.setdefault(fault, []).append(name)
        for (message, hint), names in faults.items():
            self._say("PHYDEV", f"on {short_list(names)}, {message}", hint)
        return bool(faults)

    def _bridge_fault(self, name: str, devices: Mapping[str, Interface]) -> tuple[str, str] | None:
        one = self._one
        for bond, settings in self._site.resolved[name].bonds.items():
            if one.phydev in settings.members:
                return f"{one.phydev!r} is part of {bond!r}", f"write PHYDEV: {bond}"
        port = devices.get(one.port or "")
        is_free = port is None or (port.controller is None and port.layer is not Layer.BRIDGE)
        if one.real_bridge in devices and (one.port or one.is_tagged) and is_free:
            return (
                f"OpenNebula would join {one.port or one.phydev!r} with the network of the"
                f" bridge {one.real_bridge!r}",
                "give the virtual network a bridge: of its own, or remove vn_mad and PHYDEV",
            )
        return None

    def _port_fault(self, devices: Mapping[str, Interface]) -> tuple[str, str] | None:
        one = self._one
        port = devices.get(one.port or "")
        if port is None:
            return None
        if one.driver == VXLAN:
            return f"{port.name!r} is a VLAN of the site already", "choose another VLAN_ID"
        if port.layer is Layer.BRIDGE:
            return f"{port.name!r} is a bridge itself", f"write bridge: {port.name} instead"
        if port.ip is not None:
            return (
                f"OpenNebula would put {port.name!r} into a bridge, which cuts off its address",
                "give the hypervisors' attachment a bridge: instead",
            )
        if port.controller not in (None, one.real_bridge):
            return (
                f"OpenNebula would take {port.name!r} out of the bridge {port.controller!r}",
                f"use that bridge on all hypervisors: write bridge: {port.controller}",
            )
        return None

    def _carrier_fault(self, devices: Mapping[str, Interface]) -> tuple[str, str] | None:
        one = self._one
        carrier = devices.get(one.phydev or "")
        if carrier is None or not one.is_tagged:
            return None
        room = carrier.mtu
        if one.driver == VXLAN:
            room -= VXLAN_BYTES
            if carrier.ip is None or carrier.ip.ipv4 is None:
                return (
                    f"{carrier.name!r} has no IPv4 address, which VXLAN needs",
                    "write the device that has the hypervisor's address as PHYDEV",
                )
        mtu = max(one.mtu or 0, one.section.number("GUEST_MTU") or 0)
        if mtu > room:
            return (
                f"{carrier.name!r} allows an MTU of {room}, not {mtu}",
                "lower MTU and GUEST_MTU, or raise the mtu: of the device's network",
            )
        return None

    def reach(self) -> bool:
        """Each hypervisor of its clusters has its bridge or device."""
        site = self._site
        one = self._one
        every = site.with_role(Role.HYPERVISOR)
        able = carriers(site, one)
        if every and not able and one.phydev:
            known_devices: set[str] = set()
            for hypervisor in every:
                known_devices.update(
                    site.resolved[hypervisor].nics, site.resolved[hypervisor].bonds
                )
            if one.driver == VXLAN and one.phydev in known_devices:
                hint = "attach a network to it, and give the hypervisors addresses there"
                return self._say("PHYDEV", "has no IPv4 address, which VXLAN needs", hint)
            hint = "correct the name, or list it in the hypervisors' nics: or bonds:"
            self._say("PHYDEV", f"no hypervisor has a device {one.phydev!r}", hint, fatal=False)
        elif every and not able and one.driver in BRIDGING:
            common = f"no bridge {one.bridge!r}" if one.bridge else "no common bridge"
            self._say(
                "bridge",
                f"the hypervisors have {common} on {one.below!r}, so OpenNebula's virtual"
                f" network {one.name!r} gets a bridge of its own",
                "give their attachments one name in bridge:",
                fatal=False,
            )
        elif lacking := [
            name for name in every if name not in able and is_offered(site, one, name)
        ]:
            self._say(
                "PHYDEV",
                f"{one.phydev or one.bridge!r} is missing on {short_list(lacking)}, where VMs"
                f" on {one.name!r} get no connection",
                "add it there, or keep the network from them with clusters:",
                fatal=False,
            )
        return False

    def other_bridge(self) -> bool:
        """Its machines get the addresses of the network on whose bridge they are."""
        one = self._one
        bridges = {
            link.bridge: link.network_name
            for name in self._site.with_role(Role.HYPERVISOR)
            for link in self._site.resolved[name].links
            if link.bridge
        }
        if nat := nat_network(self._site):
            bridges[NAT_BRIDGE] = nat
        there = bridges.get(one.section.bridge or "")
        # Each service network can have a bridge of this name; routes.py judges that.
        routed = {there, one.below} <= set(self._site.service_networks)
        if one.below is None or there in (None, one.below) or routed:
            return False
        return self._say(
            "bridge",
            f"{one.bridge!r} is the bridge of {there!r}, not of {one.below!r}",
            f"remove it, or write network: {there}",
        )


def networks(report: Report) -> None:
    """Each virtual network can be connected; only its first problem is reported."""
    good: list[Wiring] = []
    for one in wirings(report.site).values():
        rules = _Rules(report, one)
        steps = (
            rules.settings,
            rules.own_bridges,
            rules.tag,
            rules.tagged_device,
            rules.other_bridge,
            rules.devices,
            rules.reach,
        )
        if not any(step() for step in steps):
            _apart(report, one, good)
            good.append(one)


def _apart(report: Report, one: Wiring, others: list[Wiring]) -> None:
    """Two virtual networks share both bridge and port, or neither."""
    for other in others:
        if not (one.port and other.port):
            continue
        same_bridge = one.real_bridge is not None and one.real_bridge == other.real_bridge
        same_port = one.port == other.port
        same_tunnel = one.driver == other.driver == VXLAN and one.vlan_id == other.vlan_id
        if same_port and same_bridge and (one.driver == VXLAN) == (other.driver == VXLAN):
            continue
        if same_port or same_bridge or same_tunnel:
            what = (
                f"the bridge {one.real_bridge!r}" if same_bridge else f"the device {other.port!r}"
            )
            line = report.line(path_of(report.site, other))
            report.problem(
                path_of(report.site, one),
                f"needs {what}, which {other.name!r} on line {line} uses in another way",
                "give each its own VLAN_ID, PHYDEV and bridge",
                depends_on=_DEVICES,
            )
