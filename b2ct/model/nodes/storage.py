"""The disks of a server, single or as RAID, and the logical volumes on them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Any, Final, Literal

from pydantic import BeforeValidator, Field

from b2ct.model.marks import BARE_LETTER, BARE_NUMBER, SMALL_BARE_NUMBER
from b2ct.model.paths import VOLUME_GROUP
from b2ct.model.types import (
    NOT_A_BOOLEAN,
    Model,
    MountPoint,
    SizeText,
    matching,
    parse_drive_size,
    parse_size,
)

#: The settings that each select one disk.
SELECTORS: Final = ("by_id", "by_path", "serial", "rule", "device")
DRIVE_SERIAL: Final = r"^[A-Za-z0-9_.:+@=-]+$"
#: The software RAID levels, each with the minimum number of disks that the installers accept.
MIN_RAID_MEMBERS: Final = {0: 2, 1: 2, 5: 3, 6: 4, 10: 4}
#: Short enough for the 32 bytes of an md array's name.
DiskName = Annotated[
    str,
    matching(
        r"^[a-z][a-z0-9_]{0,19}$",
        "a name such as data: lower-case letters, digits and _, 20 at most, a letter first",
    ),
]

_UDEV_NAME = matching(
    r"^[A-Za-z0-9][A-Za-z0-9_.:+@=-]*$", "the name alone, as ls shows it, without /dev/disk/…"
)


def _refuse_disk_list(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Refuse a list where a setting selects a single disk."""
    if isinstance(value, list):
        raise ValueError(
            "this setting names one disk, not a list; for a mirror write raid: 1 and "
            "members: with one"
            " entry for each disk, such as members: [{by_path: A}, {by_path: B}]"
        )
    return value


def _parse_raid_level(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Parse a RAID level; ``none`` becomes None."""
    if value == "none":
        return None
    if str(value) not in map(str, MIN_RAID_MEMBERS):
        raise ValueError(
            f"{value!r} is not a level of RAID; write 1 for a mirror, or 0, 5, 6, 10 or none"
        )
    return int(value)


_ONE_DISK = BeforeValidator(_refuse_disk_list)
_DriveSize = Annotated[
    int,
    BeforeValidator(parse_drive_size, json_schema_input_type=SizeText),
    BARE_LETTER,
    SMALL_BARE_NUMBER,
    BARE_NUMBER,
]


class Erase(StrEnum):
    """What may be erased on a disk without asking."""

    BLANK = "blank"  #: nothing: the disk must carry no partition table and no signature
    OWN = "b2ct"  #: an installation that b2ct made for this same site
    ANYTHING = "anything"  #: any content; an explicit consent to lose it


class DiskType(StrEnum):
    """What kind of drive a rule looks for."""

    NVME = "nvme"
    SSD = "ssd"
    HDD = "hdd"
    ANY = "any"


class DiskRule(Model):
    """A rule that must match exactly one internal disk, or ``count`` disks."""

    type: DiskType = Field(DiskType.ANY, description="Drive type to match")
    min_size: _DriveSize | None = Field(None, description="Minimum size")
    max_size: _DriveSize | None = Field(None, description="Maximum size")


class Drive(Model):
    """One disk, chosen by exactly one stable selector."""

    by_id: Annotated[str, _UDEV_NAME, _ONE_DISK] | None = Field(
        None, description="Name under /dev/disk/by-id, such as wwn-0x5000c500a1b2c3d4"
    )
    by_path: Annotated[str, _UDEV_NAME, _ONE_DISK] | None = Field(
        None, description="Name under /dev/disk/by-path, such as pci-0000:3b:00.0-scsi-0:2:0:0"
    )
    serial: (
        Annotated[
            str,
            matching(
                DRIVE_SERIAL,
                "the drive's serial number as lsblk -do +SERIAL prints it",
                64,
            ),
            _ONE_DISK,
        ]
        | None
    ) = Field(None, description="Serial number of the drive")
    rule: DiskRule | None = Field(None, description="Type and size that match only one disk")
    device: (
        Annotated[
            str,
            matching(r"^[a-z][a-z0-9]*$", "a kernel name such as sda, without /dev/"),
            _ONE_DISK,
        ]
        | None
    ) = Field(None, description="Kernel name such as sda; needs consent_to_unstable_name")


class Disk(Drive):
    """One disk, or several as a software RAID, with a volume group on it."""

    raid: Annotated[
        Literal[0, 1, 5, 6, 10] | None,
        BeforeValidator(
            _parse_raid_level, json_schema_input_type=Literal[0, 1, 5, 6, 10] | Literal["none"]
        ),
    ] = Field(
        None,
        description="Software RAID level; only 1 for the system disk. On a node, none removes the"
        " hardware profile's level",
    )
    members: tuple[Drive, ...] = Field((), description="RAID member disks, with one selector each")
    count: Annotated[int, Field(ge=1, le=64), NOT_A_BOOLEAN] | None = Field(
        None, description="Instead of members: the number of disks that the rule must match"
    )
    consent_to_unstable_name: bool = Field(
        False, description="Accept the risk that kernel names change between boots"
    )
    size: _DriveSize | None = Field(
        None,
        description="Size of the disk or smallest member, to check that the volumes fit",
    )
    erase: Erase = Field(
        Erase.BLANK,
        description="What may be erased without asking. blank: nothing, so no partition table or"
        " signature is allowed; b2ct: an installation of this site; anything: any content",
    )

    @property
    def drives(self) -> tuple[Drive, ...]:
        """A selector for each physical disk; a rule is repeated ``count`` times."""
        return self.members or (self,) * (self.count or 1)

    def usable(self, disk_size: int) -> int:
        """Return the usable capacity at this RAID level if each disk has ``disk_size``."""
        count = len(self.drives)
        # The capacity by RAID level, in half disks: RAID 10 can have an odd number of members.
        halves = {None: 2, 0: 2 * count, 1: 2, 5: 2 * count - 2, 6: 2 * count - 4, 10: count}
        return disk_size * halves[self.raid] // 2


class VolumePurpose(StrEnum):
    """What a logical volume is for."""

    SYSTEM = "system"
    SWAP = "swap"
    DATASTORE = "datastore"  #: images and disks of virtual machines
    DRBD = "drbd"  #: backing device: created, left without a file system
    DATA = "data"


class FileSystem(StrEnum):
    """File systems that every supported installer makes."""

    XFS = "xfs"
    EXT4 = "ext4"


def _size_or_rest(value: Any) -> Any:  # noqa: ANN401 - raw YAML scalar
    """Parse a size in bytes, or pass the keyword ``rest`` through."""
    try:
        return value if value == "rest" else parse_size(value)
    except ValueError as error:
        raise ValueError(f"{error}, or write rest for the remaining space") from None


VolumeSize = Annotated[
    int | Literal["rest"],
    BeforeValidator(_size_or_rest, json_schema_input_type=SizeText | Literal["rest"]),
    SMALL_BARE_NUMBER,
    BARE_NUMBER,
]


def _refuse_disk_selector(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Refuse a disk selector where a volume must name an entry of ``disks``."""
    if isinstance(value, dict | list):
        raise ValueError(
            "a volume names its disk, and does not select it; move the selector beside volumes:,"
            " as disks: {data: {by_path: …}}, and write disk: data here"
        )
    return value


_MountOption = Annotated[
    str,
    matching(
        r"^[A-Za-z][A-Za-z0-9_.:=/+-]*$",
        "one mount option such as noatime or logbsize=256k, without commas or blanks",
    ),
]


class Volume(Model):
    """One logical volume."""

    purpose: VolumePurpose = Field(
        VolumePurpose.SYSTEM,
        description="datastore holds VM images and disks; drbd is a backing device without a file"
        " system",
    )
    size: VolumeSize = Field(description="Such as 40GiB, or rest for the remaining space")
    mount: MountPoint | None = Field(None, description="Mount point; none for swap and drbd")
    filesystem: FileSystem | None = Field(None, description="File system; default: the release's")
    options: tuple[_MountOption, ...] = Field(
        (), description="Mount options, such as noatime or nodev"
    )
    disk: Annotated[DiskName, BeforeValidator(_refuse_disk_selector)] | None = Field(
        None, description="Entry of disks that holds it; default: the system disk"
    )
    keep: bool = Field(
        False,
        description="Preserve its data across a reinstall. System images can preserve any volume,"
        " Enterprise Linux only whole additional disks",
    )


@dataclass(frozen=True)
class VolumeGroup:
    """A disk or RAID with its logical volumes.

    ``key`` is its name in ``disks``, or None for the system disk. ``disk`` is None if site.yml
    selects no disk, as for an unknown server.
    """

    key: str | None
    disk: Disk | None
    volumes: Mapping[str, Volume]

    @property
    def name(self) -> str:
        """The name of the volume group in LVM."""
        return volume_group_name(self.key)

    @property
    def raid(self) -> int | None:
        """The RAID level, or None for a single disk."""
        return self.disk.raid if self.disk else None

    @property
    def kept(self) -> tuple[str, ...]:
        """The names of the volumes that keep their data when the node is reinstalled."""
        return tuple(name for name, volume in self.volumes.items() if volume.keep)


def volume_group_name(key: str | None) -> str:
    """Return the LVM name of the group on an entry of ``disks``; None is the system disk."""
    return f"{VOLUME_GROUP}_{key}" if key else VOLUME_GROUP


def volume_groups(
    disk: Disk | None, disks: Mapping[str, Disk], volumes: Mapping[str, Volume]
) -> tuple[VolumeGroup, ...]:
    """Return the volume groups of a server, that of the system disk first."""
    groups = []
    for key, group_disk in ((None, disk), *disks.items()):
        group_volumes = {name: volume for name, volume in volumes.items() if volume.disk == key}
        groups.append(VolumeGroup(key, group_disk, group_volumes))
    return tuple(groups)
