"""Build the command line of QEMU for a guest."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.lab import translate
from b2ct.lab.plan import HOST_MAC, LOCAL_DISK_SERIAL, Guest

QEMU_PROGRAM: Final = "qemu-system-x86_64"
#: QEMU without default devices, configuration files or a window.
BARE_QEMU: Final = (QEMU_PROGRAM, "-nodefaults", "-no-user-config", "-display", "none")
#: The names of a guest's sockets in the lab's socket folder: monitor, console, virtio-serial.
QMP = "qmp"
CONSOLE = "console"
PORT = "port"
#: An old CPU is cheap to emulate; with its SVM a guest can run virtual machines itself.
#: QEMU 7.2 can corrupt the flags in CMPXCHG16B, and Debian 13's kernel then dies of a double fault.
_CPU_BY_ACCEL: Final = {"tcg": "qemu64,+npt,-cx16", "kvm": "host"}
_ACCEL_OPTIONS: Final = {"tcg": "tcg,thread=multi", "kvm": "kvm"}
#: UEFI for VMs, from Debian's package ovmf: its code, and the template for its variables.
OVMF_CODE: Final = Path("/usr/share/OVMF/OVMF_CODE_4M.fd")
OVMF_VARIABLES: Final = Path("/usr/share/OVMF/OVMF_VARS_4M.fd")
#: Disable the emulated chipset's watchdog: guests use a PCI watchdog (lab.yml), or softdog.
_KERNEL_ARGUMENTS: Final = (
    "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off modprobe.blacklist=iTCO_wdt quiet"
)
#: The same for all guests, as on some real mainboards. Without one, libvirt would invent its own.
_FIRMWARE_UUID: Final = "03000200-0400-0500-0006-000700080009"
#: Kernel arguments that make a guest faster, by accelerator. With random addresses, QEMU translates
#: a program again at each start, which then takes three times as long.
SPEEDUP_ARGUMENTS: Final = {"tcg": ("norandmaps", "init_on_alloc=0"), "kvm": ()}


@dataclass(frozen=True)
class Wire:
    """A private network: a multicast group that only this host's loopback carries."""

    group: str
    port: int


@dataclass(frozen=True)
class GuestResources:
    """The files, sockets and ports of a guest.

    ``root`` is its system disk, ``own`` its local disk for DRBD, and ``luns`` the folder of shared
    disks. ``wires`` are the lab's private networks. The folder ``sockets`` must be short, because a
    Unix socket's path has at most 107 bytes.
    """

    lab: str
    accel: str
    kernel: Path
    initrd: Path
    root: Path
    own: Path
    luns: Path
    console_log: Path
    sockets: Path
    ssh_port: int
    wires: tuple[Wire, ...]


def kernel_line(accel: str) -> str:
    """Return the kernel command line for the guests of :func:`guest_argv`."""
    return " ".join([_KERNEL_ARGUMENTS, *SPEEDUP_ARGUMENTS[accel]])


def guest_argv(guest: Guest, resources: GuestResources) -> list[str]:
    """Return the QEMU command line that boots a guest from the lab's image."""
    args = _common_argv(guest, resources)
    args += ["-uuid", _FIRMWARE_UUID]
    args += ["-kernel", str(resources.kernel), "-initrd", str(resources.initrd)]
    args += ["-append", kernel_line(resources.accel)]
    args += [*_chardev_options(resources.sockets, PORT), "-device", "virtio-serial-pci"]
    args += ["-device", f"virtserialport,chardev={PORT},name=b2ct.lab"]
    args += ["-device", "virtio-rng-pci"]
    if guest.watchdog:
        args += ["-device", "i6300esb", "-action", "watchdog=reset"]
    args += _virtio_disk_options("root", resources.root, "qcow2", "b2ctroot")
    if guest.local_disk_bytes:
        args += _virtio_disk_options("own", resources.own, "raw", LOCAL_DISK_SERIAL)
    args += _shared_disk_options(guest, resources.luns)
    args += _nic_options("host", HOST_MAC, f"user,hostfwd=tcp:127.0.0.1:{resources.ssh_port}-:22")
    for nic in guest.nics:
        args += _nic_options(nic.name, nic.mac, multicast_netdev(resources.wires[nic.segment]))
    return args


@dataclass(frozen=True)
class ServerDisk:
    """An empty disk of a server: QEMU's type of device, and its size in bytes.

    The firmware can boot from the disks that are ``bootable``.
    """

    device: str
    serial: str
    size: int
    bootable: bool


@dataclass(frozen=True)
class ServerResources:
    """Files and sockets of a server that installs itself.

    ``disks`` are its local disks, by file. ``networks`` has the QEMU netdev for each of its NICs.
    ``efi_variables`` is the file of its UEFI variables; without one, the server has a BIOS.
    """

    lab: str
    accel: str
    disks: Mapping[Path, ServerDisk]
    luns: Path
    console_log: Path
    sockets: Path
    networks: Mapping[str, str]
    efi_variables: Path | None = None


def server_argv(guest: Guest, resources: ServerResources) -> list[str]:
    """Return the QEMU command line of an empty server, which boots from its own disk.

    Unlike a guest of :func:`guest_argv`, it has only the NICs of the site, and none to the host.
    """
    args = _common_argv(guest, resources)
    args += ["-device", "VGA", "-device", "virtio-rng-pci"]
    if resources.efi_variables:
        flash = "if=pflash,format=raw,unit="
        args += ["-drive", f"{flash}0,readonly=on,file={OVMF_CODE}"]
        args += ["-drive", f"{flash}1,file={resources.efi_variables}"]
    if len(resources.disks) > 1:
        args += ["-device", "virtio-scsi-pci,id=slots"]
    for boot_index, (path, disk) in enumerate(resources.disks.items(), 1):
        device = f"{disk.device},drive={path.stem},serial={disk.serial}"
        args += _blockdev_options(path.stem, path, "raw")
        args += ["-device", device + (f",bootindex={boot_index}" if disk.bootable else "")]
    args += _shared_disk_options(guest, resources.luns)
    # A bond with LACP does not use a NIC of unknown speed.
    args += ["-global", "virtio-net-device.speed=1000", "-global", "virtio-net-device.duplex=full"]
    for nic in guest.nics:
        args += _nic_options(nic.name, nic.mac, resources.networks[nic.name])
    return args


def _common_argv(guest: Guest, resources: GuestResources | ServerResources) -> list[str]:
    """Return QEMU's command line for a VM's processors, memory, monitor and serial console."""
    accel = resources.accel
    args = [*BARE_QEMU, "-name", f"b2ct-lab-{resources.lab}-{guest.name}"]
    args += ["-machine", "q35", "-accel", _ACCEL_OPTIONS[accel], "-cpu", _CPU_BY_ACCEL[accel]]
    args += ["-smp", str(guest.cpus), "-m", str(guest.memory_mib)]
    args += [*_chardev_options(resources.sockets, QMP), "-mon", f"chardev={QMP},mode=control"]
    log = f",logfile={resources.console_log},logappend=on"
    args += [*_chardev_options(resources.sockets, CONSOLE, log), "-serial", f"chardev:{CONSOLE}"]
    return args


def install_arguments(usb_key: Path) -> list[str]:
    """Return the QEMU options that boot the installer USB key, and exit at the reboot."""
    device = "usb-storage,bus=xhci.0,removable=on,drive=key,bootindex=0"
    usb = ["-device", "qemu-xhci,id=xhci"]
    return ["-no-reboot", *usb, *_blockdev_options("key", usb_key, "qcow2"), "-device", device]


@dataclass(frozen=True)
class Cable:
    """A cable between a server's NIC and the gateway: a Unix socket at each end."""

    server: Path
    gateway: Path

    def end(self, *, at_server: bool) -> str:
        """Return the QEMU netdev for the server's or the gateway's end of the cable."""
        local, remote = (self.server, self.gateway) if at_server else (self.gateway, self.server)
        return f"dgram,local.type=unix,local.path={local},remote.type=unix,remote.path={remote}"


def gateway_argv(
    subnet: str,
    gateway: str,
    dns: str,
    ports: Mapping[str, int],
    cables: Sequence[Cable],
    *,
    inner: Cable,
    outer: Cable,
) -> list[str]:
    """Return the command line of a rehearsal's gateway, which is also its network's switch.

    The gateway is a QEMU without a VM. It has a name server, and hides the servers behind the
    host's address (NAT). The servers are attached by ``cables``, because a multicast network
    returns the gateway's own packets, which it then answers. For an IPv6 subnet, the filter
    translates the addresses, so QEMU gets IPv4 substitutes.

    :param ports: TCP ports on the host's loopback that lead to ssh, by address of the server.
    :param inner: leads from the servers to the filter (:mod:`b2ct.lab.gateway`), and ``outer`` from
        there to QEMU's network.
    """
    args = [sys.executable, "-m", "b2ct.lab.gateway"]
    user_netdev = f"user,net={subnet},host={gateway},dns={dns}"
    if ":" in subnet:
        args.append(f"--ipv6={','.join([gateway, dns, *ports])}")
        ipv4_subnet = translate.SUBNET
        user_netdev = (
            f"user,net={ipv4_subnet},host={ipv4_subnet[translate.HOST]}"
            f",dns={ipv4_subnet[translate.NAME_SERVER_INDEX]}"
        )
        user_netdev += f",ipv6-net={subnet},ipv6-host={dns}"
        numbered = enumerate(ports.values(), translate.FIRST_SERVER_INDEX)
        ports = {str(ipv4_subnet[index]): port for index, port in numbered}
    user_netdev += "".join(
        f",hostfwd=tcp:127.0.0.1:{port}-{address}:22" for address, port in ports.items()
    )
    args += [str(end) for cable in (inner, outer) for end in (cable.server, cable.gateway)]
    args += [*BARE_QEMU, "-machine", "none"]
    hub_netdevs = [(0, cable.end(at_server=False)) for cable in (*cables, inner)]
    hub_netdevs += [(1, outer.end(at_server=False)), (1, user_netdev)]
    for index, (hub, netdev) in enumerate(hub_netdevs):
        port = f"hubport,id=port{index},hubid={hub},netdev=net{index}"
        args += ["-netdev", f"{netdev},id=net{index}", "-netdev", port]
    return args


def multicast_netdev(wire: Wire) -> str:
    """Return the QEMU netdev that connects to a private multicast network."""
    return f"socket,mcast={wire.group}:{wire.port},localaddr=127.0.0.1"


def _chardev_options(sockets: Path, name: str, extra_options: str = "") -> list[str]:
    """Return the options for a character device that listens on a Unix socket."""
    path = sockets / name
    return ["-chardev", f"socket,id={name},path={path},server=on,wait=off{extra_options}"]


def _blockdev_options(name: str, path: Path, disk_format: str, locking: str = "auto") -> list[str]:
    """Return the ``-blockdev`` options that open a disk file as the block node ``name``."""
    # All guests share the host's cache, which also survives the power cut of a guest.
    cache = "cache.direct=off,cache.no-flush=on"
    file = f"driver=file,filename={path},locking={locking},node-name={name}-file,{cache}"
    return [
        "-blockdev",
        file,
        "-blockdev",
        f"driver={disk_format},node-name={name},file={name}-file",
    ]


def _virtio_disk_options(name: str, path: Path, disk_format: str, serial: str) -> list[str]:
    device = f"virtio-blk-pci,id={name}-disk,drive={name},serial={serial}"
    return [*_blockdev_options(name, path, disk_format), "-device", device]


def _shared_disk_options(guest: Guest, folder: Path) -> list[str]:
    """Return the QEMU options that attach a guest's shared disks for multipath.

    Each path has its own SCSI controller, and a disk with N paths appears on the first N
    controllers. File locking is off, because other paths and guests open the same file.
    """
    args: list[str] = []
    for path in range(max((disk.paths for disk in guest.disks), default=0)):
        args += ["-device", f"virtio-scsi-pci,id=path{path}"]
        for lun, disk in enumerate(guest.disks):
            if path < disk.paths:
                name = f"{disk.name}-path{path}"
                args += _blockdev_options(name, folder / f"{disk.name}.raw", "raw", "off")
                device = f"scsi-hd,id={name}-disk,bus=path{path}.0,lun={lun},drive={name}"
                device += f",share-rw=on,serial={disk.name},wwn={disk.wwn},product=b2ct-lab"
                args += ["-device", device]
    return args


def _nic_options(name: str, mac: str, netdev: str) -> list[str]:
    """Return the QEMU options for a virtio NIC on the backend ``netdev`` (``TYPE,OPTIONS``).

    The empty ``romfile`` leaves out the NIC's network boot ROM.
    """
    netdev_type, _, options = netdev.partition(",")
    device = f"virtio-net-pci,id={name},netdev=net-{name},mac={mac},romfile="
    return ["-netdev", f"{netdev_type},id=net-{name},{options}", "-device", device]
