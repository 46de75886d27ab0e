"""The template of a machine from a desktop: devices for which its system has drivers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from b2ct.image.desktop.ovf import Hardware
from b2ct.model.opennebula.lines import major_minor

#: The attribute by which `b2ct verify` finds these templates.
IMPORTED: Final = "B2CT_IMPORTED"
#: Since 7.0 libvirt chooses the firmware. 6.10 needs a file of OVMF_UEFIS in vmm_exec_kvm.conf;
#: with OpenNebula's variables, which have no keys, this one starts unsigned systems, too.
OVMF_CODE: Final = "/usr/share/OVMF/OVMF_CODE.secboot.fd"
_UEFI_OF_6: Final = {"FIRMWARE": OVMF_CODE, "FIRMWARE_SECURE": True}


def prefix(virtio: bool) -> str:
    """Return the ``DEV_PREFIX`` of the disks.

    On q35, "hd" means the ports of the chipset's SATA controller. With "sd" each disk gets a
    controller of its own behind a PCI bridge, which no desktop has.
    """
    return "vd" if virtio else "hd"


def template(
    hardware: Hardware,
    images: Sequence[int],
    networks: Sequence[int],
    *,
    virtio: bool,
    version: str,
    cpu_model: str,
) -> dict[str, Any]:
    """Return the attributes for an oned of this version."""
    # Without SD_DISK_BUS, disks "sd" that are added later are behind a virtio-scsi controller.
    system: dict[str, Any] = {"MACHINE": "q35", "SD_DISK_BUS": "sata", "BOOT": "disk0"}
    if hardware.uefi:
        system |= {"FIRMWARE": "UEFI"} if major_minor(version) >= [7, 0] else _UEFI_OF_6
    card = {"MODEL": "virtio" if virtio else "e1000e"}
    return {
        IMPORTED: True,
        "CPU": hardware.cpus,
        "VCPU": hardware.cpus,
        # Otherwise each processor is a socket, and Windows for desktops uses only one or two.
        "TOPOLOGY": {"SOCKETS": 1, "CORES": hardware.cpus, "THREADS": 1},
        # The default, qemu64, lacks instructions that current systems need.
        "CPU_MODEL": {"MODEL": cpu_model},
        "MEMORY": hardware.memory,
        "OS": system,
        "FEATURES": {"ACPI": True, "APIC": True, "LOCALTIME": bool(hardware.local_time)},
        "DISK": [{"IMAGE_ID": one, "DEV_PREFIX": prefix(virtio)} for one in images],
        "NIC": [{"NETWORK_ID": one, **card} for one in networks],
        "NIC_DEFAULT": card,
        "VIDEO": {"TYPE": "vga"},
        "INPUT": {"TYPE": "tablet", "BUS": "usb"},
        # The front-end connects to the console.
        "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0", "RANDOM_PASSWD": True},  # noqa: S104
        # As "sda" its CD would get the same port as the first disk.
        "CONTEXT": {"DEV_PREFIX": "hd", "NETWORK": True, "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]"},
    }
