"""Read and write the description of a machine in the Open Virtualization Format (DSP0243)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser
from xml.sax.saxutils import escape, quoteattr

from b2ct.documents import xml_limits
from b2ct.errors import B2ctError
from b2ct.image.desktop.limits import MOST_DISKS

#: Values of ``ResourceType`` (CIM_ResourceAllocationSettingData).
_CPU = "3"
_MEMORY = "4"
_CARD = "10"
_DISK = "17"
_SATA = "20"
_LOGICAL_DISK = "31"
_MOST_ELEMENTS: Final = 50_000
_UNITS: Final = {"byte": 0, "kilobytes": 10, "megabytes": 20, "mb": 20, "gigabytes": 30, "gb": 30}
_CIM: Final = "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_"
_STREAM: Final = "http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"


@dataclass(frozen=True)
class Hardware:
    """What a machine has besides its disks; None if unknown. ``memory`` is in MiB."""

    cpus: int | None = None
    memory: int | None = None
    uefi: bool | None = None
    local_time: bool | None = None
    cards: int | None = None


@dataclass(frozen=True)
class DiskFile:
    """A disk of the machine. One without a ``name`` is empty. Sizes are in bytes."""

    name: str = ""
    capacity: int = 0
    size: int = 0
    gzip: bool = False
    chunked: bool = False


@dataclass(frozen=True)
class Description:
    """A machine. ``others`` are the files that are not its disks, such as CDs."""

    hardware: Hardware
    disks: tuple[DiskFile, ...]
    others: tuple[str, ...]


class _Builder(TreeBuilder):
    """Drops the namespaces, which differ between the versions of OVF."""

    def start(self, tag: str, attributes: dict[str, str], /) -> Element:
        plain = {key.rpartition("}")[2]: value for key, value in attributes.items()}
        return super().start(tag.rpartition("}")[2], plain)

    def end(self, tag: str, /) -> Element:
        return super().end(tag.rpartition("}")[2])


def read_ovf(text: bytes, name: str) -> Description:
    """Return the machine that an OVF 1 or 2 describes, in its default configuration.

    :raises B2ctError: it does not describe exactly one machine with disks.
    """
    try:
        if excess := xml_limits.excess(xml_limits.markup(text), _MOST_ELEMENTS):
            raise ValueError(f"it has {excess}")
        parser = XMLParser(target=_Builder())  # noqa: S314 - no DOCTYPE, so no entities
        parser.feed(text)
        return _description(parser.close())
    except (ParseError, ValueError, LookupError) as error:
        raise B2ctError(
            f"{name}: {error}",
            "export one VM as OVF 1.0 or 2.0; or unpack the OVA with tar, and name its disks",
        ) from None


def _description(root: Element) -> Description:
    systems = list(root.iter("VirtualSystem"))
    if len(systems) != 1:
        raise ValueError(f"it describes {len(systems)} VMs")
    system = systems[0]
    offered = root.findall("DeploymentOptionSection/Configuration")
    # The default configuration sorts first.
    offered.sort(key=lambda option: option.get("default") not in {"true", "1"})
    default = offered[0].get("id", "") if offered else ""
    items = [
        item
        for item in system.findall("VirtualHardwareSection[1]/*[ResourceType]")
        if item.get("bound", "normal") == "normal"
        and default in (item.get("configuration", "").split() or [default])
    ]

    def of_type(*kinds: str) -> list[Element]:
        return [item for item in items if _text(item, "ResourceType") in kinds]

    cpus = memory = None
    # The item of a configuration follows the general one.
    for item in of_type(_CPU):
        cpus = _number(_text(item, "VirtualQuantity"))
    for item in of_type(_MEMORY):
        memory = _bytes(_text(item, "VirtualQuantity"), _text(item, "AllocationUnits") or "MB")
        memory >>= 20
    drives = of_type(_DISK, _LOGICAL_DISK)
    if len(drives) > MOST_DISKS:
        raise ValueError(f"the VM has more than {MOST_DISKS} disks")
    controllers = [_text(item, "Parent") for item in drives]
    drives.sort(
        key=lambda item: (
            controllers.index(_text(item, "Parent")),
            _number(_text(item, "AddressOnParent") or "0"),
        )
    )
    if not drives:
        raise ValueError("the VM has no disk")
    disks = tuple(_disk(root, _text(item, "HostResource")) for item in drives)
    files = {file.get("href", "") for file in root.findall("References/File")}
    return Description(
        Hardware(cpus, memory, _uefi(system), _local_time(system), len(of_type(_CARD))),
        disks,
        tuple(sorted(files - {disk.name for disk in disks})),
    )


def _uefi(system: Element) -> bool | None:
    vmware = [one.get("value", "") for one in system.findall(".//Config[@key='firmware']")]
    virtualbox = [one.get("type", "") for one in system.findall("Machine/Hardware/Firmware[@type]")]
    return next((kind.lower().startswith("efi") for kind in vmware + virtualbox), None)


def _local_time(system: Element) -> bool:
    if (clock := system.find("Machine//RTC")) is not None:
        return clock.get("localOrUTC") != "UTC"
    return any(
        re.search(r"(?i)\bwin", " ".join([one.get("osType", ""), *one.itertext()]))
        for one in system.findall("OperatingSystemSection")
    )


def _disk(root: Element, resource: str) -> DiskFile:
    def only(path: str, key: str, value: str) -> Element:
        matches = [one for one in root.findall(path) if one.get(key) == value]
        if len(matches) != 1:
            raise ValueError(f"the disk {resource!r} is described {len(matches)} times")
        return matches[0]

    kind, _, ident = resource.removeprefix("ovf:").lstrip("/").partition("/")
    if kind != "file":
        disk = only("DiskSection/Disk", "diskId", ident)
        if disk.get("parentRef"):
            raise ValueError(f"the disk {ident!r} refers to other files: it has a parent")
        if not (ident := disk.get("fileRef", "")):
            unit = disk.get("capacityAllocationUnits", "byte")
            return DiskFile(capacity=_bytes(disk.get("capacity", ""), unit))
    file = only("References/File", "id", ident)
    if not (name := file.get("href")):
        raise ValueError(f"the file {ident!r} has no name")
    return DiskFile(
        name, gzip=file.get("compression") == "gzip", chunked="chunkSize" in file.attrib
    )


def _text(item: Element, tag: str) -> str:
    return item.findtext(tag, "").strip()


def _number(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text):
        raise ValueError(f"{text!r} is not a number")
    return int(text)


def _bytes(count: str, unit: str) -> int:
    if power := re.fullmatch(r"byte *\* *(2|10) *\^ *([0-9]{1,2})", unit):
        base, exponent = int(power[1]), int(power[2])
        return int(_number(count) * base**exponent)
    if unit.lower() not in _UNITS:
        raise ValueError(f"{unit!r} is not a unit of size")
    return _number(count) << _UNITS[unit.lower()]


def write_ovf(name: str, hardware: Hardware, disks: Sequence[DiskFile]) -> str:
    """Describe a machine with SATA disks and Intel's network cards, as OVF 1."""
    items: list[str] = []

    def add(title: str, kind: str, **more: object) -> int:
        values = {"ElementName": title, "InstanceID": len(items) + 1, "ResourceType": kind} | more
        # The schema demands the order of the alphabet.
        lines = [f"        <rasd:{key}>{values[key]}</rasd:{key}>\n" for key in sorted(values)]
        items.append(f"      <Item>\n{''.join(lines)}      </Item>\n")
        return len(items)

    add("Processors", _CPU, VirtualQuantity=hardware.cpus)
    add("Memory", _MEMORY, VirtualQuantity=hardware.memory, AllocationUnits="byte * 2^20")
    # VirtualBox knows VMware's name of the controller, too (its ovfreader.cpp).
    sata = add("SATA", _SATA, Address=0, ResourceSubType="vmware.sata.ahci")
    files = drives = ""
    for at, disk in enumerate(disks):
        add(f"Disk {at}", _DISK, Parent=sata, AddressOnParent=at, HostResource=f"ovf:/disk/d{at}")
        files += (
            f'    <File ovf:id="f{at}" ovf:href={quoteattr(disk.name)} ovf:size="{disk.size}"/>\n'
        )
        drives += (
            f'    <Disk ovf:diskId="d{at}" ovf:fileRef="f{at}" ovf:capacity="{disk.capacity}"'
            f' ovf:format="{_STREAM}"/>\n'
        )
    card = {"AutomaticAllocation": "true", "Connection": "NAT", "ResourceSubType": "E1000"}
    for at in range(hardware.cards or 0):
        add(f"Network card {at}", _CARD, **card)
    firmware = "efi" if hardware.uefi else "bios"
    return f"""\
<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:rasd="{_CIM}ResourceAllocationSettingData"
    xmlns:vssd="{_CIM}VirtualSystemSettingData"
    xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References>
{files}  </References>
  <DiskSection>
    <Info>Disks</Info>
{drives}  </DiskSection>
  <NetworkSection>
    <Info>Networks</Info>
    <Network ovf:name="NAT"/>
  </NetworkSection>
  <VirtualSystem ovf:id={quoteattr(name)}>
    <Info>A virtual machine</Info>
    <Name>{escape(name)}</Name>
    <OperatingSystemSection ovf:id="102" vmw:osType="otherGuest64">
      <Info>Any system with 64 bits</Info>
    </OperatingSystemSection>
    <VirtualHardwareSection>
      <Info>Hardware</Info>
      <System>
        <vssd:ElementName>Virtual Hardware Family</vssd:ElementName>
        <vssd:InstanceID>0</vssd:InstanceID>
        <vssd:VirtualSystemIdentifier>{escape(name)}</vssd:VirtualSystemIdentifier>
        <vssd:VirtualSystemType>vmx-14</vssd:VirtualSystemType>
      </System>
{"".join(items)}      <vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="{firmware}"/>
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
"""
