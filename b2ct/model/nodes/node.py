"""Sections ``hardware`` and ``nodes``: the machines, and what identical machines share."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field

from b2ct.model.networks.addresses import Address4OrDhcp, Address6OrAuto, AnyAddress, bare_address
from b2ct.model.networks.bonding import BondMode
from b2ct.model.nodes.bmc import Board
from b2ct.model.nodes.fencing import FenceDevice
from b2ct.model.nodes.kernel import KernelKeys
from b2ct.model.nodes.releases import ReleaseId
from b2ct.model.nodes.storage import Disk, DiskName, Volume, VolumeGroup, volume_groups
from b2ct.model.types import DeviceName, Mac, Model, Role, SectionName, VolumeName, matching


def _option_text(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Return the value of a bond's option as the kernel takes it."""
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
        """The addresses by IP version, without ``dhcp`` and ``auto``."""
        both = {4: self.ipv4, 6: self.ipv6}
        return {
            version: address
            for version, address in both.items()
            if isinstance(address, IPv4Address | IPv6Address)
        }


def _spelt_out(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Return the long form of a bare address or ``dhcp``."""
    if isinstance(value, dict | Addresses):
        return value
    if value == "dhcp":
        return {"ipv4": "dhcp"}
    address = bare_address(value)
    return {"ipv6" if isinstance(address, IPv6Address) else "ipv4": address}


def _left_out(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Return None for ``none``; an empty value is no decision, but a line that lost its end."""
    if value is None:
        raise ValueError("is empty; give it a size, or write none to leave out the hardware's")
    return None if value == "none" else value


def _disk_left_out(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    if value is None:
        raise ValueError("is empty; select a disk, or write none to leave out the hardware's")
    return _left_out(value)


class _Machine(KernelKeys):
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
    board: Board | None = Field(None, description="The server's BMC, for b2ct install")


class Hardware(_Machine):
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
        """The volume groups, the system's first."""
        return volume_groups(self.disk, self.disks, self.volumes)


class NodeDefaults(Model):
    """Defaults for node entries."""

    roles: tuple[Role, ...] = Field((), description="Roles of nodes that set none")
    hardware: SectionName | None = Field(
        None, description="Hardware profile of nodes that set none"
    )


class Node(_Machine):
    """One server."""

    disks: dict[
        DiskName,
        Annotated[
            Disk | None,
            BeforeValidator(_disk_left_out, json_schema_input_type=Disk | Literal["none"]),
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
            BeforeValidator(_left_out, json_schema_input_type=Volume | Literal["none"]),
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
                _spelt_out, json_schema_input_type=Addresses | AnyAddress | Literal["dhcp"]
            ),
        ],
    ] = Field(
        default_factory=dict, description="Addresses by network name; a plain address also works"
    )
