"""Build the template of an imported desktop VM, with devices that its OS has drivers for."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from b2ct.image.desktop.ovf import Hardware
from b2ct.model.opennebula.lines import major_minor

#: The attribute by which `b2ct verify` finds these templates.
IMPORTED: Final = "B2CT_IMPORTED"
#: Since 7.0 libvirt chooses the firmware. 6.10 needs a file listed in OVMF_UEFIS in
#: vmm_exec_kvm.conf. OpenNebula's UEFI variables have no keys, so this file also boots unsigned
#: systems.
OVMF_CODE: Final = "/usr/share/OVMF/OVMF_CODE.secboot.fd"
_UEFI_BEFORE_7: Final = {"FIRMWARE": OVMF_CODE, "FIRMWARE_SECURE": True}


def dev_prefix(virtio: bool) -> str:
    """Return the ``DEV_PREFIX`` of an imported VM's disks: "vd" for virtio, otherwise "hd".

    On q35, "hd" means the ports of the chipset's SATA controller. "sd" is avoided because it gives
    each disk a controller of its own behind a PCI bridge, which no desktop hypervisor has.
    """
    return "vd" if virtio else "hd"


def template_attributes(
    hardware: Hardware,
    images: Sequence[int],
    networks: Sequence[int],
    *,
    virtio: bool,
    version: str,
    cpu_model: str,
) -> dict[str, Any]:
    """Return the template attributes of an imported VM, for the given oned version."""
    # Without SD_DISK_BUS, "sd" disks that are attached later get a virtio-scsi controller.
    os_section: dict[str, Any] = {"MACHINE": "q35", "SD_DISK_BUS": "sata", "BOOT": "disk0"}
    if hardware.uefi:
        os_section |= {"FIRMWARE": "UEFI"} if major_minor(version) >= [7, 0] else _UEFI_BEFORE_7
    nic = {"MODEL": "virtio" if virtio else "e1000e"}
    return {
        IMPORTED: True,
        "CPU": hardware.cpus,
        "VCPU": hardware.cpus,
        # Otherwise each vCPU is a socket, and desktop Windows uses only one or two sockets.
        "TOPOLOGY": {"SOCKETS": 1, "CORES": hardware.cpus, "THREADS": 1},
        # The default, qemu64, lacks instructions that current systems need.
        "CPU_MODEL": {"MODEL": cpu_model},
        "MEMORY": hardware.memory,
        "OS": os_section,
        "FEATURES": {"ACPI": True, "APIC": True, "LOCALTIME": bool(hardware.local_time)},
        "DISK": [{"IMAGE_ID": image_id, "DEV_PREFIX": dev_prefix(virtio)} for image_id in images],
        "NIC": [{"NETWORK_ID": network_id, **nic} for network_id in networks],
        "NIC_DEFAULT": nic,
        "VIDEO": {"TYPE": "vga"},
        "INPUT": {"TYPE": "tablet", "BUS": "usb"},
        # The front-end connects to the console.
        "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0", "RANDOM_PASSWD": True},  # noqa: S104
        # As "sda", the context CD would get the same port as the first disk.
        "CONTEXT": {"DEV_PREFIX": "hd", "NETWORK": True, "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]"},
    }
