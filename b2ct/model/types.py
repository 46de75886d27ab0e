"""The scalar types of site.yml, with error messages written for admins."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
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

from b2ct.model.marks import BARE_NUMBER, CaseMatters
from b2ct.shared.rules import forms
from b2ct.shared.rules.forms import format_size as format_size  # noqa: PLC0414 - beside parse_size

#: The newest format of site.yml, lab.yml and vault.yml. A file that names none has format 1.
FORMAT: Final = 1
#: Binary and decimal units, in bytes. A bare letter is binary, as in LVM and kickstart.
_UNIT_BYTES: Final = {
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
_SIZE_PATTERN = re.compile(r"\s*(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*")
_MAC_PATTERN = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
_HOST_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
#: The characters of a FAT volume label (Microsoft's FAT specification, short names) that are safe
#: on a kernel command line. FAT also allows a space, but that would split LABEL= there.
_FAT_LABEL = re.compile(r"[A-Z0-9_-]+")
_FAT_LABEL_MAX = 11


class Model(BaseModel):
    """The base of every section: frozen, and unknown keys are refused."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", str_strip_whitespace=True, defer_build=True
    )


def section(model_class: type[Model], description: str) -> Any:  # noqa: ANN401 - as pydantic's Field
    """Return the field for a section that gets its defaults if site.yml leaves it out."""
    return Field(default_factory=lambda: model_class.model_validate({}), description=description)


#: For each pattern, a description of the texts that match it, for the error message.
PATTERNS: Final[dict[str, str]] = {}


def matching(pattern: str, description: str, max_length: int | None = None) -> StringConstraints:
    """Return a constraint that a string must match a pattern.

    ``description`` says what a valid value looks like. It is stored in :data:`PATTERNS`, so that a
    validation error can say "write DESCRIPTION".
    """
    PATTERNS[pattern] = description
    return StringConstraints(pattern=pattern, max_length=max_length)


def within(limits: forms.Number) -> Any:  # noqa: ANN401 - pydantic's FieldInfo
    """Return a constraint that a number must be within limits that the roles check, too."""
    return Field(ge=limits.least, le=limits.most)


def decimal_comma_problem(text: str) -> tuple[str, str] | None:
    """Return the message and hint for a number with a comma, like ``1,5 TB``; else None.

    Before exactly three digits, the comma may be a thousands separator, so the hint offers both
    readings.
    """
    match = re.fullmatch(r"(\d+),(\d+) *([KMGTkmgt](?:i?[Bb])?)?", text.strip())
    if match is None:
        return None
    integer_part, fraction, unit = match.groups("")
    hint = f"write {integer_part}.{fraction}{unit}"
    if len(fraction) == 3 and int(integer_part):
        hint += f" or {integer_part}{fraction}{unit}, whichever you mean"
    return f"{text!r} has a comma", hint


def _likely_size(number: str) -> str:
    """Return what a number without a unit may mean. Kickstarts and OpenNebula count in MiB."""
    return f"{number}MiB" if float(number) >= 1024 else f"{number}GiB or {number}MiB"


def parse_size(
    value: Any,  # noqa: ANN401 - raw YAML scalar
    minimum: int = forms.SIZE.least,
    likely_size: Callable[[str], str] = _likely_size,
) -> int:
    """Parse a size into bytes: ``40 GiB`` and ``40G`` are binary, ``480 GB`` is decimal.

    A number without a unit counts as bytes, but is refused below 1 MiB, where the unit was probably
    forgotten; ``likely_size`` then gives the hint. pydantic's ``ByteSize`` reads ``40G`` as
    decimal, which would shrink existing sites.
    """
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError("this is not a size; write a number with a unit, such as 40GiB or 480GB")
    if isinstance(value, str) and len(value) > 32:
        raise ValueError("this is not a size; write a number with a unit, such as 40GiB or 480GB")
    if comma_problem := decimal_comma_problem(str(value)):
        raise ValueError("; ".join(comma_problem))
    match = _SIZE_PATTERN.fullmatch(str(value))
    if match is None or match[2].upper() not in _UNIT_BYTES:
        raise ValueError(
            f"{value!r} is not a size; write a number with a unit, such as 40GiB or 480GB"
        )
    size = int(float(match[1]) * _UNIT_BYTES[match[2].upper()])
    if size > forms.SIZE.most:
        raise ValueError(f"{value!r} is larger than any disk; correct the number or its unit")
    if not match[2] and size < _UNIT_BYTES["M"]:
        raise ValueError(f"{value} has no unit; write for example {likely_size(match[1])}")
    if size < minimum:
        minimum_text = format_size(minimum)
        raise ValueError(f"{value!r} is less than {minimum_text}; correct the number or its unit")
    return size


def parse_drive_size(value: Any) -> int:  # noqa: ANN401 - raw YAML scalar
    """Parse the size of a drive. The hint for a missing unit has a data sheet's decimal ones."""
    return parse_size(value, likely_size=_likely_drive_size)


def _likely_drive_size(number: str) -> str:
    if float(number) < 32:
        return f"{number}TB"
    return f"{number}GB" if float(number) < 100_000 else f"{number}MB"


def _validate_mac(value: str) -> str:
    """Validate a unicast MAC address, and return it in lower case with colons."""
    lowered = value.strip().lower().replace("-", ":")
    if not _MAC_PATTERN.fullmatch(lowered):
        raise ValueError(f"{value!r} is not a MAC address; write it like 52:54:00:12:34:56")
    if int(lowered[:2], 16) & 1:
        raise ValueError(f"{value} is a multicast address, which no NIC has")
    return lowered


def _validate_host_name(value: str) -> str:
    """Validate a short, lower-case host name."""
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


def _validate_domain(value: str) -> str:
    """Validate a DNS domain, and return it in lower case without a trailing dot."""
    labels = value.lower().rstrip(".").split(".")
    if len(value) > 253 or not all(_HOST_LABEL.fullmatch(label) for label in labels):
        raise ValueError(f"{value!r} is not a valid domain name; write it like cloud.example.org")
    return ".".join(labels)


def _validate_host_or_ip(value: str) -> str:
    """Validate and normalize an IP address or a DNS name."""
    try:
        return str(ipaddress.ip_address(value))
    except ValueError:
        if re.fullmatch(r"[\d.]+", value):
            raise ValueError(f"{value!r} is not an IP address") from None
        return _validate_domain(value)


def _validate_fat_label(value: str) -> str:
    """Validate a FAT volume label that is also safe on a kernel command line."""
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


#: The characters that install files cannot hold, for use in a regex character class: control
#: characters and line separators would end a line, and braces mark template placeholders.
NOT_IN_INSTALL_FILES: Final = r"{}\x00-\x1f\x7f-\x9f\u2028\u2029"


def _validate_url(value: str) -> str:
    """Validate an http or https URL, and return it without a trailing slash."""
    if not re.match(r"https?://[^\s/$.?#'\"]", value):
        raise ValueError(f"{value!r} is not a web address; write https://host/path")
    # The characters of RFC 3986, section 2, except the apostrophe, which would end shell quoting.
    bad_character = re.search(r"[^A-Za-z0-9._~:/?#\[\]@!$&()*+,;=%-]", value)
    if variable := re.search(r"\$?\{\w+\}", value):
        raise ValueError(f"nothing replaces {variable[0]} in {value!r}; write its value instead")
    if bad_character:
        raise ValueError(
            f"{value!r} has {bad_character[0]!r}, which is not allowed in web addresses; write"
            " it without"
        )
    return value.rstrip("/")


def _validate_https_url(value: str) -> str:
    """Validate an https URL, and return it without a trailing slash."""
    if value.startswith("http://"):
        raise ValueError(f"{value!r} is not encrypted; write https://")
    return _validate_url(value)


def _validate_repository_url(value: str) -> str:
    """Validate an https URL that may contain the placeholders ``{major}`` and ``{arch}``."""
    _validate_https_url(value.replace("{major}", "9").replace("{arch}", "x86_64"))
    return value.rstrip("/")


def _refuse_boolean(value: Any) -> Any:  # noqa: ANN401 - raw YAML scalar
    """Refuse a YAML boolean where an integer is expected."""
    if isinstance(value, bool):
        raise ValueError("this is a truth value; write a whole number")
    return value


#: For integer settings: refuses YAML's yes and on, which Python would count as numbers.
NOT_A_BOOLEAN: Final = BeforeValidator(_refuse_boolean)
Format = Annotated[int, Field(ge=1, le=FORMAT), NOT_A_BOOLEAN]
SizeText = Annotated[
    str,
    matching(r"^\s*\d+(\.\d+)?\s*([KMGTkmgt]([iI]?[bB])?)\s*$", "a size such as 40GiB or 480GB"),
]
Size = Annotated[int, BeforeValidator(parse_size, json_schema_input_type=SizeText), BARE_NUMBER]


def size_between(minimum: int, maximum: int) -> BeforeValidator:
    """Return a validator for a size between two limits in bytes."""

    def validate(value: Any) -> int:  # noqa: ANN401 - raw YAML scalar
        size = parse_size(value, minimum)
        if size > maximum:
            raise ValueError(f"{value!r} is too large; the maximum is {format_size(maximum)}")
        return size

    return BeforeValidator(validate, json_schema_input_type=SizeText)


def schema_pattern(pattern: str, description: str) -> Any:  # noqa: ANN401 - pydantic's FieldInfo
    """Add a pattern to the JSON Schema only; the type's validator gives better errors."""
    PATTERNS[pattern] = description
    return Field(json_schema_extra={"pattern": pattern})


_DOMAIN_PATTERN: Final = r"^[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9-]+)*\.?$"
HostName = Annotated[
    str,
    AfterValidator(_validate_host_name),
    schema_pattern(r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$", "a short host name"),
]
DomainName = Annotated[
    str, AfterValidator(_validate_domain), schema_pattern(_DOMAIN_PATTERN, "a DNS domain")
]
HostOrAddress = Annotated[
    str,
    AfterValidator(_validate_host_or_ip),
    schema_pattern(r"^[A-Za-z0-9][A-Za-z0-9.:-]*$", "a DNS name or an address"),
]
Mac = Annotated[
    str,
    AfterValidator(_validate_mac),
    schema_pattern(r"^[0-9A-Fa-f]{2}([:-][0-9A-Fa-f]{2}){5}$", "a MAC address"),
]
FatLabel = Annotated[
    str,
    AfterValidator(_validate_fat_label),
    schema_pattern(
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
Url = Annotated[str, AfterValidator(_validate_url), schema_pattern("^https?://", "a web address")]
HttpsUrl = Annotated[
    str,
    AfterValidator(_validate_https_url),
    schema_pattern("^https://", "a web address with https"),
]
#: An https URL that may contain ``{major}`` and ``{arch}``.
RepositoryUrl = Annotated[
    str,
    AfterValidator(_validate_repository_url),
    schema_pattern("^https://", "a web address with https"),
]
#: A user name that useradd accepts on every release.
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
VolumeName = Annotated[str, matching(*forms.VOLUME_NAME)]
SectionName = Annotated[str, matching(*forms.SECTION_NAME)]
MountPoint = Annotated[str, matching(*forms.MOUNT_POINT)]


class Role(StrEnum):
    """What a node does in the site."""

    CONTROL = "control"
    HYPERVISOR = "hypervisor"
    CACHE = "cache"
