"""The scalar types of the site file, each with the error text its admin will read."""

from __future__ import annotations

import ipaddress
import re
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    StringConstraints,
)

from b2ct.model.marks import CaseMatters

#: The newest format of site.yml, lab.yml and vault.yml. A file that names none has format 1.
FORMAT: Final = 1
#: Binary and decimal units, in bytes. A bare letter is binary, as in LVM and kickstart.
_UNITS: Final = {
    "": 1,
    "K": 1 << 10,
    "M": 1 << 20,
    "G": 1 << 30,
    "T": 1 << 40,
    "KB": 10**3,
    "MB": 10**6,
    "GB": 10**9,
    "TB": 10**12,
    "KIB": 1 << 10,
    "MIB": 1 << 20,
    "GIB": 1 << 30,
    "TIB": 1 << 40,
}
_SIZE = re.compile(r"\s*(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*")
_MAC = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
_HOST_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
#: Characters of a FAT volume label (Microsoft's FAT specification, short names) that survive
#: a kernel command line; the blank is FAT-legal too, but splits LABEL= there.
_FAT_LABEL = re.compile(r"[A-Z0-9_-]+")
_FAT_LABEL_MAX = 11


class Model(BaseModel):
    """The base of every section: frozen, and unknown keys are refused."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", str_strip_whitespace=True, defer_build=True
    )


def section(kind: type[Model], description: str) -> Any:  # noqa: ANN401 - as pydantic's Field
    """Return the field of a section that has its defaults if the site file leaves it out."""
    return Field(default_factory=lambda: kind.model_validate({}), description=description)


#: Pattern -> what a text of that pattern is, for the message when one does not fit.
PATTERNS: Final[dict[str, str]] = {}


def matching(pattern: str, what: str, max_length: int | None = None) -> StringConstraints:
    """Constrain a text to a pattern; ``what`` completes "… is no fit: write <what>"."""
    PATTERNS[pattern] = what
    return StringConstraints(pattern=pattern, max_length=max_length)


def decimal_comma(text: str) -> tuple[str, str] | None:
    """Return message and hint for a number like ``1,5 TB``; None for other texts."""
    found = re.fullmatch(r"(\d+),(\d+) *([KMGTkmgt](?:i?[Bb])?)?", text.strip())
    if found is None:
        return None
    whole, rest, unit = found.groups("")
    hint = f"write {whole}.{rest}{unit}"
    if len(rest) == 3 and int(whole):
        hint += f" or {whole}{rest}{unit}, whichever you mean"
    return f"{text!r} has a comma", hint


def parse_size(value: Any, least: int = 1 << 20) -> int:  # noqa: ANN401 - raw YAML scalar
    """Return the bytes of ``40 GiB``, ``40G`` (both binary) or ``480 GB`` (decimal)."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError("this is not a size; write a number with a unit, such as 40GiB or 480GB")
    if isinstance(value, str) and len(value) > 32:
        raise ValueError("this is not a size; write a number with a unit, such as 40GiB or 480GB")
    if comma := decimal_comma(str(value)):
        raise ValueError("; ".join(comma))
    match = _SIZE.fullmatch(str(value))
    if match is None or match[2].upper() not in _UNITS:
        raise ValueError(
            f"{value!r} is not a size; write a number with a unit, such as 40GiB or 480GB"
        )
    size = int(float(match[1]) * _UNITS[match[2].upper()])
    if size >= 1 << 60:
        raise ValueError(f"{value!r} is larger than any disk; correct the number or its unit")
    if not match[2] and size < _UNITS["M"]:
        # OpenNebula and others write sizes in MB: 16384 is seldom meant as 16 TiB.
        unit = "MiB" if size >= _UNITS["K"] else "GiB"
        raise ValueError(f"{value} has no unit; write for example {value}{unit}")
    if size < least:
        smallest = format_size(least)
        raise ValueError(f"{value!r} is less than {smallest}; correct the number or its unit")
    return size


def format_size(size: int) -> str:
    """Write bytes as a person would: the largest binary unit that keeps it short."""
    for unit, name in ((1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")):
        if size >= unit:
            number = size / unit
            return f"{number:.0f} {name}" if number == int(number) else f"{number:.1f} {name}"
    return f"{size} B"


def _mac(value: str) -> str:
    lowered = value.strip().lower().replace("-", ":")
    if not _MAC.fullmatch(lowered):
        raise ValueError(f"{value!r} is not a MAC address; write it like 52:54:00:12:34:56")
    if int(lowered[:2], 16) & 1:
        raise ValueError(f"{value} is a multicast address, which no NIC has")
    return lowered


def _host_name(value: str) -> str:
    if value != value.lower():
        raise ValueError(f"{value!r} has capital letters; write {value.lower()!r}")
    if "." in value:
        raise ValueError(
            f"{value!r} has a dot; write the short name; the domain stands in site.domain"
        )
    if not _HOST_LABEL.fullmatch(value) or value.isdigit():
        raise ValueError(
            f"{value!r} is not a valid host name; use letters, digits and inner hyphens, 63 at most"
        )
    return value


def _domain(value: str) -> str:
    labels = value.lower().rstrip(".").split(".")
    if len(value) > 253 or not all(_HOST_LABEL.fullmatch(label) for label in labels):
        raise ValueError(f"{value!r} is not a valid domain name; write it like cloud.example.org")
    return ".".join(labels)


def _host_or_address(value: str) -> str:
    try:
        return str(ipaddress.ip_address(value))
    except ValueError:
        if re.fullmatch(r"[\d.]+", value):
            raise ValueError(f"{value!r} is not an IP address") from None
        return _domain(value)


def _fat_label(value: str) -> str:
    if len(value) > _FAT_LABEL_MAX:
        raise ValueError(
            f"volume label {value!r} has {len(value)} characters, FAT allows {_FAT_LABEL_MAX};"
            " shorten it"
        )
    if not _FAT_LABEL.fullmatch(value):
        raise ValueError(
            f"volume label {value!r} is not valid on FAT; use capital letters, digits, - and _"
        )
    return value


#: A set of characters for patterns: control characters and line separators end a line of an
#: install file, and braces mark what its templates fill in.
NOT_IN_INSTALL_FILES: Final = r"{}\x00-\x1f\x7f-\x9f\u2028\u2029"


def _url(value: str) -> str:
    if not re.match(r"https?://[^\s/$.?#'\"]", value):
        raise ValueError(f"{value!r} is not a web address; write https://host/path")
    # RFC 3986, 2; without the apostrophe, which ends a word of a shell.
    foreign = re.search(r"[^A-Za-z0-9._~:/?#\[\]@!$&()*+,;=%-]", value)
    if foreign:
        raise ValueError(
            f"{value!r} has {foreign[0]!r}, which is not allowed in web addresses; write it without"
        )
    return value.rstrip("/")


def _https(value: str) -> str:
    if value.startswith("http://"):
        raise ValueError(f"{value!r} is not encrypted; write https://")
    return _url(value)


def _repository_url(value: str) -> str:
    _https(value.replace("{major}", "9").replace("{arch}", "x86_64"))
    return value.rstrip("/")


def _whole_number(value: Any) -> Any:  # noqa: ANN401 - raw YAML scalar
    if isinstance(value, bool):
        raise ValueError("this is a truth value; write a whole number")
    return value


#: For whole numbers: YAML's yes and on are none.
NOT_A_BOOLEAN: Final = BeforeValidator(_whole_number)
Format = Annotated[int, Field(ge=1, le=FORMAT), NOT_A_BOOLEAN]
SizeText = Annotated[
    str,
    matching(r"^\s*\d+(\.\d+)?\s*([KMGTkmgt]([iI]?[bB])?)\s*$", "a size such as 40GiB or 480GB"),
]
Size = Annotated[int, BeforeValidator(parse_size, json_schema_input_type=SizeText)]


def size_between(least: int, most: int) -> BeforeValidator:
    """Return the validator of a size with limits of its own, in bytes."""

    def validate(value: Any) -> int:  # noqa: ANN401 - raw YAML scalar
        size = parse_size(value, least)
        if size > most:
            raise ValueError(f"{value!r} is too large; the maximum is {format_size(most)}")
        return size

    return BeforeValidator(validate, json_schema_input_type=SizeText)


def for_editors(pattern: str, what: str) -> Any:  # noqa: ANN401 - pydantic's FieldInfo
    """Put a pattern into the JSON Schema only: the validator tells faults in better words."""
    PATTERNS[pattern] = what
    return Field(json_schema_extra={"pattern": pattern})


_DOMAIN_PATTERN: Final = r"^[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9-]+)*\.?$"
HostName = Annotated[
    str,
    AfterValidator(_host_name),
    for_editors(r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$", "a short host name"),
]
DomainName = Annotated[str, AfterValidator(_domain), for_editors(_DOMAIN_PATTERN, "a DNS domain")]
HostOrAddress = Annotated[
    str,
    AfterValidator(_host_or_address),
    for_editors(r"^[A-Za-z0-9][A-Za-z0-9.:-]*$", "a DNS name or an address"),
]
Mac = Annotated[
    str,
    AfterValidator(_mac),
    for_editors(r"^[0-9A-Fa-f]{2}([:-][0-9A-Fa-f]{2}){5}$", "a MAC address"),
]
FatLabel = Annotated[
    str,
    AfterValidator(_fat_label),
    for_editors(
        r"^[A-Z0-9_-]{1,11}$", "a volume label: capital letters, digits, - and _, 11 at most"
    ),
]
#: 42 bytes in base64: the algorithm "Ed", the key's ID and the key.
MINISIGN_KEY: Final = r"^RW[Q-T][A-Za-z0-9+/]{53}$"
MinisignKey = Annotated[
    str, matching(MINISIGN_KEY, "a minisign public key: the second line of its .pub file")
]
VaultName = Annotated[
    str, matching(r"^vault_[a-z0-9_]+$", "a variable of vault.yml such as vault_repository_login")
]
Fingerprint = Annotated[str, matching(r"^[0-9A-F]{40}$", "the 40 digits of a fingerprint")]
Url = Annotated[str, AfterValidator(_url), for_editors("^https?://", "a web address")]
HttpsUrl = Annotated[
    str, AfterValidator(_https), for_editors("^https://", "a web address with https")
]
#: With ``{major}`` and ``{arch}`` in it.
RepositoryUrl = Annotated[
    str, AfterValidator(_repository_url), for_editors("^https://", "a web address with https")
]
#: A user that useradd takes on every release.
LOGIN: Final = r"^[a-z_](?:[a-z0-9_.-]{0,30}[a-z0-9_-])?$"
UserName = Annotated[
    str,
    matching(
        LOGIN,
        "a login name: lower-case letters, digits, -, _ and inner dots, 32 at most, a letter first",
    ),
    CaseMatters(),
]
#: A network device as the kernel names it: IFNAMSIZ is 16 with the final NUL.
DeviceName = Annotated[
    str,
    matching(
        r"^[A-Za-z][A-Za-z0-9_-]{0,14}$",
        "a device name such as eno1 or bond0: letters, digits, - and _, 15 at most",
    ),
]
#: A logical volume (lvm(8), "Valid names"), without what a shell would treat.
VolumeName = Annotated[
    str,
    matching(
        r"^[A-Za-z0-9_][A-Za-z0-9_.]{0,63}$",
        "a volume name such as root or images: letters, digits, _ and inner dots, 64 at most",
    ),
]
SectionName = Annotated[
    str,
    matching(
        r"^[a-z][a-z0-9_]{0,31}$",
        "a name of lower-case letters, digits and _, 32 at most, a letter first",
    ),
]
MountPoint = Annotated[
    str,
    matching(
        r"^/(?:[A-Za-z0-9._-]+(?:/[A-Za-z0-9._-]+)*)?$",
        "a mount point such as / or /var/lib/one: absolute, and without blanks",
    ),
]


class Role(StrEnum):
    """What a node does in the site."""

    CONTROL = "control"
    HYPERVISOR = "hypervisor"
    CACHE = "cache"
