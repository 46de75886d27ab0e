"""Section ``san``: the LUNs that all hypervisors share, and the GFS2 or LVM storage on them."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Annotated, Any, Final, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.marks import SECONDS
from b2ct.model.nodes.storage import VolumeSize
from b2ct.model.paths import DATASTORES
from b2ct.model.types import (
    NOT_A_BOOLEAN,
    Model,
    MountPoint,
    SectionName,
    Size,
    matching,
    schema_pattern,
    section,
)

#: The forms of a WWID: SCSI NAA names as multipath writes them (type 3, then the number), NVMe
#: names, and virtio serials.
_WWID = re.compile(
    r"3[0-9a-f]{16}(?:[0-9a-f]{16})?"
    r"|2[0-9a-f]{16}"
    r"|eui\.[0-9a-f]{16}(?:[0-9a-f]{16})?"
    r"|uuid\.[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
    r"|virtio-[A-Za-z0-9_.-]{1,20}"
)
_PASTED_WWN: Final = re.compile(r"(?:wwn-|scsi-)?(?:0x|naa\.)([0-9a-fA-F]{16}(?:[0-9a-fA-F]{16})?)")
_WWID_HINT: Final = "as 'multipath -ll' or /usr/lib/udev/scsi_id -g -u DEVICE prints it"


def _validate_wwid(value: str) -> str:
    """Validate a LUN's WWID; for common mistakes, the error says what to write instead."""
    if _WWID.fullmatch(value):
        return value
    pasted = _PASTED_WWN.fullmatch(value)
    if pasted:
        raise ValueError(f"{value!r} is not a WWID; write '3{pasted[1].lower()}'")
    if value != value.lower() and _WWID.fullmatch(value.lower()):
        raise ValueError(f"{value!r} has capital letters; write {value.lower()!r}")
    if value.startswith("/dev/") or re.fullmatch(r"(sd|vd|nvme|dm-|mpath)\w*", value):
        raise ValueError(f"{value!r} changes between boots; write the WWID, {_WWID_HINT}")
    raise ValueError(
        f"{value!r} is not a WWID; write it {_WWID_HINT}: 17 or 33 digits, or eui.…, uuid.…"
        " or virtio-…"
    )


Wwid = Annotated[
    str,
    AfterValidator(_validate_wwid),
    schema_pattern(r"^[A-Za-z0-9._-]{8,60}$", "a WWID"),
]
_IqnText = matching(
    r"^(iqn\.[0-9]{4}-[0-9]{2}\.[a-z0-9.:{}_-]+|eui\.[0-9A-Fa-f]{16}|naa\.[0-9A-Fa-f]{16,32})$",
    "a name such as iqn.2003-01.org.example:disk1, in lower-case letters",
)
Iqn = Annotated[str, _IqnText]
_Portal = Annotated[
    str,
    matching(
        r"^([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?$",
        "an address such as 10.40.0.1, 10.40.0.1:3260 or [2001:db8::1]",
    ),
]


def _validate_erase_consents(value: Any) -> Any:  # noqa: ANN401 - raw YAML
    """Refuse an ``erase`` setting that only lists disks; accept an empty list.

    The setting must map each disk to the content that may be lost, so that the consent does not
    cover data that are written later.
    """
    if value in ([], ()):
        return {}
    if isinstance(value, list | tuple | str):
        raise ValueError(
            "consent names what is lost, not only the disk; remove this setting. Where a disk still"
            " holds something, b2ct deploy --stage storage refuses, and says what to write here"
        )
    return value


#: By disk name, a description of the content that the admin consents to erase.
Consents = Annotated[
    dict[
        SectionName,
        Annotated[
            str, matching(r"^[A-Za-z0-9_.: +-]{1,400}$", "what the refusal says, such as 'ext4 …'")
        ],
    ],
    BeforeValidator(_validate_erase_consents),
]


class SanTransport(StrEnum):
    """How the nodes reach the disks."""

    ISCSI = "iscsi"
    FC = "fc"
    ATTACHED = "attached"


class SanDriver(StrEnum):
    """How virtual disks are stored on the SAN."""

    GFS2 = "gfs2"
    LVM = "lvm"


class Iscsi(Model):
    """The iSCSI initiator."""

    portals: tuple[_Portal, ...] = Field(min_length=1, description="The target's portal addresses")
    targets: tuple[Iqn, ...] = Field(
        min_length=1, description="Target names; each is used on every portal that offers it"
    )
    initiator: Iqn | None = Field(
        None,
        description="Initiator name, where {node} is the node's name; default: the name generated"
        " at installation",
    )
    chap_user: Annotated[str, matching(r"^[!-~]{1,64}$", "a name without blanks")] | None = Field(
        None, description="CHAP user; the password is vault_san_chap_password"
    )


class Lun(Model):
    """A SAN LUN."""

    wwid: Wwid = Field(description="World-wide identifier (WWID), such as 3600…")
    paths: Annotated[int, Field(ge=1, le=64), NOT_A_BOOLEAN] = Field(
        2, description="Minimum number of paths from each node to the LUN"
    )


_Positive = Annotated[int, Field(ge=1, le=1_000_000), NOT_A_BOOLEAN]
_Seconds = Annotated[int, Field(ge=1, le=2**31 - 1), NOT_A_BOOLEAN, SECONDS]


def _number_or(*keywords: str) -> BeforeValidator:
    """Return a validator that accepts a number or one of some keywords.

    It exists for its error message, which names the keywords. The field's own type checks the
    number.
    """

    def validate(value: Any) -> Any:  # noqa: ANN401 - raw YAML
        if value is False and "off" in keywords:  # YAML reads the word off as False
            return "off"
        if isinstance(value, bool | str) and value not in keywords and not str(value).isdigit():
            raise ValueError(f"{value!r} is not valid; write a number, or {' or '.join(keywords)}")
        return value

    return BeforeValidator(validate)


_Retries = Annotated[_Positive | Literal["fail", "queue"], _number_or("fail", "queue")]
_Failback = Annotated[
    _Seconds | Literal["immediate", "manual", "followover"],
    _number_or("immediate", "manual", "followover"),
]
_SecondsOrOff = Annotated[_Seconds | Literal["off"], _number_or("off")]
_SecondsOrInfinity = Annotated[_Seconds | Literal["infinity"], _number_or("infinity")]


class Multipath(Model):
    """Settings of multipath.conf(5) that the array's vendor asks for."""

    no_path_retry: _Retries | None = Field(
        None,
        description="Checks, 5 s apart, until I/O to a LUN without paths fails; 12 if absent."
        " GFS2 refuses queue",
    )
    path_selector: (
        Literal["round-robin 0", "queue-length 0", "service-time 0", "historical-service-time 0"]
        | None
    ) = Field(None, description="How I/O is spread over the paths of a group")
    path_grouping_policy: (
        Literal["failover", "multibus", "group_by_serial", "group_by_prio", "group_by_node_name"]
        | None
    ) = Field(None, description="How paths are grouped")
    prio: (
        Literal["const", "sysfs", "alua", "ana", "emc", "ontap", "rdac", "hp_sw", "hds"] | None
    ) = Field(None, description="Source of path priorities; sets detect_prio to false")
    prio_args: Literal["exclusive_pref_bit"] | None = Field(None, description="For alua and sysfs")
    failback: _Failback | None = Field(
        None, description="When I/O returns to the best group; a number is a delay in seconds"
    )
    features: (
        Annotated[
            str,
            matching(
                r"^[0-8]( [a-z0-9_]+){0,8}$", "a count and words, such as 2 pg_init_retries 50"
            ),
        ]
        | None
    ) = Field(None, description="Features of the device mapper; no_path_retry outranks them")
    rr_weight: Literal["priorities", "uniform"] | None = Field(None, description="For round-robin")
    rr_min_io_rq: _Positive | None = Field(None, description="Requests per path, for round-robin")
    max_sectors_kb: _Positive | None = Field(None, description="Largest request in KiB")
    path_checker: Literal["tur", "directio", "emc_clariion", "hp_sw", "rdac", "none"] | None = (
        Field(
            None, description="How paths are tested; sets detect_checker to false. For all arrays"
        )
    )
    detect_prio: bool | None = Field(None, description="Prefer ALUA to prio. For all arrays")
    detect_checker: bool | None = Field(
        None, description="Prefer tur to path_checker with ALUA. For all arrays"
    )
    fast_io_fail_tmo: _SecondsOrOff | None = Field(
        None, description="Seconds until I/O to a lost port fails. For all arrays"
    )
    dev_loss_tmo: _SecondsOrInfinity | None = Field(
        None,
        description="Seconds until a lost port's devices are removed; multipath raises it to the"
        " time of no_path_retry. For all arrays",
    )
    eh_deadline: _SecondsOrOff | None = Field(
        None, description="Seconds of SCSI error handling until the HBA is reset. For all arrays"
    )


class SanFileSystem(Model):
    """The GFS2 file system on the volume group."""

    name: Annotated[
        str,
        matching(
            r"^[A-Za-z0-9][A-Za-z0-9_]{0,15}$", "letters, digits and _, 16 characters at most"
        ),
    ] = Field("one", description="Name of the logical volume and of the file system")
    journals: Annotated[int, Field(ge=1, le=64), NOT_A_BOOLEAN] | None = Field(
        None, description="Number of journals, at least one per member; default: members plus one"
    )
    journal_size: Size = Field(128 << 20, description="Size of each journal")
    size: VolumeSize = Field("rest", description="Such as 2TiB, or rest for the whole volume group")
    mount: MountPoint = Field(DATASTORES, description="Mount point, for OpenNebula's datastores")


class San(Model):
    """Shared SAN storage for the hypervisors."""

    transport: SanTransport = Field(
        description="iscsi; fc: Fibre Channel; attached: disks that need no login, as in SAS"
        " enclosures and VMs"
    )
    iscsi: Iscsi | None = Field(None, description="Settings for the iscsi transport")
    luns: dict[SectionName, Lun] = Field(
        min_length=1, description="LUNs, by their name under /dev/mapper"
    )
    multipath: Multipath = section(
        Multipath, "Multipath settings for the disks; they outrank multipath's table of arrays"
    )
    volume_group: Annotated[
        str,
        matching(r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$", "a name such as vg-san"),
    ] = Field("vg-san", description="Volume group on the LUNs; vg-one-<datastore id> for lvm")
    driver: SanDriver = Field(
        SanDriver.GFS2,
        description="gfs2: one cluster file system (EL 8 and 9, Debian); lvm: one logical volume"
        " per VM disk, using OpenNebula's LVM drivers",
    )
    filesystem: SanFileSystem = section(SanFileSystem, "Settings for the gfs2 driver")
    erase: Consents = Field(
        default_factory=dict,
        description="Consent to erase a LUN: its content as quoted in the storage stage's"
        " refusal. Covers only that content; empty LUNs need none",
    )
