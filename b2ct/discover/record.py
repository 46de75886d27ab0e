"""The record of a server, as the install key writes it and ``b2ct discover`` reads it."""

from __future__ import annotations

import json
import re
from ipaddress import IPv4Address, IPv6Address
from typing import TYPE_CHECKING, Annotated, Final

from pydantic import AfterValidator, ConfigDict, Field, ValidationError

from b2ct.documents.yaml_path import dotted
from b2ct.errors import Problem, ProblemsError
from b2ct.model import DiskType, Role
from b2ct.model.types import PATTERNS, DeviceName, HostName, Mac, Model

if TYPE_CHECKING:
    from pydantic_core import ErrorDetails

#: The version of the format. It changes when a key gets another meaning, not for further keys.
FORMAT: Final = 1
_FORMAT_KEY: Final = "b2ct_server"
#: What manufacturers leave in place of a serial number, besides texts with blanks.
_PLACEHOLDER: Final = re.compile(r"\D*|0?123456789\w?|(\w)\1*", re.ASCII)


def _on_one_line(value: str) -> str:
    return "".join(letter if letter.isprintable() else "?" for letter in value)


#: Text that goes to the terminal and into comments of the site file.
Text = Annotated[str, AfterValidator(_on_one_line)]


class _Recorded(Model):
    # A newer key may write more.
    model_config = ConfigDict(extra="ignore")


class RecordedCard(_Recorded):
    """A network card. ``switch`` and ``port`` are what it is connected to; empty if unknown."""

    name: DeviceName
    mac: Mac
    link: bool = False
    switch: Text = ""
    port: Text = ""


class RecordedDisk(_Recorded):
    """A fixed disk. ``shared`` says why other machines may be using it; ``size`` is in bytes."""

    name: str
    type: DiskType
    size: Annotated[int, Field(gt=0)]
    model: Text = ""
    serial: Text = ""
    by_path: Text = ""
    shared: Text = ""


class ServerRecord(_Recorded):
    """A server that was booted from an install key, or a line of a list.

    ``node`` is the name that a list gives it. ``board`` is the address of its management board.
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
    cards: Annotated[tuple[RecordedCard, ...], Field(min_length=1)]
    disks: tuple[RecordedDisk, ...] = ()

    @property
    def macs(self) -> dict[str, str]:
        """MAC address of each card, by name."""
        return {card.name: card.mac for card in self.cards}

    @property
    def own_disks(self) -> tuple[RecordedDisk, ...]:
        """The disks that no other machine can be using."""
        return tuple(disk for disk in self.disks if not disk.shared)

    @property
    def usable_serial(self) -> str:
        """The serial number; empty if the manufacturer has left a placeholder."""
        plain = " " not in self.serial and len(self.serial) <= 64
        return self.serial if plain and not _PLACEHOLDER.fullmatch(self.serial) else ""

    def problem(self, message: str, hint: str) -> Problem:
        """Return a problem of this server."""
        return Problem(f"server {self.number}", 0, message, hint)


class ListedServer(ServerRecord):
    """A server of a list. ``empty_cards`` have a cell there, but no MAC address in it."""

    file: str = Field(exclude=True)
    line: int
    roles: tuple[Role, ...] = ()
    addresses: tuple[IPv4Address | IPv6Address, ...] = ()
    empty_cards: tuple[str, ...] = Field((), exclude=True)

    def problem(self, message: str, hint: str) -> Problem:
        """Return a problem of this server, at its line."""
        return Problem(self.file, self.line, message, hint)


def parse_record(text: str, file: str) -> ServerRecord:
    """Read a record.

    :param file: name for the messages.
    :raises ProblemsError: everything that is wrong with it.
    """
    again = "boot the server from the USB key again, or remove this file"
    try:
        data = json.loads(text)
    except (ValueError, RecursionError) as error:
        line = error.lineno if isinstance(error, json.JSONDecodeError) else 0
        raise ProblemsError([Problem(file, line, "this record is not whole", again)]) from None
    version = data.get(_FORMAT_KEY) if isinstance(data, dict) else None
    if not isinstance(version, int):
        raise ProblemsError([Problem(file, 0, "this is not the record of a server", again)])
    if version > FORMAT:
        hint = "update b2ct to the version that built the USB key"
        message = f"this record has the newer format {version}; this b2ct reads format {FORMAT}"
        raise ProblemsError([Problem(file, 0, message, hint)])
    try:
        return ServerRecord.model_validate(data)
    except ValidationError as error:
        raise ProblemsError(
            Problem(file, 0, f"{dotted(one['loc'])}: {_message(one)}", again)
            for one in error.errors(include_url=False)
            # Without its wrong entries, which are reported, a list may be empty.
            if one["type"] != "too_short" or not one["input"]
        ) from None


def _message(error: ErrorDetails) -> str:
    context = error.get("ctx", {})
    if error["type"] == "value_error":
        return str(context["error"])
    if error["type"] == "too_short":
        return "there is none"
    given = repr(str(error["input"])[:60])
    if expected := PATTERNS.get(context.get("pattern", "")):
        return f"{given} is not valid: write {expected}"
    return f"{given}: {error['msg']}"
