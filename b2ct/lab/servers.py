"""Create the lab of a rehearsal: empty servers, and the site's install key for them."""

from __future__ import annotations

import secrets
import shutil
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address
from pathlib import Path
from typing import Final

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address
from b2ct.errors import B2ctError
from b2ct.image.bootstrap import demand_room
from b2ct.image.build import ensure
from b2ct.image.recipe import recipe
from b2ct.lab import inventory, make, running
from b2ct.lab.accel import accelerator
from b2ct.lab.image import Say
from b2ct.lab.lab import Lab
from b2ct.lab.networks import lab_networks
from b2ct.lab.plan import Guest, Plan, guest_macs, plan
from b2ct.lab.qemu import (
    FASTER,
    OVMF_VARIABLES,
    Cable,
    ServerDisk,
    ServerResources,
    gateway_argv,
    install_arguments,
    multicast,
    server_argv,
)
from b2ct.lab.running import Running, RunningGuest
from b2ct.lab.settings import Settings
from b2ct.lab.site import guest_arguments
from b2ct.load import LoadedSite, Secrets
from b2ct.media.image_key import fetch_keys
from b2ct.media.make import make_usb_from_image
from b2ct.media.request import MediumRequest
from b2ct.model import DEBIAN_RELEASES, Disk, DiskType, Drive, ResolvedNode, Site, VolumeGroup
from b2ct.model.nodes.storage import SELECTORS
from b2ct.render.debian.storage import needed_mib
from b2ct.render.parts import OVERHEAD, member_mib, volumes_mib
from b2ct.system.ssh_keys import new_key, write_private
from b2ct.system.workstation import socket_place
from iso_builder.progress import Progress

#: The releases that can be rehearsed: those with system images.
DEBIAN: Final = tuple(release.id for release in DEBIAN_RELEASES)
#: An installation from a system image needs this memory, in MiB.
_MEMORY_MIB: Final = 1024
#: Disk space that an installed server takes on the host, in bytes.
_ROOM_A_SERVER: Final = 3 << 30
#: The install key, in the folder of the lab.
_KEY: Final = "key.img"
#: QEMU's devices for the types of disks in site.yml.
_DEVICES: Final = {
    DiskType.NVME: "nvme",
    DiskType.SSD: "ide-hd,rotation_rate=1",
    DiskType.HDD: "ide-hd",
    DiskType.ANY: "virtio-blk-pci",
}
#: QEMU cuts longer serial numbers.
_LONGEST_SERIAL: Final = 20
#: A kernel argument for servers with RAID 5 or 6, which would spend hours of the host's processors
#: on the parity of their empty disks.
_SLOW_RESYNC: Final = "systemd.set_credential=sysctl.extra:dev.raid.speed_limit_max=1000"


def create_servers(
    loaded: LoadedSite,
    vault: Secrets,
    folder: Path,
    settings: Settings,
    *,
    say: Say,
    progress: Progress,
) -> Lab:
    """Create the lab of a rehearsal in a new folder, with the install key for its servers.

    :raises B2ctError: a node that cannot be rehearsed, or too little memory or disk space.
    """
    memory = max(settings.memory, _MEMORY_MIB)
    planned = plan(loaded.site, settings.model_copy(update={"memory": memory}), DEBIAN)
    nodes = [guest.node for guest in planned.guests]
    addresses = _addresses(loaded.site, nodes)
    make.require_programs()
    uefi = settings.firmware == "uefi"
    if uefi:
        make.require_uefi()
    make.require_memory(planned)
    folder.parent.mkdir(parents=True, exist_ok=True)
    room = sum(len(node.disk.drives) for node in nodes if node.disk) * _ROOM_A_SERVER
    demand_room(folder.parent, room, "XDG_STATE_HOME", "a rehearsal of this size")
    releases = {node.release for node in nodes}
    images = [ensure(recipe(loaded.site, release), progress) for release in releases]
    folder.mkdir(mode=0o700)
    lab_key = new_key(f"b2ct-lab-{planned.name}")
    write_private(folder / inventory.KEY_FILE, lab_key.private)
    site = as_rehearsed(loaded.site, planned.guests, lab_key.public.strip())
    keys, missing = fetch_keys(site, images)
    for reason in missing:
        say(reason)
    accel = accelerator(images[0].folder / "vmlinuz", say)
    parity = any(group.raid in {5, 6} for node in nodes for group in node.groups)
    arguments = (*FASTER[accel], *([_SLOW_RESYNC] if parity else []))
    request = MediumRequest(everything=True, kernel_arguments=arguments)
    make_usb_from_image(site, vault, request, images, folder / _KEY, keys=keys, progress=progress)
    made = _lay_out(site, loaded.path, planned, addresses, folder=folder, accel=accel, uefi=uefi)
    running.write(folder, made)
    return Lab(folder, made)


def with_debian(site: Site, say: Say) -> tuple[str, ...]:
    """Return the nodes that can be rehearsed, and name the others."""
    others = [node for node in site.resolved.values() if node.release.id not in DEBIAN]
    if len(others) == len(site.nodes):
        raise B2ctError(
            f"no node of site {site.site.name} has Debian, and only such nodes can be rehearsed",
            "servers with Enterprise Linux need the distribution's ISO; see "
            "docs/developers/run-the-long-tests.md, Test with real Enterprise Linux",
        )
    for node in others:
        say(f"{node.name} is left out: it runs {node.release.title}, not Debian")
    return tuple(name for name in site.nodes if name not in {node.name for node in others})


def _addresses(site: Site, nodes: Sequence[ResolvedNode]) -> dict[str, Address]:
    """Return the addresses at which ssh reaches the nodes: all of IPv4, or else all of IPv6."""
    networks = site.by_service_network(node.name for node in nodes)
    if len(networks) > 1:
        raise B2ctError(
            f"a rehearsal has one service network, and these nodes are on {' and '.join(networks)}",
            f"rehearse those of one, by their names: {' '.join(next(iter(networks.values())))}",
        )
    fixed: dict[str, dict[int, Address]] = {
        node.name: {one.version: one for one in map(ip_address, link.fixed)}
        if (link := node.service_link) and link.vlan is None
        else {}
        for node in nodes
    }
    lacking = {
        version: [name for name in fixed if version not in fixed[name]] for version in (4, 6)
    }
    version = min(lacking, key=lambda one: len(lacking[one]))
    if lacking[version]:
        raise B2ctError(
            f"{lacking[version][0]} cannot be rehearsed: it has no fixed IPv{version} address on an"
            " untagged service network",
            "rehearse other nodes, by their names",
        )
    return {name: own[version] for name, own in fixed.items()}


def as_rehearsed(site: Site, guests: Iterable[Guest], ssh_key: str) -> Site:
    """Return the site with the hardware of its virtual servers, for their install key.

    That differs in the MAC addresses that site.yml lacks, and in serial numbers of disks. All
    admins accept the lab's ssh key, too, and messages also go to a serial console. The site's
    script is left out: it may act on real servers. So are the requirements of the hardware, which
    are those of the real servers.
    """
    nodes = dict(site.nodes)
    for guest in guests:
        disk, *further = (_as_virtual(guest.node, group) for group in guest.node.groups)
        disks = {**nodes[guest.name].disks, **dict(zip(guest.node.disks, further, strict=True))}
        update = {"disk": disk, "disks": disks, "macs": guest_macs(site, guest.node)}
        nodes[guest.name] = nodes[guest.name].model_copy(update=update)
        kernel = {"kernel_arguments": guest_arguments(guest.node), "passthrough": ()}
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
            name: one.model_copy(update={"serial_console": None})
            for name, one in site.hardware.items()
        },
        site=site.site.model_copy(update={"admins": admins}),
        install=site.install.model_copy(
            update={"serial_console": console, "menu_timeout": 1, "script": None}
        ),
    )


def _as_virtual(node: ResolvedNode, group: VolumeGroup) -> Disk:
    """Return the description of a group's virtual disks. Only a single disk keeps its rule."""
    disk = group.disk
    assert disk is not None
    if disk.rule and not node.several_disks:
        return disk
    serials = _serials(node, group)
    chosen: dict[str, object] = {"serial": serials[0]}
    if disk.raid is not None:
        chosen = {"members": tuple(Drive(serial=serial) for serial in serials)}
    return disk.model_copy(update={**dict.fromkeys((*SELECTORS, "count")), **chosen})


def _serials(node: ResolvedNode, group: VolumeGroup) -> list[str]:
    assert group.disk is not None
    if node.several_disks:
        place = [one.key for one in node.groups].index(group.key)
        return [f"b2ct-{place}-{number}" for number in range(len(group.disk.drives))]
    own = group.disk.serial
    return [own if own and len(own) <= _LONGEST_SERIAL else f"b2ct-{node.name}"[:_LONGEST_SERIAL]]


def server_disks(node: ResolvedNode) -> Iterator[ServerDisk]:
    """Yield the disks of a node's virtual server, the system's first."""
    for group in node.groups:
        disk = group.disk
        assert disk is not None
        rule = disk.rule
        mib = volumes_mib(group.volumes) + OVERHEAD if group.key else needed_mib(group.volumes)
        size = disk.size or max(member_mib(disk, mib) << 20, (rule and rule.min_size) or 0)
        device = _DEVICES[rule.type if rule else DiskType.ANY]
        if node.several_disks:
            # The machine has too few SATA ports and PCI slots for a large RAID.
            device = "scsi-hd,bus=slots.0"
        for serial in _serials(node, group):
            yield ServerDisk(device, serial, size, bootable=group.key is None)


def _lay_out(
    site: Site,
    site_file: Path,
    planned: Plan,
    addresses: Mapping[str, Address],
    *,
    folder: Path,
    accel: str,
    uefi: bool,
) -> Running:
    """Create the disks, and return the description of the lab."""
    make.make_disks(folder, planned.disks)
    sockets = Path(tempfile.mkdtemp(prefix="b2ct-lab-", dir=socket_place()))
    wires = [multicast(make.new_wire()) for _ in planned.segments]
    service = site.service_network_of(addresses)
    of_gateway = next(i for i, names in enumerate(planned.segments) if service in names)
    cables: list[Cable] = []
    power_port, *ports = make.free_ports(len(planned.guests) + 1)
    guests = []
    for guest, port in zip(planned.guests, ports, strict=True):
        own = folder / guest.name
        own.mkdir(mode=0o700)
        (sockets / guest.name).mkdir(mode=0o700)
        networks = {card.name: wires[card.segment] for card in guest.cards}
        for card in guest.cards:
            if card.segment == of_gateway:
                cable = Cable(sockets / guest.name / card.name, sockets / f"gateway{len(cables)}")
                networks[card.name] = cable.end(at_server=True)
                cables.append(cable)
        disks = {
            own / f"disk{number or ''}.raw": disk
            for number, disk in enumerate(server_disks(guest.node))
        }
        for path, disk in disks.items():
            make.sparse_file(path, disk.size)
        make.overlay(own / "key.qcow2", folder / _KEY, "raw")
        variables = own / "efi-variables.fd" if uefi else None
        if variables:
            shutil.copyfile(OVMF_VARIABLES, variables)
        resources = ServerResources(
            lab=folder.parent.name,
            accel=accel,
            disks=disks,
            luns=folder / make.LUNS,
            console_log=own / "console.log",
            sockets=sockets / guest.name,
            networks=networks,
            efi_variables=variables,
        )
        guests.append(
            RunningGuest(
                name=guest.name,
                argv=tuple(server_argv(guest, resources)),
                sockets=resources.sockets,
                folder=own,
                ssh_port=port,
                memory_mib=guest.memory_mib,
                install=tuple(install_arguments(own / "key.qcow2")),
            )
        )
    forwards = {str(addresses[guest.name]): guest.ssh_port for guest in guests}
    own_addresses = _gateway_addresses(site, addresses)
    return Running(
        name=planned.name,
        site_file=site_file.absolute(),
        user=site.site.admins[0].name,
        accel=accel,
        sockets=sockets,
        power_port=power_port,
        token=secrets.token_urlsafe(24),
        segments=planned.segments,
        guests=tuple(guests),
        self_test_s=planned.self_test_s,
        gateway=tuple(_gateway(own_addresses, forwards, cables, sockets)),
        host=own_addresses[1],
    )


def _gateway(
    own: tuple[str, str, str], forwards: Mapping[str, int], cables: Sequence[Cable], sockets: Path
) -> list[str]:
    """Return the command line of the gateway that site.yml names, with its name server."""
    inner, outer = (
        Cable(sockets / f"{name}-filter", sockets / f"{name}-qemu") for name in ("inner", "outer")
    )
    return gateway_argv(*own, forwards, cables, inner=inner, outer=outer)


def _gateway_addresses(site: Site, addresses: Mapping[str, Address]) -> tuple[str, str, str]:
    """Return the subnet of the nodes' addresses, and in it the host and the name server."""
    version = next(iter(addresses.values())).version
    network = site.networks[site.service_network_of(addresses) or ""].sides[version]
    subnet = network.subnet
    taken = [(int(one), int(one)) for one in held_addresses(site) if one.version == version]
    unused = _unused(subnet, [*taken, *((int(v.first), int(v.last)) for v in network.vm_ranges)])
    dns = next((server for server in site.site.dns.servers if server in subnet), None)
    dns = dns or next(unused)
    # QEMU's network has two addresses, for the host and for the name server. Both work as gateway.
    gateway = next(unused) if network.gateway in (None, dns) else network.gateway
    return str(subnet), str(gateway), str(dns)


def _unused(
    subnet: IPv4Network | IPv6Network, taken: Sequence[tuple[int, int]]
) -> Iterator[Address]:
    """Yield the addresses of a subnet that site.yml does not use, the last one first."""
    lowest = int(subnet[0])
    number = int(subnet[-1]) - 1
    while number > lowest:
        begins = [first for first, last in taken if first <= number <= last]
        if not begins:
            yield subnet[number - lowest]
        number = min(begins, default=number) - 1
