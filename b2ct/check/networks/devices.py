"""Rules about cards, bonds, bridges and VLAN devices."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product

from b2ct.check.named import report_missing
from b2ct.check.report import Report, short_list
from b2ct.check.setups import Setup, setups
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Attachment, BondMode, Site
from b2ct.model.networks.bonding import option_problems
from b2ct.model.networks.device_kinds import VirtualDevice, virtual_device
from b2ct.model.resolved import vlan_name
from b2ct.text.suggest import did_you_mean

_INSTEAD_OF_NIC = {
    VirtualDevice.BOND: "bonds: {{{name}: {{members: [eno1, eno2]}}}}",
    VirtualDevice.BRIDGE: "{{device: eno1, bridge: {name}}}",
    VirtualDevice.VLAN: "the tag as the network's vlan:",
}


def bonds(report: Report) -> None:
    """A card is in one bond, and a bond has cards of its own, and options that fit."""
    for setup in setups(report.site):
        _virtual_nics(report, setup)
        member_of: dict[str, str] = {}
        for name, bond in setup.hardware.bonds.items():
            path = setup.path("bonds", name)
            if name in setup.hardware.nics:
                report.problem(path, f"{name!r} is a NIC too", "choose another name")
            for position, card in enumerate(bond.members):
                place = (*path, "members", position)
                if card in member_of:
                    report.problem(
                        place, f"NIC {card!r} is already in {member_of[card]}", "remove one"
                    )
                elif card in setup.hardware.bonds:
                    report.problem(place, f"{card!r} is a bond itself", "list the NICs themselves")
                member_of.setdefault(card, name)
            for option, message, hint in option_problems(bond.mode, bond.options, bond.members):
                report.problem((*path, "options", option), message, hint, depends_on=[path])
            if bond.mode is BondMode.LACP and setup.node is None:
                report.note(
                    path,
                    "802.3ad works only with a switch that groups these ports (LACP)",
                    "without it use active-backup",
                )


def _virtual_nics(report: Report, setup: Setup) -> None:
    """Only a note: with its MAC address, a NIC can have any name."""
    for network, attachment in setup.hardware.attach.items():
        name = attachment.device
        kind = virtual_device(name)
        is_nic = name in setup.hardware.nics and name not in setup.hardware.bonds
        if is_nic and kind in _INSTEAD_OF_NIC:
            report.note(
                (*setup.path("attach", network), "device"),
                f"{name!r} is listed as a NIC, so no {kind} is set up",
                f"list the real NICs, and write {_INSTEAD_OF_NIC[kind].format(name=name)}",
                depends_on=setup.depends_on("bonds"),
            )


def unused_bonds(report: Report) -> None:
    """A bond is set up only if a network or a virtual network uses it."""
    site = report.site
    is_used_by_path: dict[YamlPath, bool] = {}
    for setup in setups(site):
        nodes = [site.resolved[name] for name in setup.nodes]
        if not nodes:
            continue
        used = {attachment.device for attachment in setup.hardware.attach.values()}
        for node in nodes:
            used.update(node.trunks)
        for name in setup.hardware.bonds:
            path = setup.path("bonds", name)
            is_used_by_path[path] = is_used_by_path.get(path, False) or name in used
    for path, is_used in is_used_by_path.items():
        if not is_used:
            report.note(
                path,
                "nothing uses it, so it is not set up",
                "attach a network to it, name it as PHYDEV of a virtual network, or remove it",
                depends_on=[("nodes",), ("hardware",), ("opennebula", "virtual_networks")],
            )


def cards(report: Report) -> None:
    """Every device that is named is a card of the machine, or a bond."""
    for setup in setups(report.site):
        bonds = setup.hardware.bonds
        members = {card for bond in bonds.values() for card in bond.members} - set(bonds)
        devices = {
            attachment.device
            for attachment in setup.hardware.attach.values()
            if attachment.device not in bonds
        }
        missing: dict[str, list[str]] = {}
        for name in setup.nodes:
            node = report.site.nodes[name]
            known = {*setup.hardware.nics, *node.nics, *node.macs}
            for device in (members | devices) - known:
                missing.setdefault(device, []).append(name)
        for device, names in sorted(missing.items()):
            _missing_card(report, setup, device, names)


def addresses_of_cards(report: Report) -> None:
    """A MAC address is that of a card which the machine has, where its cards are listed."""
    for setup in setups(report.site):
        in_use = {attachment.device for attachment in setup.hardware.attach.values()}
        in_use |= {card for bond in setup.hardware.bonds.values() for card in bond.members}
        described = report.site.hardware[setup.name].nics if setup.name is not None else ()
        for name in setup.nodes:
            node = report.site.nodes[name]
            listed = {*described, *node.nics}
            if not listed:
                continue
            for card in node.macs:
                if card not in listed | in_use:
                    report.problem(
                        ("nodes", name, "macs", card),
                        f"unknown NIC {card!r} on {name}",
                        _card_hint(card, listed, "list it in nics:"),
                        depends_on=[*setup.depends_on("nics"), *setup.depends_on("attach")],
                    )


def _card_hint(card: str, known: set[str], remedy: str) -> str:
    choice = did_you_mean(card, known) if known else ""
    if choice.endswith("?"):
        return f"{choice} Else {remedy}"
    return f"{choice}; or {remedy}" if choice else remedy


def _missing_card(report: Report, setup: Setup, device: str, names: list[str]) -> None:
    node = report.site.nodes[names[0]]
    bonds = setup.hardware.bonds
    known = {*setup.hardware.nics, *node.nics, *node.macs}
    if not any(device in bond.members for bond in bonds.values()):
        known |= set(bonds)
    path = _place_of(setup, device)
    remedy = "list it in nics: or give its MAC address in macs:"
    if (kind := virtual_device(device)) in _INSTEAD_OF_NIC:
        remedy = f"for a {kind}, write {_INSTEAD_OF_NIC[kind].format(name=device)}"
    report.problem(
        path,
        f"unknown NIC {device!r} on {short_list(names)}",
        _card_hint(device, known, remedy),
        depends_on=[
            *setup.depends_on("nics"),
            *setup.depends_on("bonds"),
            *[("nodes", name, "macs") for name in names[:1]],
        ],
    )


def _place_of(setup: Setup, device: str) -> YamlPath:
    for network, attachment in setup.hardware.attach.items():
        if attachment.device == device:
            return (*setup.path("attach", network), "device")
    for name, bond in setup.hardware.bonds.items():
        if device in bond.members:
            return (*setup.path("bonds", name), "members", bond.members.index(device))
    return setup.path("attach")


def attachments(report: Report) -> None:
    """An attachment leads to a network, over a device that is free for it."""
    for setup in setups(report.site):
        bonds = setup.hardware.bonds
        members = {card: name for name, bond in bonds.items() for card in bond.members}
        untagged: dict[str, str] = {}
        for network, attachment in setup.hardware.attach.items():
            path = setup.path("attach", network)
            if network not in report.site.networks:
                report_missing(report, "networks", path, network)
                continue
            device = attachment.device
            if device in members and device not in bonds:
                report.problem(
                    (*path, "device"),
                    f"{device!r} is part of {members[device]!r}",
                    f"attach the network to {members[device]}",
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
                _vlan_device(report, setup, (*path, "device"), vlan_name(device, tag))
                continue
            if device in untagged:
                report.problem(
                    (*path, "device"),
                    f"{device!r} already carries {untagged[device]!r} untagged",
                    "give one of the two networks a vlan:, or another NIC",
                    depends_on=[("networks", network), ("networks", untagged[device])],
                )
            untagged.setdefault(device, network)


def _vlan_device(report: Report, setup: Setup, path: YamlPath, name: str) -> None:
    hardware = setup.hardware
    bridges = (attachment.bridge for attachment in hardware.attach.values())
    if name in {*hardware.nics, *hardware.bonds, *bridges, *_cards_of(report.site, setup.nodes)}:
        report.problem(
            path,
            f"its VLAN device gets the short name {name!r}, which another device has",
            "rename that device",
        )


def bridges(report: Report) -> None:
    """A bridge carries one network and has a name of its own."""
    for setup in setups(report.site):
        hardware = setup.hardware
        seen: dict[str, str] = {}
        taken = {*hardware.nics, *hardware.bonds, *_cards_of(report.site, setup.nodes)}
        for network, attachment in hardware.attach.items():
            bridge = attachment.bridge
            if bridge is None:
                continue
            path = (*setup.path("attach", network), "bridge")
            if bridge in seen:
                report.problem(
                    path,
                    f"bridge {bridge!r} already carries {seen[bridge]!r}",
                    "give each network a bridge of its own",
                )
            elif bridge in taken:
                report.problem(
                    path, f"{bridge!r} is a NIC or bond of the server", "choose another name"
                )
            seen.setdefault(bridge, network)
            bond = hardware.bonds.get(attachment.device)
            if bond is not None and bond.mode is BondMode.BALANCE_ALB:
                # It rewrites the source address of frames, which a bridge then learns wrongly
                # (bonding.rst of the kernel, "balance-alb").
                report.problem(
                    path,
                    f"{attachment.device!r} is in mode balance-alb, which fails under a bridge",
                    "use active-backup or 802.3ad",
                )


def _cards_of(site: Site, nodes: Iterable[str]) -> set[str]:
    return {card for name in nodes for card in (*site.nodes[name].nics, *site.nodes[name].macs)}


def vlan_at_installation(report: Report) -> None:
    """The installer can bring up the service network; that of CentOS 6 knows no VLANs."""
    for setup, service in product(setups(report.site), report.site.service_networks):
        attachment = setup.hardware.attach.get(service)
        old = [release for release in setup.releases if release.legacy and release.major == 6]
        if attachment is not None and old and _is_tagged(report.site, service, attachment):
            report.problem(
                setup.path("attach", service),
                f"the installer of {old[0].title} does not support VLANs",
                "use an untagged port for the service network (tagged: false), or a later release",
                depends_on=[("networks", service), ("install", "release")],
            )


def mtus(report: Report) -> None:
    """A VLAN's frames fit through the untagged network's device below it."""
    for setup in setups(report.site):
        known = {
            network: attachment
            for network, attachment in setup.hardware.attach.items()
            if network in report.site.networks
        }
        below = {
            attachment.device: network
            for network, attachment in known.items()
            if not _is_tagged(report.site, network, attachment)
        }
        for network, attachment in known.items():
            carrier = below.get(attachment.device)
            if carrier is None or carrier == network:
                continue
            mtu = report.site.networks[network].mtu
            limit = report.site.networks[carrier].mtu
            if mtu > limit:
                report.problem(
                    (*setup.path("attach", network), "device"),
                    f"{network!r} has MTU {mtu}, more than the {limit} of {carrier!r}"
                    f" on the same device",
                    f"lower the one, or raise the other in networks: (line"
                    f" {report.line(('networks', carrier))})",
                    depends_on=[("networks", network), ("networks", carrier)],
                )


def _is_tagged(site: Site, network: str, attachment: Attachment) -> bool:
    return site.networks[network].vlan is not None and attachment.tagged is not False
