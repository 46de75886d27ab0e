"""Read and write the description of a VM in the Open Virtualization Format (DSP0243)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser
from xml.sax.saxutils import escape, quoteattr

from b2ct.documents import xml_limits
from b2ct.errors import B2ctError
from b2ct.image.desktop.limits import MAX_DISKS

#: Values of ``ResourceType`` (CIM_ResourceAllocationSettingData).
_CPU = "3"
_MEMORY = "4"
_NIC = "10"
_DISK = "17"
_SATA = "20"
_LOGICAL_DISK = "31"
_MAX_ELEMENTS: Final = 50_000
_SHIFT_BY_UNIT: Final = {
    "byte": 0,
    "kilobytes": 10,
    "megabytes": 20,
    "mb": 20,
    "gigabytes": 30,
    "gb": 30,
}
_CIM: Final = "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_"
_STREAM_VMDK_FORMAT: Final = (
    "http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"
)


@dataclass(frozen=True)
class Hardware:
    """A VM's hardware apart from its disks. None means unknown.

    ``memory`` is in MiB, ``local_time`` says that the clock is not on UTC, and ``cards`` is the
    number of NICs.
    """

    cpus: int | None = None
    memory: int | None = None
    uefi: bool | None = None
    local_time: bool | None = None
    cards: int | None = None


@dataclass(frozen=True)
class DiskFile:
    """A disk of the VM. A disk without a ``name`` is empty. Sizes are in bytes."""

    name: str = ""
    capacity: int = 0
    size: int = 0
    gzip: bool = False
    chunked: bool = False


@dataclass(frozen=True)
class VmDescription:
    """The VM that an OVF describes. ``other_files`` are not disks, for example CD images."""

    hardware: Hardware
    disks: tuple[DiskFile, ...]
    other_files: tuple[str, ...]


class _NoNamespaceBuilder(TreeBuilder):
    """A tree builder that drops XML namespaces, which differ between OVF versions."""

    def start(self, tag: str, attributes: dict[str, str], /) -> Element:
        plain_attributes = {key.rpartition("}")[2]: value for key, value in attributes.items()}
        return super().start(tag.rpartition("}")[2], plain_attributes)

    def end(self, tag: str, /) -> Element:
        return super().end(tag.rpartition("}")[2])


def read_ovf(text: bytes, name: str) -> VmDescription:
    """Return the VM that an OVF 1 or 2 describes, in its default configuration.

    :raises B2ctError: the OVF does not describe exactly one VM with disks.
    """
    try:
        if excess := xml_limits.exceeded_limit(xml_limits.ascii_markup(text), _MAX_ELEMENTS):
            raise ValueError(f"it has {excess}")
        parser = XMLParser(target=_NoNamespaceBuilder())  # noqa: S314 - no DOCTYPE, so no entities
        parser.feed(text)
        return _parse_envelope(parser.close())
    except (ParseError, ValueError, LookupError) as error:
        raise B2ctError(
            f"{name}: {error}",
            "export one VM as OVF 1.0 or 2.0; or unpack the OVA with tar, and name its disks",
        ) from None


def _parse_envelope(root: Element) -> VmDescription:
    """Return the VM that an OVF's root element describes, in its default configuration.

    Hardware items of other configurations, and those that only state a minimum or maximum
    (``bound``), are ignored. Disks are ordered by controller, then by position on it.

    :raises ValueError: the OVF is invalid.
    """
    systems = list(root.iter("VirtualSystem"))
    if len(systems) != 1:
        raise ValueError(f"it describes {len(systems)} VMs")
    system = systems[0]
    configurations = root.findall("DeploymentOptionSection/Configuration")
    # The default configuration sorts first.
    configurations.sort(key=lambda option: option.get("default") not in {"true", "1"})
    default_config_id = configurations[0].get("id", "") if configurations else ""
    items = [
        item
        for item in system.findall("VirtualHardwareSection[1]/*[ResourceType]")
        if item.get("bound", "normal") == "normal"
        and default_config_id in (item.get("configuration", "").split() or [default_config_id])
    ]

    def items_of_type(*resource_types: str) -> list[Element]:
        return [item for item in items if _child_text(item, "ResourceType") in resource_types]

    cpus = memory = None
    # The last item wins: a configuration's own item follows the general one.
    for item in items_of_type(_CPU):
        cpus = _parse_number(_child_text(item, "VirtualQuantity"))
    for item in items_of_type(_MEMORY):
        memory = _size_in_bytes(
            _child_text(item, "VirtualQuantity"), _child_text(item, "AllocationUnits") or "MB"
        )
        memory >>= 20
    drives = items_of_type(_DISK, _LOGICAL_DISK)
    if len(drives) > MAX_DISKS:
        raise ValueError(f"the VM has more than {MAX_DISKS} disks")
    controllers = [_child_text(item, "Parent") for item in drives]
    drives.sort(
        key=lambda item: (
            controllers.index(_child_text(item, "Parent")),
            _parse_number(_child_text(item, "AddressOnParent") or "0"),
        )
    )
    if not drives:
        raise ValueError("the VM has no disk")
    disks = tuple(_resolve_disk(root, _child_text(item, "HostResource")) for item in drives)
    files = {file.get("href", "") for file in root.findall("References/File")}
    return VmDescription(
        Hardware(
            cpus, memory, _uses_uefi(system), _uses_local_time(system), len(items_of_type(_NIC))
        ),
        disks,
        tuple(sorted(files - {disk.name for disk in disks})),
    )


def _uses_uefi(system: Element) -> bool | None:
    """Return whether VMware's or VirtualBox's firmware setting is EFI; None if absent."""
    vmware = [element.get("value", "") for element in system.findall(".//Config[@key='firmware']")]
    virtualbox = [
        element.get("type", "") for element in system.findall("Machine/Hardware/Firmware[@type]")
    ]
    return next((firmware.lower().startswith("efi") for firmware in vmware + virtualbox), None)


def _uses_local_time(system: Element) -> bool:
    """Return whether the VM's hardware clock runs on local time instead of UTC.

    VirtualBox's ``RTC`` setting decides. Without it, local time is assumed for Windows guests only.
    """
    if (clock := system.find("Machine//RTC")) is not None:
        return clock.get("localOrUTC") != "UTC"
    return any(
        re.search(r"(?i)\bwin", " ".join([section.get("osType", ""), *section.itertext()]))
        for section in system.findall("OperatingSystemSection")
    )


def _resolve_disk(root: Element, resource: str) -> DiskFile:
    """Return the disk file that a drive's ``HostResource``, such as ``ovf:/disk/d0``, names.

    The resource names a file directly, or a ``Disk`` element that refers to one. A ``Disk`` without
    a file is an empty disk, of which only the capacity is returned.
    """

    def find_unique(path: str, attribute: str, value: str) -> Element:
        matches = [element for element in root.findall(path) if element.get(attribute) == value]
        if len(matches) != 1:
            raise ValueError(f"the disk {resource!r} is described {len(matches)} times")
        return matches[0]

    ref_kind, _, ref_id = resource.removeprefix("ovf:").lstrip("/").partition("/")
    if ref_kind != "file":
        disk = find_unique("DiskSection/Disk", "diskId", ref_id)
        if disk.get("parentRef"):
            raise ValueError(f"the disk {ref_id!r} refers to other files: it has a parent")
        if not (ref_id := disk.get("fileRef", "")):
            unit = disk.get("capacityAllocationUnits", "byte")
            return DiskFile(capacity=_size_in_bytes(disk.get("capacity", ""), unit))
    file = find_unique("References/File", "id", ref_id)
    if not (name := file.get("href")):
        raise ValueError(f"the file {ref_id!r} has no name")
    return DiskFile(
        name, gzip=file.get("compression") == "gzip", chunked="chunkSize" in file.attrib
    )


def _child_text(item: Element, tag: str) -> str:
    return item.findtext(tag, "").strip()


def _parse_number(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text):
        raise ValueError(f"{text!r} is not a number")
    return int(text)


def _size_in_bytes(count: str, unit: str) -> int:
    """Convert a count of an OVF unit, such as ``MB`` or ``byte * 2^20``, to bytes."""
    if power := re.fullmatch(r"byte *\* *(2|10) *\^ *([0-9]{1,2})", unit):
        base, exponent = int(power[1]), int(power[2])
        return int(_parse_number(count) * base**exponent)
    if unit.lower() not in _SHIFT_BY_UNIT:
        raise ValueError(f"{unit!r} is not a unit of size")
    return _parse_number(count) << _SHIFT_BY_UNIT[unit.lower()]


def write_ovf(name: str, hardware: Hardware, disks: Sequence[DiskFile]) -> str:
    """Return an OVF 1 document for a VM with SATA disks and Intel E1000 NICs."""
    items: list[str] = []

    def add_item(title: str, resource_type: str, **elements: object) -> int:
        """Append a hardware ``Item``, and return its ``InstanceID``."""
        values = {
            "ElementName": title,
            "InstanceID": len(items) + 1,
            "ResourceType": resource_type,
        } | elements
        # The schema requires alphabetical order.
        lines = [f"        <rasd:{key}>{values[key]}</rasd:{key}>\n" for key in sorted(values)]
        items.append(f"      <Item>\n{''.join(lines)}      </Item>\n")
        return len(items)

    add_item("Processors", _CPU, VirtualQuantity=hardware.cpus)
    add_item("Memory", _MEMORY, VirtualQuantity=hardware.memory, AllocationUnits="byte * 2^20")
    # VirtualBox also accepts VMware's name for this controller (see its ovfreader.cpp).
    sata_id = add_item("SATA", _SATA, Address=0, ResourceSubType="vmware.sata.ahci")
    files_xml = disks_xml = ""
    for index, disk in enumerate(disks):
        add_item(
            f"Disk {index}",
            _DISK,
            Parent=sata_id,
            AddressOnParent=index,
            HostResource=f"ovf:/disk/d{index}",
        )
        files_xml += (
            f'    <File ovf:id="f{index}" ovf:href={quoteattr(disk.name)}'
            f' ovf:size="{disk.size}"/>\n'
        )
        disks_xml += (
            f'    <Disk ovf:diskId="d{index}" ovf:fileRef="f{index}" ovf:capacity="{disk.capacity}"'
            f' ovf:format="{_STREAM_VMDK_FORMAT}"/>\n'
        )
    nic_settings = {"AutomaticAllocation": "true", "Connection": "NAT", "ResourceSubType": "E1000"}
    for index in range(hardware.cards or 0):
        add_item(f"Network card {index}", _NIC, **nic_settings)
    firmware = "efi" if hardware.uefi else "bios"
    return f"""\
<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:rasd="{_CIM}ResourceAllocationSettingData"
    xmlns:vssd="{_CIM}VirtualSystemSettingData"
    xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References>
{files_xml}  </References>
  <DiskSection>
    <Info>Disks</Info>
{disks_xml}  </DiskSection>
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
