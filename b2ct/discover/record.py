"""The record of a server, as the installer USB key writes it and ``b2ct discover`` reads it."""

from __future__ import annotations

import json
import re
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import TYPE_CHECKING, Annotated, Final

from pydantic import AfterValidator, ConfigDict, Field, ValidationError

from b2ct.documents.yaml_path import dotted
from b2ct.errors import Problem, ProblemsError
from b2ct.model import DiskType, Role
from b2ct.model.types import PATTERNS, DeviceName, HostName, Mac, Model

if TYPE_CHECKING:
    from pydantic_core import ErrorDetails

#: The format version. It changes only when a key changes its meaning, not when keys are added.
FORMAT: Final = 1
_FORMAT_KEY: Final = "b2ct_server"
#: Dummy serial numbers that manufacturers leave in the firmware. Texts with spaces are dummies too.
#: Dell's service tags, seven characters without vowels, need not have a digit.
_PLACEHOLDER_SERIAL: Final = re.compile(
    r"(?![B-DF-HJ-NP-TV-Z]{7}$)\D*|0?123456789\w?|(\w)\1*", re.ASCII
)


def _replace_unprintable(value: str) -> str:
    return "".join(char if char.isprintable() else "?" for char in value)


#: Text that is safe to print to the terminal, and to put into comments in site.yml.
Text = Annotated[str, AfterValidator(_replace_unprintable)]


class _Recorded(Model):
    # A USB key from a newer b2ct may write additional keys.
    model_config = ConfigDict(extra="ignore")


class RecordedNic(_Recorded):
    """A NIC. ``switch`` and ``port`` say where it is connected; they are empty if unknown."""

    name: DeviceName
    mac: Mac
    link: bool = False
    switch: Text = ""
    port: Text = ""


class RecordedDisk(_Recorded):
    """A fixed disk that the installer found in a server. ``size`` is in bytes.

    ``shared`` is the reason why other servers may be using the disk, or empty if there is none.
    """

    name: str
    type: DiskType
    size: Annotated[int, Field(gt=0)]
    model: Text = ""
    serial: Text = ""
    by_path: Text = ""
    shared: Text = ""


class ServerRecord(_Recorded):
    """A server that has booted from an installer USB key, or that appears in a server list.

    ``node`` is the node name from the list. ``board`` is the address of the server's BMC.
    """

    number: Annotated[int, Field(gt=0, lt=10**6)]
    node: HostName | None = None
    model: Text = ""
    serial: Text = ""
    firmware: Text = ""
    processor: Text = ""
    threads: int = 0
    memory_mib: int = 0
    board: Text = ""
    cards: Annotated[tuple[RecordedNic, ...], Field(min_length=1)]
    disks: tuple[RecordedDisk, ...] = ()

    @property
    def macs(self) -> dict[str, str]:
        """The MAC address of each NIC, by name."""
        return {nic.name: nic.mac for nic in self.cards}

    @property
    def own_disks(self) -> tuple[RecordedDisk, ...]:
        """The disks that no other server can be using."""
        return tuple(disk for disk in self.disks if not disk.shared)

    @property
    def usable_serial(self) -> str:
        """The serial number; empty if the manufacturer has left a placeholder."""
        is_well_formed = " " not in self.serial and len(self.serial) <= 64
        return (
            self.serial if is_well_formed and not _PLACEHOLDER_SERIAL.fullmatch(self.serial) else ""
        )

    def problem(self, message: str, hint: str) -> Problem:
        """Return a problem that names this server by its number."""
        return Problem(f"server {self.number}", 0, message, hint)


class ListedServer(ServerRecord):
    """A server from a list, which may know it only by its serial number.

    ``empty_cards`` names the NICs whose MAC address cell is empty, and ``nic_labels`` says what the
    list calls each NIC. ``hardware`` is its kind of hardware, in the admin's words. ``domain``,
    ``subnets``, ``gateway``, ``name_servers`` and ``vlan`` serve to write a new site, as does
    ``address_nic``, the NIC in whose row its first address is.
    """

    cards: tuple[RecordedNic, ...] = ()
    file: str = Field(exclude=True)
    line: int
    roles: tuple[Role, ...] = ()
    addresses: tuple[IPv4Address | IPv6Address, ...] = ()
    empty_cards: tuple[str, ...] = Field((), exclude=True)
    nic_labels: dict[str, str] = Field({}, exclude=True)
    hardware: Text = Field("", exclude=True)
    address_nic: str = Field("", exclude=True)
    domain: str = Field("", exclude=True)
    subnets: tuple[IPv4Network | IPv6Network, ...] = Field((), exclude=True)
    gateway: IPv4Address | IPv6Address | None = Field(None, exclude=True)
    name_servers: tuple[IPv4Address | IPv6Address, ...] = Field((), exclude=True)
    vlan: int | None = Field(None, exclude=True)

    def problem(self, message: str, hint: str) -> Problem:
        """Return a problem that points to this server's line in the list."""
        return Problem(self.file, self.line, message, hint)


def parse_record(text: str, file: str) -> ServerRecord:
    """Parse and validate a server's JSON record; ``file`` is its name in error messages.

    :raises ProblemsError: with every problem of the record.
    """
    retry_hint = "boot the server from the USB key again, or remove this file"
    try:
        data = json.loads(text)
    except (ValueError, RecursionError) as error:
        line = error.lineno if isinstance(error, json.JSONDecodeError) else 0
        raise ProblemsError([Problem(file, line, "this record is not whole", retry_hint)]) from None
    version = data.get(_FORMAT_KEY) if isinstance(data, dict) else None
    if not isinstance(version, int):
        raise ProblemsError([Problem(file, 0, "this is not the record of a server", retry_hint)])
    if version > FORMAT:
        hint = "update b2ct to the version that built the USB key"
        message = f"this record has the newer format {version}; this b2ct reads format {FORMAT}"
        raise ProblemsError([Problem(file, 0, message, hint)])
    try:
        return ServerRecord.model_validate(data)
    except ValidationError as error:
        raise ProblemsError(
            Problem(file, 0, f"{dotted(detail['loc'])}: {_validation_message(detail)}", retry_hint)
            for detail in error.errors(include_url=False)
            # Skip "too short" for a list that is empty only because its entries are invalid.
            if detail["type"] != "too_short" or not detail["input"]
        ) from None


def _validation_message(error: ErrorDetails) -> str:
    """Return a readable message for one pydantic validation error."""
    context = error.get("ctx", {})
    if error["type"] == "value_error":
        return str(context["error"])
    if error["type"] == "too_short":
        return "there is none"
    bad_value = repr(str(error["input"])[:60])
    if expected := PATTERNS.get(context.get("pattern", "")):
        return f"{bad_value} is not valid: write {expected}"
    return f"{bad_value}: {error['msg']}"
