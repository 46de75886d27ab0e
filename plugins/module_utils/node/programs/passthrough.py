"""Give PCI devices to the driver vfio-pci, but never one that this machine needs.

Prints one JSON object, with sentences: "refused" for devices that the machine needs, "missing" for
what is not there; and as "unbound" the addresses that vfio-pci does not have. With --bind it takes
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
BRIDGE = "0x0604"
#: PCI classes that carry a machine's disks or its other devices, whether or not in use just now.
NEVER = {
    "0x01": "it is a storage controller",
    "0x06": "it is a bridge",
    "0x0c04": "it is a Fibre Channel adapter",
}


def read(file: Path) -> str:
    """Return an attribute; an empty text if the device lacks it."""
    try:
        return file.read_text().strip()
    except OSError:
        return ""


def model(device: Path) -> str:
    """Return vendor:device."""
    return "{}:{}".format(read(device / "vendor")[2:], read(device / "device")[2:])


def driver(device: Path) -> str:
    """Return the name of the driver that has a device."""
    link = device / "driver"
    return link.resolve().name if link.exists() else ""


def below(device: Path, kind: str) -> "list[Path]":
    """Return the network interfaces or disks of a device."""
    top = device.resolve()
    return [one for one in sorted(SYS.glob("class/" + kind + "/*")) if top in one.resolve().parents]


def with_addresses() -> "set[str]":
    """Return the interfaces that have more than the link-local address of IPv6."""
    lines = subprocess.check_output(["ip", "-o", "address"], universal_newlines=True).splitlines()
    return {line.split()[1] for line in lines if " inet6 fe80:" not in line}


def need(device: Path, cards: "list[str]") -> "str | None":
    """Return why the machine needs a device."""
    for prefix, why in NEVER.items():
        if read(device / "class").startswith(prefix):
            return why
    if read(device / "boot_vga") == "1":
        return "it shows the console; choose the mainboard's graphics in the firmware"
    if read(device / "sriov_numvfs") not in ("", "0"):
        return "it has virtual functions; name their ID instead"
    for disk in below(device, "block"):
        return "it has the disk " + disk.name
    for card in below(device, "net"):
        named = card.name in cards or read(card / "address") in cards
        stacked = any(card.glob("upper_*")) or (card / "master").exists()
        if named or stacked or card.name in with_addresses():
            return "{} uses its interface {}".format("site.yml" if named else "the node", card.name)
    return None


def group(device: Path) -> "list[Path]":
    """Return the devices that the IOMMU cannot keep apart from one, except for bridges."""
    names = sorted(other.name for other in device.glob("iommu_group/devices/*"))
    others = (DEVICES / name for name in names if name != device.name)
    return [other for other in others if not read(other / "class").startswith(BRIDGE)]


def refusals(device: Path, models: "list[str]", cards: "list[str]") -> "Iterator[str]":
    """Yield why a device cannot be passed through."""
    why = need(device, cards)
    if why:
        yield why
        return
    for other in group(device):
        why = need(other, cards)
        # Another function of the same card, such as a GPU's sound, goes with it.
        if not why and model(other) not in models and other.name[:-1] != device.name[:-1]:
            why = "list it too, or use another slot"
        if why:
            yield f"its IOMMU group also has {model(other)} at {other.name}: {why}"


def bind(device: Path) -> None:
    """Take a device from its driver."""
    (device / "driver_override").write_text(VFIO)
    if driver(device):
        (device / "driver/unbind").write_text(device.name)
    (SYS / "bus/pci/drivers_probe").write_text(device.name)


def examine(
    models: "list[str]", offered: "list[str]", cards: "list[str]"
) -> "dict[str, list[str]]":
    """Return the findings; "unbound" has addresses."""
    found: dict[str, list[str]] = {"refused": [], "missing": [], "unbound": []}  # novermin
    devices = sorted(DEVICES.glob("*"))
    for device in devices:
        title = f"{model(device)} at {device.name}"
        if model(device) in models:
            whys = list(refusals(device, models, cards))
            found["refused"] += [f"{title} cannot be passed through: {w}" for w in whys]
            if not (device / "iommu_group").exists():
                found["missing"].append(
                    title + " has no IOMMU: restart, with VT-d or AMD-Vi on in the firmware"
                )
            elif not whys:
                # Drivers such as mlx5_vfio_pci are variants of vfio-pci, which libvirt may choose.
                loose = (one for one in [device, *group(device)] if "vfio" not in driver(one))
                found["unbound"] += [one.name for one in loose if one.name not in found["unbound"]]
        elif model(device) in offered and need(device, cards):
            found["refused"].append(
                f"OpenNebula would offer {title} to virtual machines, because another node passes"
                f" this model through, but {need(device, cards)}"
            )
    absent = [one for one in models if one not in map(model, devices)]
    found["missing"] += [f"there is no PCI device {one}; see lspci -nn" for one in absent]
    return found


def main() -> int:
    """Run the program."""
    parser = argparse.ArgumentParser(prog="b2ct-passthrough", description=__doc__)
    parser.add_argument("models", nargs="*", metavar="VENDOR:DEVICE")
    parser.add_argument("--card", action="append", default=[], help="name or MAC of a needed NIC")
    parser.add_argument("--offered", action="append", default=[], help="a model of other nodes")
    parser.add_argument("--bind", action="store_true", help="give the devices to vfio-pci")
    given = parser.parse_args()
    found = examine(given.models, given.offered, given.card)
    if given.bind and found["unbound"] and not found["refused"]:
        try:
            subprocess.check_call(["modprobe", VFIO])
            for address in found["unbound"]:
                bind(DEVICES / address)
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"b2ct-passthrough: {error}", file=sys.stderr)
        found = examine(given.models, given.offered, given.card)
    print(json.dumps(found))
    return int(given.bind and bool(found["refused"] or found["unbound"]))
