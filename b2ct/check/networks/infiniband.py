"""Rules about IP over InfiniBand, which carries IP packets and no Ethernet frames."""

from __future__ import annotations

import re
from typing import Final

from b2ct.check.networks.virtual_networks import path_of
from b2ct.check.report import Report
from b2ct.check.setups import Setup, setups
from b2ct.derived.wiring import wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Network, Purpose, Role
from b2ct.model.networks.network import InfinibandMode
from b2ct.model.opennebula.cloud import VXLAN

_ETHERNET_MTU: Final = 9216
#: InfiniBand's largest packet, less the 4 bytes of IPoIB's header (the kernel's ipoib.rst).
_DATAGRAM_MTU: Final = 4092
#: The kernel's names of such cards, and udev's (systemd.net-naming-scheme(7)).
_CARD: Final = re.compile(r"ib[opsP]?\d")


def networks(report: Report) -> None:
    """A network's MTU fits its kind, and one of InfiniBand has nothing that needs Ethernet."""
    for name, network in report.site.networks.items():
        path: YamlPath = ("networks", name)
        if network.infiniband is not None:
            _infiniband(report, path, network)
        elif network.mtu > _ETHERNET_MTU:
            report.problem(
                (*path, "mtu"),
                f"{network.mtu} is more than Ethernet's {_ETHERNET_MTU}",
                "lower it",
                depends_on=[(*path, "infiniband")],
            )


def _infiniband(report: Report, path: YamlPath, network: Network) -> None:
    assert network.infiniband is not None
    if network.purpose is Purpose.SERVICE:
        report.problem(
            (*path, "purpose"),
            "b2ct does not install over InfiniBand",
            "write purpose: private, and use Ethernet for the service network",
        )
    used: list[YamlPath] = [
        (key,) for key in ("vlan", "nat", "service_addresses") if getattr(network, key)
    ]
    used += [
        (key, "vm_ranges")
        for key, side in (("ipv4", network.ipv4), ("ipv6", network.ipv6))
        if side is not None and side.vm_ranges
    ]
    for keys in used:
        report.problem((*path, *keys), "is not supported on InfiniBand", "remove it")
    if network.infiniband.mode is InfinibandMode.DATAGRAM and network.mtu > _DATAGRAM_MTU:
        report.problem(
            (*path, "mtu"),
            f"{network.mtu} is more than the {_DATAGRAM_MTU} of the mode datagram",
            "lower it, or write infiniband: {mode: connected}",
        )


def cards(report: Report) -> None:
    """A network of InfiniBand has a card for itself, and such a card has no other network."""
    site = report.site
    for setup in setups(site):
        for name, attachment in setup.hardware.attach.items():
            if name not in site.networks:
                continue
            if site.networks[name].infiniband is not None:
                _card(report, setup, name)
                continue
            bond = setup.hardware.bonds.get(attachment.device)
            nics = bond.members if bond else (attachment.device,)
            for card in filter(_CARD.match, nics):
                report.fault(
                    (*setup.path("attach", name), "device"),
                    f"{card!r} is the name of an InfiniBand NIC, and {name!r} would be set up as"
                    " Ethernet",
                    f"add infiniband: {{mode: datagram}} to networks.{name}",
                    depends_on=[("networks", name)],
                )


def _card(report: Report, setup: Setup, network: str) -> None:
    attach = setup.hardware.attach
    infiniband = report.site.networks[network].infiniband
    assert infiniband is not None
    path = setup.path("attach", network)
    device = attach[network].device
    if attach[network].bridge:
        hint = "remove it; VMs can get the NIC by PCI passthrough"
        report.problem((*path, "bridge"), "a bridge cannot have an InfiniBand NIC", hint)
    if device in setup.hardware.bonds:
        report.problem((*path, "device"), "bonds of InfiniBand are not supported", "name one NIC")
    same_nic_networks = [
        name for name in attach if name != network and attach[name].device == device
    ]
    for other in same_nic_networks:
        report.problem(
            (*setup.path("attach", other), "device"),
            f"{device!r} is the InfiniBand NIC of {network!r}",
            "name another NIC",
        )
    for release in setup.releases:
        if release.legacy:
            report.problem(
                path,
                f"InfiniBand is not supported with {release.title}",
                "use a later release",
            )
        if release.family is Family.DEBIAN and infiniband.mode is InfinibandMode.CONNECTED:
            report.problem(
                ("networks", network, "infiniband", "mode"),
                f"connected is not supported with {release.title}",
                "write datagram",
            )
    for name in setup.nodes:
        node = report.site.resolved[name]
        if device in node.macs:
            report.problem(
                ("nodes", name, "macs", device),
                "an InfiniBand NIC has no MAC address, and is found by its name",
                "list it in nics: instead",
            )
        if any(link.network_name == network and not link.is_service for link in node.install_links):
            report.problem(
                ("nodes", name),
                f"would be installed over InfiniBand, because {network!r} has its only gateway",
                "add gateway: to the service network",
                depends_on=[("networks",)],
            )


def virtual_networks(report: Report) -> None:
    """No virtual network puts an InfiniBand card into a bridge; VXLAN needs only IP."""
    site = report.site
    links = [link for name in site.with_role(Role.HYPERVISOR) for link in site.resolved[name].links]
    devices = {link.device for link in links if link.network.infiniband}
    for name in site.opennebula.virtual_networks:
        one = wirings(site)[name]
        below = site.networks.get(one.below or "")
        if (below and below.infiniband) or (one.phydev in devices and one.driver != VXLAN):
            report.problem(
                path_of(site, one),
                "VMs need Ethernet, and this network is on InfiniBand",
                "use another network, or give them the NIC by PCI passthrough",
            )
