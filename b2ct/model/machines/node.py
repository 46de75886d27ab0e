"""Sections ``hardware`` and ``nodes``: the machines, and what identical machines share."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field

from b2ct.model.machines.board import Board
from b2ct.model.machines.fencing import FenceDevice
from b2ct.model.machines.kernel import KernelKeys
from b2ct.model.machines.releases import ReleaseId
from b2ct.model.machines.storage import Disk, DiskName, Volume, VolumeGroup, volume_groups
from b2ct.model.networks.addresses import Address4OrDhcp, Address6OrAuto, AnyAddress, bare_address
from b2ct.model.networks.bonding import BondMode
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
    """Several network cards as one device."""

    members: tuple[DeviceName, ...] = Field(min_length=1, description="Network cards by name")
    mode: BondMode = Field(
        BondMode.ACTIVE_BACKUP, description="Bonding mode; 802.3ad needs a switch that takes part"
    )
    options: dict[str, _OptionValue] = Field(
        default_factory=dict,
        description="Options of the kernel's bonding driver, such as lacp_rate: slow",
    )


class Attachment(Model):
    """How a node is connected to one network."""

    device: DeviceName = Field(description="Network card or bond")
    bridge: DeviceName | None = Field(
        None, description="Bridge above it, for virtual machines on this network"
    )
    tagged: bool | None = Field(
        None, description="Whether frames carry the network's VLAN tag; yes if it has one"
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

    nics: tuple[DeviceName, ...] = Field((), description="Network cards without known MAC address")
    bonds: dict[DeviceName, Bond] = Field(
        default_factory=dict, description="Several network cards as one, by a device name"
    )
    attach: dict[SectionName, Attachment] = Field(
        default_factory=dict, description="How each network is reached, by network name"
    )
    disk: Disk | None = Field(None, description="The disk or mirror to install on")
    fence: tuple[FenceDevice, ...] = Field(
        (), description="How others switch the machine off: levels, tried in order"
    )
    board: Board | None = Field(None, description="Its management board, for b2ct install")


class Hardware(_Machine):
    """What identical machines share; a node can override any of it."""

    disks: dict[DiskName, Disk] = Field(
        default_factory=dict, description="Further disks or RAIDs, by name; each is a volume group"
    )
    volumes: dict[VolumeName, Volume] = Field(
        default_factory=dict, description="Logical volumes on the disks, by name"
    )

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """The volume groups, the system's first."""
        return volume_groups(self.disk, self.disks, self.volumes)


class NodeDefaults(Model):
    """What a node is if its entry does not say so."""

    roles: tuple[Role, ...] = Field((), description="Roles of the nodes without this key")
    hardware: SectionName | None = Field(None, description="Hardware of the nodes without this key")


class Node(_Machine):
    """One machine."""

    disks: dict[
        DiskName,
        Annotated[
            Disk | None,
            BeforeValidator(_disk_left_out, json_schema_input_type=Disk | Literal["none"]),
        ],
    ] = Field(
        default_factory=dict,
        description="Further disks besides those of its hardware, by name; one of the same name"
        " changes the hardware's, and none removes it",
    )
    volumes: dict[
        VolumeName,
        Annotated[
            Volume | None,
            BeforeValidator(_left_out, json_schema_input_type=Volume | Literal["none"]),
        ],
    ] = Field(
        default_factory=dict,
        description="Logical volumes besides those of its hardware, by name; one of the same name"
        " replaces the hardware's, and none removes it",
    )
    roles: tuple[Role, ...] = Field(
        min_length=1, description="What the node does in the site, unless node_defaults says it"
    )
    hardware: SectionName | None = Field(None, description="Name of a hardware description")
    building: _Building | None = Field(
        None, description="Its building or room: what one fire or power cut can take down"
    )
    release: ReleaseId | None = Field(None, description="Release, if not the site's")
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
        default_factory=dict, description="MAC address of each network card, by card name"
    )
    addresses: dict[
        SectionName,
        Annotated[
            Addresses,
            BeforeValidator(
                _spelt_out, json_schema_input_type=Addresses | AnyAddress | Literal["dhcp"]
            ),
        ],
    ] = Field(default_factory=dict, description="Addresses by network name; a bare one is enough")
