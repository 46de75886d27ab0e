"""Section ``san``: the LUNs that all hypervisors share, and the GFS2 or LVM storage on them."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Any, Literal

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
    within,
)
from b2ct.shared.rules import san as rules

Wwid = Annotated[
    str,
    AfterValidator(rules.validate_wwid),
    schema_pattern(r"^[A-Za-z0-9._-]{8,60}$", "a WWID"),
]
Iqn = Annotated[str, matching(*rules.IQN)]
_Portal = Annotated[str, matching(*rules.PORTAL)]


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
    dict[SectionName, Annotated[str, matching(*rules.CONSENT)]],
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
    chap_user: Annotated[str, matching(*rules.CHAP_USER)] | None = Field(
        None, description="CHAP user; the password is vault_san_chap_password"
    )


class Lun(Model):
    """A SAN LUN."""

    wwid: Wwid = Field(description="World-wide identifier (WWID), such as 3600…")
    paths: Annotated[int, within(rules.PATHS), NOT_A_BOOLEAN] = Field(
        2, description="Minimum number of paths from each node to the LUN"
    )


_Positive = Annotated[int, within(rules.COUNT), NOT_A_BOOLEAN]
_Seconds = Annotated[int, within(rules.SECONDS), NOT_A_BOOLEAN, SECONDS]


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


_Retries = Annotated[_Positive | Literal["fail", "queue"], _number_or(*rules.RETRIES.keywords)]
_Failback = Annotated[
    _Seconds | Literal["immediate", "manual", "followover"],
    _number_or(*rules.FAILBACK.keywords),
]
_SecondsOrOff = Annotated[_Seconds | Literal["off"], _number_or(*rules.SECONDS_OR_OFF.keywords)]
_SecondsOrInfinity = Annotated[
    _Seconds | Literal["infinity"], _number_or(*rules.SECONDS_OR_INFINITY.keywords)
]


class Multipath(Model):
    """Settings of multipath.conf(5) that the array's vendor asks for."""

    no_path_retry: _Retries | None = Field(
        None,
        description="Checks, 5 s apart, until I/O to a LUN without paths fails; 12 if absent."
        " GFS2 refuses queue",
    )
    path_selector: rules.PathSelector | None = Field(
        None, description="How I/O is spread over the paths of a group"
    )
    path_grouping_policy: rules.PathGroupingPolicy | None = Field(
        None, description="How paths are grouped"
    )
    prio: rules.Prio | None = Field(
        None, description="Source of path priorities; sets detect_prio to false"
    )
    prio_args: rules.PrioArgs | None = Field(None, description="For alua and sysfs")
    failback: _Failback | None = Field(
        None, description="When I/O returns to the best group; a number is a delay in seconds"
    )
    features: Annotated[str, matching(*rules.FEATURES)] | None = Field(
        None, description="Features of the device mapper; no_path_retry outranks them"
    )
    rr_weight: rules.RrWeight | None = Field(None, description="For round-robin")
    rr_min_io_rq: _Positive | None = Field(None, description="Requests per path, for round-robin")
    max_sectors_kb: _Positive | None = Field(None, description="Largest request in KiB")
    path_checker: rules.PathChecker | None = Field(
        None, description="How paths are tested; sets detect_checker to false. For all arrays"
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

    name: Annotated[str, matching(*rules.FILE_SYSTEM_NAME)] = Field(
        "one", description="Name of the logical volume and of the file system"
    )
    journals: Annotated[int, within(rules.JOURNALS), NOT_A_BOOLEAN] | None = Field(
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
    volume_group: Annotated[str, matching(*rules.VOLUME_GROUP)] = Field(
        "vg-san", description="Volume group on the LUNs; vg-one-<datastore id> for lvm"
    )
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
