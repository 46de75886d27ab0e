"""Build the command line of QEMU for a guest."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.lab import translate
from b2ct.lab.plan import HOST_MAC, OWN_DISK, Guest

PROGRAM: Final = "qemu-system-x86_64"
#: Sockets of a guest, below the lab's folder of sockets: monitor, console, virtio-serial port.
QMP = "qmp"
CONSOLE = "console"
PORT = "port"
#: An old CPU is cheap to emulate; with its SVM a guest can run virtual machines itself.
#: QEMU 7.2 can corrupt the flags in CMPXCHG16B, and Debian 13's kernel then dies of a double fault.
_CPU: Final = {"tcg": "qemu64,+npt,-cx16", "kvm": "host"}
_ACCEL: Final = {"tcg": "tcg,thread=multi", "kvm": "kvm"}
#: UEFI for virtual machines, from Debian's package ovmf: its code, and its variables when new.
OVMF_CODE: Final = Path("/usr/share/OVMF/OVMF_CODE_4M.fd")
OVMF_VARIABLES: Final = Path("/usr/share/OVMF/OVMF_VARS_4M.fd")
#: The watchdog of the emulated board is off: guests have a watchdog card (lab.yml), or softdog.
_KERNEL: Final = (
    "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off modprobe.blacklist=iTCO_wdt quiet"
)
#: The same for all guests, as on some real boards. Without one, libvirt would invent its own.
_FIRMWARE_UUID: Final = "03000200-0400-0500-0006-000700080009"
#: Kernel arguments that make a guest faster, by accelerator. With random addresses, QEMU translates
#: a program again at each start, which then takes three times as long.
FASTER: Final = {"tcg": ("norandmaps", "init_on_alloc=0"), "kvm": ()}


@dataclass(frozen=True)
class Wire:
    """A private network: a multicast group that only this host's loopback carries."""

    group: str
    port: int


@dataclass(frozen=True)
class GuestResources:
    """Files, sockets and ports of a guest. ``sockets`` is short: a path has at most 107 bytes."""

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
    """Return the kernel's command line for the guests of :func:`argv`."""
    return " ".join([_KERNEL, *FASTER[accel]])


def argv(guest: Guest, resources: GuestResources) -> list[str]:
    """Return the command line that boots a guest."""
    words = [PROGRAM, "-name", f"b2ct-lab-{resources.lab}-{guest.name}"]
    words += ["-nodefaults", "-no-user-config", "-display", "none"]
    words += ["-machine", "q35", "-accel", _ACCEL[resources.accel], "-cpu", _CPU[resources.accel]]
    words += ["-smp", str(guest.cpus), "-m", str(guest.memory_mib)]
    words += ["-uuid", _FIRMWARE_UUID]
    words += ["-kernel", str(resources.kernel), "-initrd", str(resources.initrd)]
    words += ["-append", kernel_line(resources.accel)]
    words += [*_channel(resources.sockets, QMP), "-mon", f"chardev={QMP},mode=control"]
    words += _channel(resources.sockets, CONSOLE, f",logfile={resources.console_log},logappend=on")
    words += ["-serial", f"chardev:{CONSOLE}"]
    words += [*_channel(resources.sockets, PORT), "-device", "virtio-serial-pci"]
    words += ["-device", f"virtserialport,chardev={PORT},name=b2ct.lab"]
    words += ["-device", "virtio-rng-pci"]
    if guest.watchdog:
        words += ["-device", "i6300esb", "-action", "watchdog=reset"]
    words += _disk("root", resources.root, "qcow2", "b2ctroot")
    if guest.own_disk:
        words += _disk("own", resources.own, "raw", OWN_DISK)
    words += _shared(guest, resources.luns)
    words += _card("host", HOST_MAC, f"user,hostfwd=tcp:127.0.0.1:{resources.ssh_port}-:22")
    for card in guest.cards:
        words += _card(card.name, card.mac, multicast(resources.wires[card.segment]))
    return words


@dataclass(frozen=True)
class ServerDisk:
    """An empty disk of a server: QEMU's type of device, and its size in bytes.

    The firmware can start from those that are ``bootable``.
    """

    device: str
    serial: str
    size: int
    bootable: bool


@dataclass(frozen=True)
class ServerResources:
    """Files and sockets of a server that installs itself.

    ``disks`` are its own, by their files. ``networks`` has QEMU's network for each of its cards.
    ``efi_variables`` are those of its own UEFI; without them it has a BIOS.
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
    """Return the command line of an empty server, which boots from its own disk.

    Unlike :func:`argv` it has only the network cards of the site.
    """
    words = [PROGRAM, "-name", f"b2ct-lab-{resources.lab}-{guest.name}"]
    words += ["-nodefaults", "-no-user-config", "-display", "none", "-device", "VGA"]
    words += ["-machine", "q35", "-accel", _ACCEL[resources.accel], "-cpu", _CPU[resources.accel]]
    words += ["-smp", str(guest.cpus), "-m", str(guest.memory_mib), "-device", "virtio-rng-pci"]
    words += [*_channel(resources.sockets, QMP), "-mon", f"chardev={QMP},mode=control"]
    log = f",logfile={resources.console_log},logappend=on"
    words += [*_channel(resources.sockets, CONSOLE, log), "-serial", f"chardev:{CONSOLE}"]
    if resources.efi_variables:
        flash = "if=pflash,format=raw,unit="
        words += ["-drive", f"{flash}0,readonly=on,file={OVMF_CODE}"]
        words += ["-drive", f"{flash}1,file={resources.efi_variables}"]
    if len(resources.disks) > 1:
        words += ["-device", "virtio-scsi-pci,id=slots"]
    for number, (path, disk) in enumerate(resources.disks.items(), 1):
        device = f"{disk.device},drive={path.stem},serial={disk.serial}"
        words += _file(path.stem, path, "raw")
        words += ["-device", device + (f",bootindex={number}" if disk.bootable else "")]
    words += _shared(guest, resources.luns)
    # A bond with LACP does not use a card of unknown speed.
    words += ["-global", "virtio-net-device.speed=1000", "-global", "virtio-net-device.duplex=full"]
    for card in guest.cards:
        words += _card(card.name, card.mac, resources.networks[card.name])
    return words


def install_arguments(key: Path) -> list[str]:
    """Return the options that let a server boot an install key, and end at its restart."""
    device = "usb-storage,bus=xhci.0,removable=on,drive=key,bootindex=0"
    usb = ["-device", "qemu-xhci,id=xhci"]
    return ["-no-reboot", *usb, *_file("key", key, "qcow2"), "-device", device]


@dataclass(frozen=True)
class Cable:
    """A cable between a server's card and the gateway: a Unix socket at each end."""

    server: Path
    gateway: Path

    def end(self, *, at_server: bool) -> str:
        """Return QEMU's network for one of its ends."""
        here = self.server
        there = self.gateway
        local, remote = (here, there) if at_server else (there, here)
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
    """Return the command line of the gateway, which also is the switch of its network.

    It has a name server, and hides the servers behind the address of the host. A multicast network
    would not do, because it returns its own packets to the gateway, which answers them.

    :param ports: TCP ports on the host's loopback that lead to ssh, by address of the server.
    :param inner: leads from the servers to the filter (:mod:`b2ct.lab.gateway`), and ``outer`` from
        there to QEMU's network.
    """
    words = [sys.executable, "-m", "b2ct.lab.gateway"]
    user = f"user,net={subnet},host={gateway},dns={dns}"
    if ":" in subnet:
        words.append(f"--ipv6={','.join([gateway, dns, *ports])}")
        inside = translate.SUBNET
        user = (
            f"user,net={inside},host={inside[translate.HOST]},dns={inside[translate.NAME_SERVER]}"
        )
        user += f",ipv6-net={subnet},ipv6-host={dns}"
        numbered = enumerate(ports.values(), translate.FIRST_SERVER)
        ports = {str(inside[number]): port for number, port in numbered}
    user += "".join(
        f",hostfwd=tcp:127.0.0.1:{port}-{address}:22" for address, port in ports.items()
    )
    words += [str(end) for cable in (inner, outer) for end in (cable.server, cable.gateway)]
    words += [PROGRAM, "-machine", "none", "-nodefaults", "-no-user-config", "-display", "none"]
    networks = [(0, cable.end(at_server=False)) for cable in (*cables, inner)]
    networks += [(1, outer.end(at_server=False)), (1, user)]
    for number, (hub, network) in enumerate(networks):
        port = f"hubport,id=port{number},hubid={hub},netdev=net{number}"
        words += ["-netdev", f"{network},id=net{number}", "-netdev", port]
    return words


def multicast(wire: Wire) -> str:
    """Return QEMU's network for a private network."""
    return f"socket,mcast={wire.group}:{wire.port},localaddr=127.0.0.1"


def _channel(sockets: Path, name: str, more: str = "") -> list[str]:
    path = sockets / name
    return ["-chardev", f"socket,id={name},path={path},server=on,wait=off{more}"]


def _file(name: str, path: Path, form: str, locking: str = "auto") -> list[str]:
    # All guests share the host's cache, which also survives the power cut of a guest.
    cache = "cache.direct=off,cache.no-flush=on"
    file = f"driver=file,filename={path},locking={locking},node-name={name}-file,{cache}"
    return ["-blockdev", file, "-blockdev", f"driver={form},node-name={name},file={name}-file"]


def _disk(name: str, path: Path, form: str, serial: str) -> list[str]:
    device = f"virtio-blk-pci,id={name}-disk,drive={name},serial={serial}"
    return [*_file(name, path, form), "-device", device]


def _shared(guest: Guest, folder: Path) -> list[str]:
    """Return the options that attach each shared disk once a path: path N is at controller N."""
    words: list[str] = []
    for path in range(max((disk.paths for disk in guest.disks), default=0)):
        words += ["-device", f"virtio-scsi-pci,id=path{path}"]
        for unit, disk in enumerate(guest.disks):
            if path < disk.paths:
                name = f"{disk.name}-path{path}"
                words += _file(name, folder / f"{disk.name}.raw", "raw", "off")
                device = f"scsi-hd,id={name}-disk,bus=path{path}.0,lun={unit},drive={name}"
                device += f",share-rw=on,serial={disk.name},wwn={disk.wwn},product=b2ct-lab"
                words += ["-device", device]
    return words


def _card(name: str, mac: str, network: str) -> list[str]:
    kind, _, options = network.partition(",")
    device = f"virtio-net-pci,id={name},netdev=net-{name},mac={mac},romfile="
    return ["-netdev", f"{kind},id=net-{name},{options}", "-device", device]


def shown(words: Sequence[str]) -> str:
    """Return a readable command line, with one option on each line."""
    return " ".join(f"\\\n  {word}" if word.startswith("-") else word for word in words)
