"""Create the lab of a rehearsal: empty servers, and the site's installer USB key for them."""

from __future__ import annotations

import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, IPv6Network, ip_address
from pathlib import Path
from typing import Final

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address
from b2ct.errors import B2ctError
from b2ct.image.bootstrap import require_free_space
from b2ct.image.build import ensure_image
from b2ct.image.recipe import system_recipe
from b2ct.lab import inventory, make, running
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.image import MessageCallback
from b2ct.lab.lab import Lab
from b2ct.lab.networks import lab_networks
from b2ct.lab.plan import Guest, LabPlan, guest_macs, plan_lab
from b2ct.lab.qemu import (
    OVMF_VARIABLES,
    SPEEDUP_ARGUMENTS,
    Cable,
    ServerDisk,
    ServerResources,
    gateway_argv,
    install_arguments,
    multicast_netdev,
    server_argv,
)
from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.lab.settings import Settings
from b2ct.lab.site import guest_kernel_arguments
from b2ct.load import LoadedSite, Secrets
from b2ct.media.image_key import fetch_signing_keys
from b2ct.media.make import make_usb_from_image
from b2ct.media.request import MediumRequest
from b2ct.model import DEBIAN_RELEASES, Disk, DiskType, Drive, ResolvedNode, Site, VolumeGroup
from b2ct.model.nodes.storage import SELECTORS
from b2ct.render.debian.storage import needed_mib
from b2ct.render.parts import OVERHEAD_MIB, member_mib, volumes_mib
from b2ct.system.ssh_keys import new_key, write_private
from iso_builder.progress import Progress

#: The releases that can be rehearsed: those with system images.
DEBIAN_RELEASE_IDS: Final = tuple(release.id for release in DEBIAN_RELEASES)
#: An installation from a system image needs this memory, in MiB.
_MIN_MEMORY_MIB: Final = 1024
#: Disk space that an installed server takes on the host, in bytes.
_BYTES_PER_SERVER: Final = 3 << 30
#: The image of the installer USB key, in the folder of the lab.
_USB_KEY_FILE: Final = "key.img"
#: QEMU's devices for the types of disks in site.yml.
_DEVICE_BY_DISK_TYPE: Final = {
    DiskType.NVME: "nvme",
    DiskType.SSD: "ide-hd,rotation_rate=1",
    DiskType.HDD: "ide-hd",
    DiskType.ANY: "virtio-blk-pci",
}
#: QEMU truncates longer serial numbers.
_MAX_SERIAL_LENGTH: Final = 20
#: A kernel argument for servers with RAID 5 or 6, which would spend hours of the host's processors
#: on the parity of their empty disks.
_SLOW_RESYNC: Final = "systemd.set_credential=sysctl.extra:dev.raid.speed_limit_max=1000"


def create_servers(
    loaded: LoadedSite,
    vault: Secrets,
    folder: Path,
    settings: Settings,
    *,
    say: MessageCallback,
    progress: Progress,
) -> Lab:
    """Create the lab of a rehearsal in a new folder, with the USB key for its servers.

    :raises B2ctError: a node that cannot be rehearsed, or too little memory or disk space.
    """
    memory_mib = max(settings.memory, _MIN_MEMORY_MIB)
    lab_plan = plan_lab(
        loaded.site, settings.model_copy(update={"memory": memory_mib}), DEBIAN_RELEASE_IDS
    )
    nodes = [guest.node for guest in lab_plan.guests]
    addresses = _ssh_addresses(loaded.site, nodes)
    make.require_programs()
    uefi = settings.firmware == "uefi"
    if uefi:
        make.require_uefi()
    make.require_memory(lab_plan)
    folder.parent.mkdir(parents=True, exist_ok=True)
    needed_bytes = sum(len(node.disk.drives) for node in nodes if node.disk) * _BYTES_PER_SERVER
    require_free_space(folder.parent, needed_bytes, "XDG_STATE_HOME", "a rehearsal of this size")
    releases = {node.release for node in nodes}
    images = [ensure_image(system_recipe(loaded.site, release), progress) for release in releases]
    folder.mkdir(mode=0o700)
    lab_key = new_key(f"b2ct-lab-{lab_plan.name}")
    write_private(folder / inventory.KEY_FILE, lab_key.private)
    site = as_rehearsed(loaded.site, lab_plan.guests, lab_key.public.strip())
    repository_keys, key_warnings = fetch_signing_keys(site, images)
    for reason in key_warnings:
        say(reason)
    accel = choose_accelerator(images[0].folder / "vmlinuz", say)
    has_parity_raid = any(group.raid in {5, 6} for node in nodes for group in node.groups)
    arguments = (*SPEEDUP_ARGUMENTS[accel], *([_SLOW_RESYNC] if has_parity_raid else []))
    request = MediumRequest(everything=True, kernel_arguments=arguments)
    make_usb_from_image(
        site,
        vault,
        request,
        images,
        folder / _USB_KEY_FILE,
        keys=repository_keys,
        progress=progress,
    )
    description = _create_server_files(
        site, loaded.path, lab_plan, addresses, folder=folder, accel=accel, uefi=uefi
    )
    running.write_description(folder, description)
    return Lab(folder, description)


def debian_nodes(site: Site, say: MessageCallback) -> tuple[str, ...]:
    """Return the Debian nodes, which can be rehearsed, and report the others as left out."""
    non_debian = [
        node for node in site.resolved.values() if node.release.id not in DEBIAN_RELEASE_IDS
    ]
    if len(non_debian) == len(site.nodes):
        raise B2ctError(
            f"no node of site {site.site.name} has Debian, and only such nodes can be rehearsed",
            "servers with Enterprise Linux need the distribution's ISO; see "
            "docs/developers/run-the-long-tests.md, Test with real Enterprise Linux",
        )
    for node in non_debian:
        say(f"{node.name} is left out: it runs {node.release.title}, not Debian")
    left_out = {node.name for node in non_debian}
    return tuple(name for name in site.nodes if name not in left_out)


def _ssh_addresses(site: Site, nodes: Sequence[ResolvedNode]) -> dict[str, Address]:
    """Return each node's address for ssh: IPv4 if every node has one, else IPv6.

    :raises B2ctError: the nodes do not all have a static address of one IP version on the same
    untagged service network, which the rehearsal's gateway needs.
    """
    networks = site.by_service_network(node.name for node in nodes)
    if len(networks) > 1:
        raise B2ctError(
            f"a rehearsal has one service network, and these nodes are on {' and '.join(networks)}",
            f"rehearse those of one, by their names: {' '.join(next(iter(networks.values())))}",
        )
    fixed_addresses: dict[str, dict[int, Address]] = {}
    for node in nodes:
        link = node.service_link
        addresses = link.fixed if link and link.vlan is None else ()
        fixed_addresses[node.name] = {
            address.version: address for address in map(ip_address, addresses)
        }
    nodes_lacking = {
        version: [name for name in fixed_addresses if version not in fixed_addresses[name]]
        for version in (4, 6)
    }
    version = min(nodes_lacking, key=lambda ip_version: len(nodes_lacking[ip_version]))
    if nodes_lacking[version]:
        raise B2ctError(
            f"{nodes_lacking[version][0]} cannot be rehearsed: it has no fixed IPv{version}"
            " address on an untagged service network",
            "rehearse other nodes, by their names",
        )
    return {name: by_version[version] for name, by_version in fixed_addresses.items()}


def as_rehearsed(site: Site, guests: Iterable[Guest], ssh_key: str) -> Site:
    """Return the site adapted to its virtual servers, for building their USB key.

    The nodes get the MAC addresses that site.yml lacks, and the serial numbers of their virtual
    disks. All admins also accept the lab's ssh key, and messages also go to a serial console. The
    site's script is left out, because it may act on real servers. So are the hardware requirements,
    which describe the real servers.
    """
    nodes = dict(site.nodes)
    for guest in guests:
        system_disk, *other_disks = (
            _virtual_disk(guest.node, group) for group in guest.node.groups
        )
        disks = {**nodes[guest.name].disks, **dict(zip(guest.node.disks, other_disks, strict=True))}
        update = {"disk": system_disk, "disks": disks, "macs": guest_macs(site, guest.node)}
        nodes[guest.name] = nodes[guest.name].model_copy(update=update)
        kernel = {"kernel_arguments": guest_kernel_arguments(guest.node), "passthrough": ()}
        nodes[guest.name] = nodes[guest.name].model_copy(update=kernel | {"serial_console": None})
    admins = tuple(
        admin.model_copy(update={"ssh_keys": (*admin.ssh_keys, ssh_key)})
        for admin in site.site.admins
    )
    console = site.install.serial_console or "ttyS0"
    return site.without_requirements().with_sections(
        nodes=nodes,
        networks=site.networks | lab_networks(site),
        hardware={
            name: hardware.model_copy(update={"serial_console": None})
            for name, hardware in site.hardware.items()
        },
        site=site.site.model_copy(update={"admins": admins}),
        install=site.install.model_copy(
            update={"serial_console": console, "menu_timeout": 1, "script": None}
        ),
    )


def _virtual_disk(node: ResolvedNode, group: VolumeGroup) -> Disk:
    """Return a volume group's disk setting, changed to select its virtual disks by serial.

    The real disks' selectors would not match in a VM. Only a node with a single disk keeps its
    selection rule, if it has one, because the virtual disk is created to fit that rule.
    """
    disk = group.disk
    assert disk is not None
    if disk.rule and not node.several_disks:
        return disk
    serials = _virtual_serials(node, group)
    selector: dict[str, object] = {"serial": serials[0]}
    if disk.raid is not None:
        selector = {"members": tuple(Drive(serial=serial) for serial in serials)}
    return disk.model_copy(update={**dict.fromkeys((*SELECTORS, "count")), **selector})


def _virtual_serials(node: ResolvedNode, group: VolumeGroup) -> list[str]:
    """Return the serial numbers of the virtual disks of a volume group.

    A node's only disk keeps the serial number from site.yml, unless QEMU would truncate it. All
    others get generated ones.
    """
    assert group.disk is not None
    if node.several_disks:
        group_index = [other.key for other in node.groups].index(group.key)
        return [
            f"b2ct-{group_index}-{drive_index}" for drive_index in range(len(group.disk.drives))
        ]
    configured = group.disk.serial
    return [
        configured
        if configured and len(configured) <= _MAX_SERIAL_LENGTH
        else f"b2ct-{node.name}"[:_MAX_SERIAL_LENGTH]
    ]


def server_disks(node: ResolvedNode) -> Iterator[ServerDisk]:
    """Yield the empty disks of a node's virtual server, the system disks first.

    A disk has the size from site.yml, or else is just large enough for its volumes and its
    selection rule. The volume group without a ``key`` is the system's, and only its disks are
    bootable.
    """
    for group in node.groups:
        disk = group.disk
        assert disk is not None
        rule = disk.rule
        volumes_size_mib = (
            volumes_mib(group.volumes) + OVERHEAD_MIB if group.key else needed_mib(group.volumes)
        )
        size = disk.size or max(
            member_mib(disk, volumes_size_mib) << 20, (rule and rule.min_size) or 0
        )
        device = _DEVICE_BY_DISK_TYPE[rule.type if rule else DiskType.ANY]
        if node.several_disks:
            # The VM has too few SATA ports and PCI slots for a large RAID.
            device = "scsi-hd,bus=slots.0"
        for serial in _virtual_serials(node, group):
            yield ServerDisk(device, serial, size, bootable=group.key is None)


def _create_server_files(
    site: Site,
    site_file: Path,
    lab_plan: LabPlan,
    addresses: Mapping[str, Address],
    *,
    folder: Path,
    accel: str,
    uefi: bool,
) -> LabDescription:
    """Create the folders and disks of a rehearsal's servers; return the lab's description.

    Each server gets empty disks and its own overlay of the USB key. NICs on the service network get
    a cable (two Unix sockets) to the gateway, which forwards a host port to ssh at each of
    ``addresses``. Other NICs use multicast networks. Nothing is started.
    """
    make.make_disks(folder, lab_plan.disks)
    power_port, *ports = make.free_ports(len(lab_plan.guests) + 1)
    lab = make.new_description(lab_plan, site_file, site.site.admins[0].name, accel, power_port)
    sockets = lab.sockets
    netdevs = [multicast_netdev(make.new_wire()) for _ in lab_plan.segments]
    service_network = site.service_network_of(addresses)
    gateway_segment = next(
        i for i, names in enumerate(lab_plan.segments) if service_network in names
    )
    cables: list[Cable] = []
    guests = []
    for guest, port in zip(lab_plan.guests, ports, strict=True):
        guest_dir = folder / guest.name
        guest_dir.mkdir(mode=0o700)
        (sockets / guest.name).mkdir(mode=0o700)
        networks = {nic.name: netdevs[nic.segment] for nic in guest.nics}
        for nic in guest.nics:
            if nic.segment == gateway_segment:
                cable = Cable(sockets / guest.name / nic.name, sockets / f"gateway{len(cables)}")
                networks[nic.name] = cable.end(at_server=True)
                cables.append(cable)
        disks = {
            guest_dir / f"disk{disk_index or ''}.raw": disk
            for disk_index, disk in enumerate(server_disks(guest.node))
        }
        for path, disk in disks.items():
            make.create_sparse_file(path, disk.size)
        make.create_overlay(guest_dir / "key.qcow2", folder / _USB_KEY_FILE, "raw")
        efi_variables = guest_dir / "efi-variables.fd" if uefi else None
        if efi_variables:
            shutil.copyfile(OVMF_VARIABLES, efi_variables)
        resources = ServerResources(
            lab=folder.parent.name,
            accel=accel,
            disks=disks,
            luns=folder / make.LUNS_FOLDER,
            console_log=guest_dir / "console.log",
            sockets=sockets / guest.name,
            networks=networks,
            efi_variables=efi_variables,
        )
        guests.append(
            RunningGuest(
                name=guest.name,
                argv=tuple(server_argv(guest, resources)),
                sockets=resources.sockets,
                folder=guest_dir,
                ssh_port=port,
                memory_mib=guest.memory_mib,
                install=tuple(install_arguments(guest_dir / "key.qcow2")),
            )
        )
    forwards = {str(addresses[guest.name]): guest.ssh_port for guest in guests}
    gateway_addresses = _gateway_addresses(site, addresses)
    gateway = _gateway_command(gateway_addresses, forwards, cables, sockets)
    return replace(lab, guests=tuple(guests), gateway=tuple(gateway), host=gateway_addresses[1])


def _gateway_command(
    addresses: tuple[str, str, str],
    forwards: Mapping[str, int],
    cables: Sequence[Cable],
    sockets: Path,
) -> list[str]:
    """Return the command line of a rehearsal's gateway.

    ``addresses`` are its (subnet, own IP, name server IP), and ``forwards`` maps each server's
    address to the host port for its ssh. The cables ``inner`` and ``outer`` connect the packet
    filter to the servers and to QEMU's user-mode network.
    """
    inner, outer = (
        Cable(sockets / f"{name}-filter", sockets / f"{name}-qemu") for name in ("inner", "outer")
    )
    return gateway_argv(*addresses, forwards, cables, inner=inner, outer=outer)


def _gateway_addresses(site: Site, addresses: Mapping[str, Address]) -> tuple[str, str, str]:
    """Return (subnet, gateway IP, name server IP) for a rehearsal's service network.

    ``addresses`` are the nodes' addresses. The gateway and name server of site.yml are used where
    possible, else free addresses from the top of the subnet. QEMU needs two different ones.
    """
    version = next(iter(addresses.values())).version
    network = site.networks[site.service_network_of(addresses) or ""].ip_settings[version]
    subnet = network.subnet
    taken_ranges = [
        (int(address), int(address))
        for address in held_addresses(site)
        if address.version == version
    ]
    taken_ranges += [(int(vm_range.first), int(vm_range.last)) for vm_range in network.vm_ranges]
    unused = _unused_addresses(subnet, taken_ranges)
    dns = next((server for server in site.site.dns.servers if server in subnet), None)
    dns = dns or next(unused)
    # QEMU's network has two addresses, for the host and for the name server. Both work as gateway.
    gateway = next(unused) if network.gateway in (None, dns) else network.gateway
    return str(subnet), str(gateway), str(dns)


def _unused_addresses(
    subnet: IPv4Network | IPv6Network, taken_ranges: Sequence[tuple[int, int]]
) -> Iterator[Address]:
    """Yield the addresses of a subnet outside the (first, last) ranges, highest first."""
    lowest = int(subnet[0])
    candidate = int(subnet[-1]) - 1
    while candidate > lowest:
        range_starts = [first for first, last in taken_ranges if first <= candidate <= last]
        if not range_starts:
            yield subnet[candidate - lowest]
        candidate = min(range_starts, default=candidate) - 1
