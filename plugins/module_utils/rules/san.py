"""Rules about SAN storage."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, Literal

from ..suggest import did_you_mean
from .finding import Finding, Severity, repeated
from .forms import Number, Text, format_size, is_host, is_port, shown

IQN: Final = Text(
    r"^(iqn\.[0-9]{4}-[0-9]{2}\.[a-z0-9.:{}_-]+|eui\.[0-9A-Fa-f]{16}|naa\.[0-9A-Fa-f]{16,32})$",
    "a name such as iqn.2003-01.org.example:disk1, in lower-case letters",
)
PORTAL: Final = Text(
    r"^([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?$",
    "an address such as 10.40.0.1, 10.40.0.1:3260 or [2001:db8::1]",
)
CHAP_USER: Final = Text(r"^[!-~]{1,64}$", "a name without blanks")
CONSENT: Final = Text(r"^[A-Za-z0-9_.: +-]{1,400}$", "what the refusal says, such as 'ext4 …'")
VOLUME_GROUP: Final = Text(r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$", "a name such as vg-san")
FILE_SYSTEM_NAME: Final = Text(
    r"^[A-Za-z0-9][A-Za-z0-9_]{0,15}$", "letters, digits and _, 16 characters at most"
)
PATHS: Final = Number(1, 64)
JOURNALS: Final = Number(1, 64)
#: The volume group of every installation.
SYSTEM_GROUP: Final = "b2ct"
GFS2_WITHOUT_CLUSTER: Final = "GFS2 needs a cluster, which decides who may write"
SHARED_INITIATOR: Final = (
    "all nodes would have the same name, and the target would close the session of one when"
    " another one logs in"
)

# The values of multipath.conf(5).
FEATURES: Final = Text(
    r"^[0-8]( [a-z0-9_]+){0,8}$", "a count and words, such as 2 pg_init_retries 50"
)
COUNT: Final = Number(1, 1_000_000)
RETRIES: Final = COUNT._replace(keywords=("fail", "queue"))
SECONDS: Final = Number(1, 2**31 - 1)
FAILBACK: Final = SECONDS._replace(keywords=("immediate", "manual", "followover"))
SECONDS_OR_OFF: Final = SECONDS._replace(keywords=("off",))
SECONDS_OR_INFINITY: Final = SECONDS._replace(keywords=("infinity",))
PathSelector = Literal[
    "round-robin 0", "queue-length 0", "service-time 0", "historical-service-time 0"
]
PathGroupingPolicy = Literal[
    "failover", "multibus", "group_by_serial", "group_by_prio", "group_by_node_name"
]
Prio = Literal["const", "sysfs", "alua", "ana", "emc", "ontap", "rdac", "hp_sw", "hds"]
PrioArgs = Literal["exclusive_pref_bit"]
RrWeight = Literal["priorities", "uniform"]
PathChecker = Literal["tur", "directio", "emc_clariion", "hp_sw", "rdac", "none"]

_LVM_GROUP_NAME = re.compile(r"vg-one-[0-9]+")
#: The journal sizes that gfs2_jadd(8) of gfs2-utils 3 accepts; mkfs.gfs2 would accept smaller ones.
_MIN_JOURNAL_BYTES = 32 << 20
_MAX_JOURNAL_BYTES = 1 << 30
#: Limits on GFS2 members: what Red Hat supports (access.redhat.com/articles/3069031), and MAX_NODES
#: of dlm_controld (dlm_daemon.h).
_SUPPORTED_MEMBERS = 16
MAX_GFS2_MEMBERS = 128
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


def validate_wwid(value: str) -> str:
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
        f"{shown(value)} is not a WWID; write it {_WWID_HINT}: 17 or 33 digits, or eui.…,"
        " uuid.… or virtio-…"
    )


def repeated_disks(wwids: Mapping[str, str]) -> Iterator[Finding]:
    """Find the disks that have the WWID of an earlier one; ``wwids`` is by disk name."""
    name_by_wwid: dict[str, str] = {}
    for name, wwid in wwids.items():
        first_name = name_by_wwid.setdefault(wwid, name)
        if first_name != name:
            yield Finding(
                (name, "wwid"),
                f"is the same disk as {first_name!r}",
                "write the WWID of another disk, or remove one",
                other=first_name,
            )


def unknown_disks(names: Iterable[str], disks: Collection[str]) -> Iterator[Finding]:
    """Find the names in a consent to erase that are not among the disks."""
    for name in names:
        if name not in disks:
            yield Finding((name,), f"unknown disk {name!r}", did_you_mean(name, disks))


def endless_queueing(no_path_retry: object) -> Iterator[Finding]:
    """Find a multipath setting with which a member of GFS2 would wait for a lost LUN forever."""
    if no_path_retry == "queue":
        yield Finding(
            ("no_path_retry",),
            "a member that loses all paths would keep its GFS2 locks, and block the others",
            "write a number of checks, 5 s apart, that outlasts a failover of the array",
        )


def miscounted_features(features: str | None) -> Iterator[Finding]:
    """Find multipath ``features`` that do not begin with the number of words that follow."""
    count, *words = (features or "0").split()
    if int(count) != len(words):
        yield Finding(
            ("features",),
            f"it begins with {count}, but {len(words)} words follow",
            f"begin it with {len(words)}",
        )


def wrong_portals(portals: Sequence[str | None]) -> Iterator[Finding]:
    """Find the portals that are repeated, or whose address or port cannot exist."""
    yield from repeated(portals)
    for position, portal in enumerate(portals):
        parts = re.fullmatch(PORTAL.pattern, portal or "")
        if parts and not (is_host(parts[1]) and (not parts[2] or is_port(parts[2][1:]))):
            message = f"{portal!r} is neither an address nor a host name with a valid port"
            if not parts[2]:
                message = f"{portal!r} is neither an address nor a host name"
            yield Finding((position,), message, f"write {PORTAL.description}", Severity.FAULT)


def too_few_logins(
    paths: int, portals: Collection[object], targets: Collection[object], portals_setting: str
) -> Iterator[Finding]:
    """Find a LUN that needs more paths than there are logins: portals times targets."""
    logins = len(portals) * len(targets)
    if paths > logins:
        noun = "login" if logins == 1 else "logins"
        yield Finding(
            ("paths",),
            f"{logins} {noun} cannot provide {paths} paths",
            f"name another portal in {portals_setting}, or write fewer paths",
        )


def wrong_lvm_group(name: str) -> Iterator[Finding]:
    """Find a volume group that OpenNebula's LVM drivers would not use."""
    if not _LVM_GROUP_NAME.fullmatch(name):
        yield Finding(
            (),
            "OpenNebula's LVM drivers look for vg-one-<number of the datastore>",
            "write vg-one-0 to put OpenNebula's built-in system datastore on the SAN"
            " (docs/core/set-up-the-san.md)",
        )


def system_group(name: str, extra_groups: Iterable[str] = ()) -> Iterator[Finding]:
    """Find a volume group that the installed systems have, on their first disk or further ones."""
    if name in {SYSTEM_GROUP, *extra_groups}:
        message = f"{name!r} is the volume group of the installed systems"
        yield Finding((), message, "write another name, such as vg-san")


def too_many_members(count: int, hint: str) -> Iterator[Finding]:
    """Find more GFS2 members than dlm takes, or than Red Hat supports."""
    if count > MAX_GFS2_MEMBERS:
        message = f"{count} members share GFS2, but its lock manager, dlm, takes {MAX_GFS2_MEMBERS}"
        yield Finding((), message, hint, Severity.FAULT)
    elif count > _SUPPORTED_MEMBERS:
        message = f"{count} members share GFS2, but Red Hat supports only {_SUPPORTED_MEMBERS}"
        yield Finding((), message, hint, Severity.NOTE)


def wrong_journal_size(size: int, format_limit: Callable[[int], str] = str) -> Iterator[Finding]:
    """Find a size in bytes that no added journal can have; ``format_limit`` is for the hint."""
    if not _MIN_JOURNAL_BYTES <= size <= _MAX_JOURNAL_BYTES:
        yield Finding(
            (),
            "gfs2_jadd, which adds journals for new members, cannot create one of"
            f" {format_size(size)}",
            f"write {format_limit(_MIN_JOURNAL_BYTES)} to {format_limit(_MAX_JOURNAL_BYTES)};"
            f" {format_limit(128 << 20)} is usual",
        )


def too_few_journals(journals: int, members: int) -> Iterator[Finding]:
    """Find a GFS2 file system on which not every member has a journal."""
    if journals < members:
        noun = "journal" if journals == 1 else "journals"
        yield Finding(
            (),
            f"{journals} {noun} for {members} members: a node without one cannot mount",
            f"write at least {members}; {members + 1} leave room for one more node",
        )
