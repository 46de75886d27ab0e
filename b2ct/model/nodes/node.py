"""Sections ``hardware`` and ``nodes``: the servers, and the profiles of identical servers."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field

from b2ct.model.networks.addresses import (
    Address4OrDhcp,
    Address6OrAuto,
    AnyAddress,
    parse_bare_address,
)
from b2ct.model.nodes.bmc import Bmc
from b2ct.model.nodes.fencing import FenceDevice
from b2ct.model.nodes.kernel import KernelSettings
from b2ct.model.nodes.releases import ReleaseId
from b2ct.model.nodes.storage import Disk, DiskName, Volume, VolumeGroup, volume_groups
from b2ct.model.types import DeviceName, Mac, Model, Role, SectionName, VolumeName, matching
from b2ct.shared.network.devices import BondMode


def _option_text(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Convert a bonding option's YAML value to the text that the kernel expects.

    A list is joined with commas, and a boolean becomes 1 or 0.
    """
    if isinstance(value, list):
        return ",".join(map(str, value))
    return str(int(value)) if isinstance(value, int) else value


_OptionValue = Annotated[
    str, BeforeValidator(_option_text, json_schema_input_type=int | str | list[str])
]
_Building = Annotated[
    str, matching(r"^[A-Za-z0-9][\w.-]{0,31}$", "a name without blanks, such as hall-a")
]


class Bond(Model):
    """A bond of several NICs."""

    members: tuple[DeviceName, ...] = Field(min_length=1, description="NIC names")
    mode: BondMode = Field(
        BondMode.ACTIVE_BACKUP, description="Bonding mode; 802.3ad needs LACP on the switch"
    )
    options: dict[str, _OptionValue] = Field(
        default_factory=dict,
        description="Kernel bonding options, such as lacp_rate: slow",
    )


class Attachment(Model):
    """How a node is connected to one network."""

    device: DeviceName = Field(description="NIC or bond")
    bridge: DeviceName | None = Field(None, description="Bridge to create for VMs on this network")
    tagged: bool | None = Field(
        None, description="Whether traffic is VLAN-tagged; default: true if the network has a VLAN"
    )


class Addresses(Model):
    """A node's addresses on one network."""

    ipv4: Address4OrDhcp | None = Field(None, description="An address, or dhcp")
    ipv6: Address6OrAuto | None = Field(
        None, description="An address, or auto for router advertisements"
    )

    @property
    def fixed(self) -> dict[int, IPv4Address | IPv6Address]:
        """The static addresses by IP version, without ``dhcp`` and ``auto``."""
        by_version = {4: self.ipv4, 6: self.ipv6}
        return {
            version: address
            for version, address in by_version.items()
            if isinstance(address, IPv4Address | IPv6Address)
        }


def _expand_address(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Expand a bare address or ``dhcp`` to the long form, ``{ipv4: …}`` or ``{ipv6: …}``."""
    if isinstance(value, dict | Addresses):
        return value
    if value == "dhcp":
        return {"ipv4": "dhcp"}
    address = parse_bare_address(value)
    return {"ipv6" if isinstance(address, IPv6Address) else "ipv4": address}


def _parse_none(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Turn a node's volume entry ``none`` into None, which removes the profile's volume.

    An empty value is refused, because it is more likely a truncated line than a decision.
    """
    if value is None:
        raise ValueError("is empty; give it a size, or write none to leave out the hardware's")
    return None if value == "none" else value


def _parse_disk_none(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Turn a node's disk entry ``none`` into None, which removes the profile's disk.

    An empty value is refused, because it is more likely a truncated line than a decision.
    """
    if value is None:
        raise ValueError("is empty; select a disk, or write none to leave out the hardware's")
    return _parse_none(value)


class _ServerSettings(KernelSettings):
    """What ``hardware`` and ``nodes`` have in common."""

    nics: tuple[DeviceName, ...] = Field((), description="NICs whose MAC address is unknown")
    bonds: dict[DeviceName, Bond] = Field(
        default_factory=dict, description="NIC bonds, by device name"
    )
    attach: dict[SectionName, Attachment] = Field(
        default_factory=dict, description="The device for each network, by network name"
    )
    disk: Disk | None = Field(None, description="The install disk or RAID 1")
    fence: tuple[FenceDevice, ...] = Field(
        (), description="Fence devices, as levels that are tried in order"
    )
    board: Bmc | None = Field(None, description="The server's BMC, for b2ct install")


class Hardware(_ServerSettings):
    """A hardware profile for identical servers. Nodes can override any setting."""

    disks: dict[DiskName, Disk] = Field(
        default_factory=dict,
        description="Additional disks or RAIDs, by name; each becomes a volume group",
    )
    volumes: dict[VolumeName, Volume] = Field(
        default_factory=dict, description="Logical volumes on the disks, by name"
    )

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """The LVM volume groups, that of the system disk first."""
        return volume_groups(self.disk, self.disks, self.volumes)


class NodeDefaults(Model):
    """Defaults for node entries."""

    roles: tuple[Role, ...] = Field((), description="Roles of nodes that set none")
    hardware: SectionName | None = Field(
        None, description="Hardware profile of nodes that set none"
    )


class Node(_ServerSettings):
    """One server."""

    disks: dict[
        DiskName,
        Annotated[
            Disk | None,
            BeforeValidator(_parse_disk_none, json_schema_input_type=Disk | Literal["none"]),
        ],
    ] = Field(
        default_factory=dict,
        description="Disks added to its hardware profile's, by name; the same name modifies the"
        " profile's disk, and none removes it",
    )
    volumes: dict[
        VolumeName,
        Annotated[
            Volume | None,
            BeforeValidator(_parse_none, json_schema_input_type=Volume | Literal["none"]),
        ],
    ] = Field(
        default_factory=dict,
        description="Logical volumes added to its hardware profile's, by name; the same name"
        " replaces the profile's volume, and none removes it",
    )
    roles: tuple[Role, ...] = Field(
        min_length=1, description="The node's roles; required unless set in node_defaults"
    )
    hardware: SectionName | None = Field(None, description="Name of a hardware profile")
    building: _Building | None = Field(
        None, description="Its building or room: the failure domain of a fire or power cut"
    )
    release: ReleaseId | None = Field(None, description="OS release; default: install.release")
    serial: (
        Annotated[
            str,
            matching(
                r"^[!-~]+$",
                "a serial number as dmidecode prints it, 64 characters at most",
                max_length=64,
            ),
        ]
        | None
    ) = Field(None, description="DMI serial number (dmidecode -s system-serial-number)")
    macs: dict[DeviceName, Mac] = Field(
        default_factory=dict, description="MAC addresses, by NIC name"
    )
    addresses: dict[
        SectionName,
        Annotated[
            Addresses,
            BeforeValidator(
                _expand_address, json_schema_input_type=Addresses | AnyAddress | Literal["dhcp"]
            ),
        ],
    ] = Field(
        default_factory=dict, description="Addresses by network name; a plain address also works"
    )
