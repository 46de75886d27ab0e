"""Rules about NICs, bonds, bridges and VLAN devices."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product

from b2ct.check.named import report_missing
from b2ct.check.report import Report, short_list
from b2ct.check.setups import HardwareSetup, hardware_setups
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Attachment, BondMode, Site
from b2ct.model.networks.device_kinds import VirtualDevice, virtual_device
from b2ct.model.resolved import vlan_name
from b2ct.shared.network.bonding import option_problems
from b2ct.shared.suggest import did_you_mean

_SYNTAX_BY_DEVICE_KIND = {
    VirtualDevice.BOND: "bonds: {{{name}: {{members: [eno1, eno2]}}}}",
    VirtualDevice.BRIDGE: "{{device: eno1, bridge: {name}}}",
    VirtualDevice.VLAN: "the tag as the network's vlan:",
}


def check_bonds(report: Report) -> None:
    """Check that each bond has real NICs that are in no other bond, and valid options."""
    for setup in hardware_setups(report.site):
        _note_virtual_nic_names(report, setup)
        bond_by_nic: dict[str, str] = {}
        for name, bond in setup.hardware.bonds.items():
            path = setup.path("bonds", name)
            if name in setup.hardware.nics:
                report.problem(path, f"{name!r} is a NIC too", "choose another name")
            for position, nic in enumerate(bond.members):
                member_path = (*path, "members", position)
                if nic in bond_by_nic:
                    report.problem(
                        member_path, f"NIC {nic!r} is already in {bond_by_nic[nic]}", "remove one"
                    )
                elif nic in setup.hardware.bonds:
                    report.problem(
                        member_path, f"{nic!r} is a bond itself", "list the NICs themselves"
                    )
                bond_by_nic.setdefault(nic, name)
            for option, message, hint in option_problems(bond.mode, bond.options, bond.members):
                report.problem((*path, "options", option), message, hint, depends_on=[path])
            if bond.mode is BondMode.LACP and setup.node is None:
                report.note(
                    path,
                    "802.3ad works only with a switch that groups these ports (LACP)",
                    "without it use active-backup",
                )


def _note_virtual_nic_names(report: Report, setup: HardwareSetup) -> None:
    """Note a NIC that is named like a bond, bridge or VLAN device.

    This is only a note, because a NIC with a known MAC address can have any name.
    """
    for network, attachment in setup.hardware.attach.items():
        name = attachment.device
        kind = virtual_device(name)
        is_nic = name in setup.hardware.nics and name not in setup.hardware.bonds
        if is_nic and kind in _SYNTAX_BY_DEVICE_KIND:
            report.note(
                (*setup.path("attach", network), "device"),
                f"{name!r} is listed as a NIC, so no {kind} is set up",
                f"list the real NICs, and write {_SYNTAX_BY_DEVICE_KIND[kind].format(name=name)}",
                depends_on=setup.depends_on("bonds"),
            )


def check_unused_bonds(report: Report) -> None:
    """Note bonds that no network or virtual network uses, since they are not set up."""
    site = report.site
    is_used_by_path: dict[YamlPath, bool] = {}
    for setup in hardware_setups(site):
        nodes = [site.resolved[name] for name in setup.nodes]
        if not nodes:
            continue
        used_devices = {attachment.device for attachment in setup.hardware.attach.values()}
        for node in nodes:
            used_devices.update(node.trunks)
        for name in setup.hardware.bonds:
            path = setup.path("bonds", name)
            is_used_by_path[path] = is_used_by_path.get(path, False) or name in used_devices
    for path, is_used in is_used_by_path.items():
        if not is_used:
            report.note(
                path,
                "nothing uses it, so it is not set up",
                "attach a network to it, name it as PHYDEV of a virtual network, or remove it",
                depends_on=[("nodes",), ("hardware",), ("opennebula", "virtual_networks")],
            )


def check_nics_exist(report: Report) -> None:
    """Check that every attached device and bond member is a NIC of the node, or a bond."""
    for setup in hardware_setups(report.site):
        bonds = setup.hardware.bonds
        bond_members = {nic for bond in bonds.values() for nic in bond.members} - set(bonds)
        devices = {
            attachment.device
            for attachment in setup.hardware.attach.values()
            if attachment.device not in bonds
        }
        nodes_by_missing_nic: dict[str, list[str]] = {}
        for name in setup.nodes:
            node = report.site.nodes[name]
            known_nics = {*setup.hardware.nics, *node.nics, *node.macs}
            for device in (bond_members | devices) - known_nics:
                nodes_by_missing_nic.setdefault(device, []).append(name)
        for device, names in sorted(nodes_by_missing_nic.items()):
            _report_unknown_nic(report, setup, device, names)


def check_mac_nic_names(report: Report) -> None:
    """Check that ``macs`` names only NICs that the node has, if its NICs are listed."""
    for setup in hardware_setups(report.site):
        used_nics = {attachment.device for attachment in setup.hardware.attach.values()}
        used_nics |= {nic for bond in setup.hardware.bonds.values() for nic in bond.members}
        hardware_nics = report.site.hardware[setup.name].nics if setup.name is not None else ()
        for name in setup.nodes:
            node = report.site.nodes[name]
            listed_nics = {*hardware_nics, *node.nics}
            if not listed_nics:
                continue
            for nic in node.macs:
                if nic not in listed_nics | used_nics:
                    report.problem(
                        ("nodes", name, "macs", nic),
                        f"unknown NIC {nic!r} on {name}",
                        _nic_hint(nic, listed_nics, "list it in nics:"),
                        depends_on=[*setup.depends_on("nics"), *setup.depends_on("attach")],
                    )


def _nic_hint(nic: str, known_nics: set[str], remedy: str) -> str:
    """Return the hint for an unknown NIC: similar known names, then the remedy."""
    suggestion = did_you_mean(nic, known_nics) if known_nics else ""
    if suggestion.endswith("?"):
        return f"{suggestion} Else {remedy}"
    return f"{suggestion}; or {remedy}" if suggestion else remedy


def _report_unknown_nic(
    report: Report, setup: HardwareSetup, device: str, node_names: list[str]
) -> None:
    """Report a device that the named nodes use but do not list as a NIC, with a hint."""
    node = report.site.nodes[node_names[0]]
    bonds = setup.hardware.bonds
    known_nics = {*setup.hardware.nics, *node.nics, *node.macs}
    if not any(device in bond.members for bond in bonds.values()):
        known_nics |= set(bonds)
    path = _device_path(setup, device)
    remedy = "list it in nics: or give its MAC address in macs:"
    if (kind := virtual_device(device)) in _SYNTAX_BY_DEVICE_KIND:
        remedy = f"for a {kind}, write {_SYNTAX_BY_DEVICE_KIND[kind].format(name=device)}"
    report.problem(
        path,
        f"unknown NIC {device!r} on {short_list(node_names)}",
        _nic_hint(device, known_nics, remedy),
        depends_on=[
            *setup.depends_on("nics"),
            *setup.depends_on("bonds"),
            *[("nodes", name, "macs") for name in node_names[:1]],
        ],
    )


def _device_path(setup: HardwareSetup, device: str) -> YamlPath:
    """Return the path of the attachment or bond member that names a device."""
    for network, attachment in setup.hardware.attach.items():
        if attachment.device == device:
            return (*setup.path("attach", network), "device")
    for name, bond in setup.hardware.bonds.items():
        if device in bond.members:
            return (*setup.path("bonds", name), "members", bond.members.index(device))
    return setup.path("attach")


def check_attachments(report: Report) -> None:
    """Check that each attachment names an existing network, and a device that is free for it.

    An attachment connects a node to a network over a NIC or bond. That device must not be a bond
    member, and can carry only one network untagged.
    """
    for setup in hardware_setups(report.site):
        bonds = setup.hardware.bonds
        bond_by_nic = {nic: name for name, bond in bonds.items() for nic in bond.members}
        untagged_by_device: dict[str, str] = {}
        for network, attachment in setup.hardware.attach.items():
            path = setup.path("attach", network)
            if network not in report.site.networks:
                report_missing(report, "networks", path, network)
                continue
            device = attachment.device
            if device in bond_by_nic and device not in bonds:
                report.problem(
                    (*path, "device"),
                    f"{device!r} is part of {bond_by_nic[device]!r}",
                    f"attach the network to {bond_by_nic[device]}",
                )
            tag = report.site.networks[network].vlan
            if attachment.tagged and tag is None:
                report.problem(
                    (*path, "tagged"),
                    f"network {network!r} has no VLAN tag",
                    "give the network a vlan:, or remove tagged",
                    depends_on=[("networks", network, "vlan")],
                )
            if tag is not None and attachment.tagged is not False:
                _check_vlan_name_free(report, setup, (*path, "device"), vlan_name(device, tag))
                continue
            if device in untagged_by_device:
                report.problem(
                    (*path, "device"),
                    f"{device!r} already carries {untagged_by_device[device]!r} untagged",
                    "give one of the two networks a vlan:, or another NIC",
                    depends_on=[("networks", network), ("networks", untagged_by_device[device])],
                )
            untagged_by_device.setdefault(device, network)


def _check_vlan_name_free(report: Report, setup: HardwareSetup, path: YamlPath, name: str) -> None:
    """Report a generated VLAN device name that a NIC, bond or bridge already has."""
    hardware = setup.hardware
    bridges = (attachment.bridge for attachment in hardware.attach.values())
    if name in {*hardware.nics, *hardware.bonds, *bridges, *_node_nics(report.site, setup.nodes)}:
        report.problem(
            path,
            f"its VLAN device gets the short name {name!r}, which another device has",
            "rename that device",
        )


def check_bridges(report: Report) -> None:
    """Check that each bridge has a unique name, one network, and no balance-alb bond."""
    for setup in hardware_setups(report.site):
        hardware = setup.hardware
        network_by_bridge: dict[str, str] = {}
        device_names = {*hardware.nics, *hardware.bonds, *_node_nics(report.site, setup.nodes)}
        for network, attachment in hardware.attach.items():
            bridge = attachment.bridge
            if bridge is None:
                continue
            path = (*setup.path("attach", network), "bridge")
            if bridge in network_by_bridge:
                report.problem(
                    path,
                    f"bridge {bridge!r} already carries {network_by_bridge[bridge]!r}",
                    "give each network a bridge of its own",
                )
            elif bridge in device_names:
                report.problem(
                    path, f"{bridge!r} is a NIC or bond of the server", "choose another name"
                )
            network_by_bridge.setdefault(bridge, network)
            bond = hardware.bonds.get(attachment.device)
            if bond is not None and bond.mode is BondMode.BALANCE_ALB:
                # That mode rewrites the source address of frames, so a bridge learns wrong
                # addresses (the kernel's bonding.rst, "balance-alb").
                report.problem(
                    path,
                    f"{attachment.device!r} is in mode balance-alb, which fails under a bridge",
                    "use active-backup or 802.3ad",
                )


def _node_nics(site: Site, nodes: Iterable[str]) -> set[str]:
    """Return the NIC names in the ``nics`` and ``macs`` of the given nodes."""
    return {nic for name in nodes for nic in (*site.nodes[name].nics, *site.nodes[name].macs)}


def check_installer_vlan(report: Report) -> None:
    """Check that the service network is untagged on CentOS 6, whose installer lacks VLANs."""
    for setup, service_network in product(
        hardware_setups(report.site), report.site.service_networks
    ):
        attachment = setup.hardware.attach.get(service_network)
        centos6_releases = [
            release for release in setup.releases if release.legacy and release.major == 6
        ]
        if (
            attachment is not None
            and centos6_releases
            and _is_tagged(report.site, service_network, attachment)
        ):
            report.problem(
                setup.path("attach", service_network),
                f"the installer of {centos6_releases[0].title} does not support VLANs",
                "use an untagged port for the service network (tagged: false), or a later release",
                depends_on=[("networks", service_network), ("install", "release")],
            )


def check_vlan_mtus(report: Report) -> None:
    """Check that a VLAN's MTU does not exceed that of the untagged network on its device."""
    for setup in hardware_setups(report.site):
        known_attachments = {
            network: attachment
            for network, attachment in setup.hardware.attach.items()
            if network in report.site.networks
        }
        untagged_by_device = {
            attachment.device: network
            for network, attachment in known_attachments.items()
            if not _is_tagged(report.site, network, attachment)
        }
        for network, attachment in known_attachments.items():
            untagged_network = untagged_by_device.get(attachment.device)
            if untagged_network is None or untagged_network == network:
                continue
            mtu = report.site.networks[network].mtu
            limit = report.site.networks[untagged_network].mtu
            if mtu > limit:
                report.problem(
                    (*setup.path("attach", network), "device"),
                    f"{network!r} has MTU {mtu}, more than the {limit} of {untagged_network!r}"
                    f" on the same device",
                    f"lower the one, or raise the other in networks: (line"
                    f" {report.line(('networks', untagged_network))})",
                    depends_on=[("networks", network), ("networks", untagged_network)],
                )


def _is_tagged(site: Site, network: str, attachment: Attachment) -> bool:
    return site.networks[network].vlan is not None and attachment.tagged is not False
