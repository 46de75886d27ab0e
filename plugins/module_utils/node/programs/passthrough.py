"""Bind PCI devices to the driver vfio-pci, but never one that this host needs.

Prints one JSON object, with messages: "refused" for devices that the host needs, "missing" for what
is not there; and as "unbound" the addresses that vfio-pci does not have. With --bind it binds
these, unless anything is refused, and exits with 1 if it cannot.

Example: b2ct-passthrough --card=eno1 10de:20b5
"""

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Iterator

SYS = Path(os.environ.get("B2CT_ROOT", "/"), "sys")
DEVICES = SYS / "bus/pci/devices"
VFIO = "vfio-pci"
PCI_BRIDGE_CLASS = "0x0604"
#: PCI classes that carry a host's disks or its other devices, whether or not they are in use now.
FORBIDDEN_CLASSES = {
    "0x01": "it is a storage controller",
    "0x06": "it is a bridge",
    "0x0c04": "it is a Fibre Channel adapter",
}


def read_attribute(file: Path) -> str:
    """Return a sysfs attribute; an empty string if the device lacks it."""
    try:
        return file.read_text().strip()
    except OSError:
        return ""


def model(device: Path) -> str:
    """Return a PCI device's model as ``vendor:device``, such as ``10de:20b5``."""
    return "{}:{}".format(
        read_attribute(device / "vendor")[2:], read_attribute(device / "device")[2:]
    )


def driver(device: Path) -> str:
    """Return the name of the driver that a device is bound to; ``""`` if none."""
    link = device / "driver"
    return link.resolve().name if link.exists() else ""


def class_devices(device: Path, kind: str) -> "list[Path]":
    """Return a PCI device's entries in a sysfs class: ``net`` interfaces or ``block`` disks."""
    device_dir = device.resolve()
    return [
        entry
        for entry in sorted(SYS.glob("class/" + kind + "/*"))
        if device_dir in entry.resolve().parents
    ]


def configured_interfaces() -> "set[str]":
    """Return the interfaces that have an IP address other than IPv6 link-local."""
    lines = subprocess.check_output(["ip", "-o", "address"], universal_newlines=True).splitlines()
    return {line.split()[1] for line in lines if " inet6 fe80:" not in line}


def why_host_needs(device: Path, needed_nics: "list[str]") -> "str | None":
    """Return why the host itself needs a PCI device; None if it can be passed through."""
    for prefix, reason in FORBIDDEN_CLASSES.items():
        if read_attribute(device / "class").startswith(prefix):
            return reason
    if read_attribute(device / "boot_vga") == "1":
        return "it shows the console; choose the mainboard's graphics in the firmware"
    if read_attribute(device / "sriov_numvfs") not in ("", "0"):
        return "it has virtual functions; name their ID instead"
    for disk in class_devices(device, "block"):
        return "it has the disk " + disk.name
    for nic in class_devices(device, "net"):
        is_listed = nic.name in needed_nics or read_attribute(nic / "address") in needed_nics
        is_stacked = any(nic.glob("upper_*")) or (nic / "master").exists()
        if is_listed or is_stacked or nic.name in configured_interfaces():
            return "{} uses its interface {}".format(
                "site.yml" if is_listed else "the node", nic.name
            )
    return None


def iommu_group_peers(device: Path) -> "list[Path]":
    """Return the other devices in a device's IOMMU group, except PCI bridges."""
    names = sorted(other.name for other in device.glob("iommu_group/devices/*"))
    others = (DEVICES / name for name in names if name != device.name)
    return [
        other
        for other in others
        if not read_attribute(other / "class").startswith(PCI_BRIDGE_CLASS)
    ]


def refusals(device: Path, models: "list[str]", needed_nics: "list[str]") -> "Iterator[str]":
    """Yield the reasons why a device, with its IOMMU group, cannot be passed through."""
    reason = why_host_needs(device, needed_nics)
    if reason:
        yield reason
        return
    for other in iommu_group_peers(device):
        reason = why_host_needs(other, needed_nics)
        # Another function of the same PCI device, such as a GPU's audio, is passed through with it.
        if not reason and model(other) not in models and other.name[:-1] != device.name[:-1]:
            reason = "list it too, or use another slot"
        if reason:
            yield f"its IOMMU group also has {model(other)} at {other.name}: {reason}"


def bind(device: Path) -> None:
    """Unbind a device from its driver, and bind it to vfio-pci."""
    (device / "driver_override").write_text(VFIO)
    if driver(device):
        (device / "driver/unbind").write_text(device.name)
    (SYS / "bus/pci/drivers_probe").write_text(device.name)


def examine(
    models: "list[str]", offered: "list[str]", needed_nics: "list[str]"
) -> "dict[str, list[str]]":
    """Return ``refused`` and ``missing`` messages, and the ``unbound`` PCI addresses.

    ``models`` are to be passed through here; ``offered`` are the models that other nodes pass
    through.
    """
    findings: dict[str, list[str]] = {"refused": [], "missing": [], "unbound": []}  # novermin
    devices = sorted(DEVICES.glob("*"))
    for device in devices:
        title = f"{model(device)} at {device.name}"
        if model(device) in models:
            reasons = list(refusals(device, models, needed_nics))
            findings["refused"] += [
                f"{title} cannot be passed through: {reason}" for reason in reasons
            ]
            if not (device / "iommu_group").exists():
                findings["missing"].append(
                    title + " has no IOMMU: restart, with VT-d or AMD-Vi on in the firmware"
                )
            elif not reasons:
                # Drivers such as mlx5_vfio_pci are variants of vfio-pci, which libvirt may choose.
                not_on_vfio = (
                    member
                    for member in [device, *iommu_group_peers(device)]
                    if "vfio" not in driver(member)
                )
                findings["unbound"] += [
                    member.name for member in not_on_vfio if member.name not in findings["unbound"]
                ]
        elif model(device) in offered and why_host_needs(device, needed_nics):
            findings["refused"].append(
                f"OpenNebula would offer {title} to virtual machines, because another node passes"
                f" this model through, but {why_host_needs(device, needed_nics)}"
            )
    absent = [model_id for model_id in models if model_id not in map(model, devices)]
    findings["missing"] += [
        f"there is no PCI device {model_id}; see lspci -nn" for model_id in absent
    ]
    return findings


def main() -> int:
    """Examine the devices, bind them if requested, and print the findings as JSON."""
    parser = argparse.ArgumentParser(prog="b2ct-passthrough", description=__doc__)
    parser.add_argument("models", nargs="*", metavar="VENDOR:DEVICE")
    parser.add_argument("--card", action="append", default=[], help="name or MAC of a needed NIC")
    parser.add_argument("--offered", action="append", default=[], help="a model of other nodes")
    parser.add_argument("--bind", action="store_true", help="give the devices to vfio-pci")
    options = parser.parse_args()
    findings = examine(options.models, options.offered, options.card)
    if options.bind and findings["unbound"] and not findings["refused"]:
        try:
            subprocess.check_call(["modprobe", VFIO])
            for address in findings["unbound"]:
                bind(DEVICES / address)
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"b2ct-passthrough: {error}", file=sys.stderr)
        findings = examine(options.models, options.offered, options.card)
    print(json.dumps(findings))
    return int(options.bind and bool(findings["refused"] or findings["unbound"]))
