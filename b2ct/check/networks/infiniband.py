"""Rules about IP over InfiniBand, which carries IP packets and no Ethernet frames."""

from __future__ import annotations

import re
from typing import Final

from b2ct.check.networks.virtual_networks import virtual_network_path
from b2ct.check.report import Report
from b2ct.check.setups import HardwareSetup, hardware_setups
from b2ct.derived.wiring import wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Network, Purpose, Role
from b2ct.model.opennebula.cloud import VXLAN
from b2ct.shared.network.devices import InfinibandMode

_MAX_ETHERNET_MTU: Final = 9216
#: InfiniBand's largest packet, less the 4 bytes of IPoIB's header (the kernel's ipoib.rst).
_MAX_DATAGRAM_MTU: Final = 4092
#: The names that the kernel and udev give InfiniBand NICs (systemd.net-naming-scheme(7)).
_INFINIBAND_NIC_NAME: Final = re.compile(r"ib[opsP]?\d")


def check_networks(report: Report) -> None:
    """Check each network's MTU, and that InfiniBand networks use no Ethernet-only feature."""
    for name, network in report.site.networks.items():
        path: YamlPath = ("networks", name)
        if network.infiniband is not None:
            _check_ipoib_settings(report, path, network)
        elif network.mtu > _MAX_ETHERNET_MTU:
            report.problem(
                (*path, "mtu"),
                f"{network.mtu} is more than Ethernet's {_MAX_ETHERNET_MTU}",
                "lower it",
                depends_on=[(*path, "infiniband")],
            )


def _check_ipoib_settings(report: Report, path: YamlPath, network: Network) -> None:
    """Check an InfiniBand network's purpose and MTU, and report unsupported settings."""
    assert network.infiniband is not None
    if network.purpose is Purpose.SERVICE:
        report.problem(
            (*path, "purpose"),
            "b2ct does not install over InfiniBand",
            "write purpose: private, and use Ethernet for the service network",
        )
    unsupported_paths: list[YamlPath] = [
        (key,) for key in ("vlan", "nat", "service_addresses") if getattr(network, key)
    ]
    unsupported_paths += [
        (key, "vm_ranges")
        for key, ip_config in (("ipv4", network.ipv4), ("ipv6", network.ipv6))
        if ip_config is not None and ip_config.vm_ranges
    ]
    for subpath in unsupported_paths:
        report.problem((*path, *subpath), "is not supported on InfiniBand", "remove it")
    if network.infiniband.mode is InfinibandMode.DATAGRAM and network.mtu > _MAX_DATAGRAM_MTU:
        report.problem(
            (*path, "mtu"),
            f"{network.mtu} is more than the {_MAX_DATAGRAM_MTU} of the mode datagram",
            "lower it, or write infiniband: {mode: connected}",
        )


def check_nics(report: Report) -> None:
    """Check that each InfiniBand network has a NIC to itself.

    Also report an Ethernet network that is attached to a NIC with an InfiniBand name.
    """
    site = report.site
    for setup in hardware_setups(site):
        for name, attachment in setup.hardware.attach.items():
            if name not in site.networks:
                continue
            if site.networks[name].infiniband is not None:
                _check_ipoib_attachment(report, setup, name)
                continue
            bond = setup.hardware.bonds.get(attachment.device)
            nics = bond.members if bond else (attachment.device,)
            for nic in filter(_INFINIBAND_NIC_NAME.match, nics):
                report.fault(
                    (*setup.path("attach", name), "device"),
                    f"{nic!r} is the name of an InfiniBand NIC, and {name!r} would be set up as"
                    " Ethernet",
                    f"add infiniband: {{mode: datagram}} to networks.{name}",
                    depends_on=[("networks", name)],
                )


def _check_ipoib_attachment(report: Report, setup: HardwareSetup, network: str) -> None:
    """Check that an InfiniBand network is attached by one plain NIC, on a suitable release.

    The NIC must not be in a bridge or a bond, carry another network, or be listed with a MAC
    address. No node may be installed over it.
    """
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


def check_virtual_networks(report: Report) -> None:
    """Check that no virtual network puts an InfiniBand NIC into a bridge.

    VMs need Ethernet. VXLAN over such a NIC is allowed, because it needs only IP. ``wiring.below``
    names the site network that carries the virtual network.
    """
    site = report.site
    links = [link for name in site.with_role(Role.HYPERVISOR) for link in site.resolved[name].links]
    infiniband_devices = {link.device for link in links if link.network.infiniband}
    for name in site.opennebula.virtual_networks:
        wiring = wirings(site)[name]
        site_network = site.networks.get(wiring.below or "")
        if (site_network and site_network.infiniband) or (
            wiring.phydev in infiniband_devices and wiring.driver != VXLAN
        ):
            report.problem(
                virtual_network_path(site, wiring),
                "VMs need Ethernet, and this network is on InfiniBand",
                "use another network, or give them the NIC by PCI passthrough",
            )
