"""Section ``jail``: new virtual machines have almost no network until they pass a check."""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS, MINUTES
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.types import NOT_A_BOOLEAN, Model, Url, matching

_Package = Annotated[str, matching(r"^[A-Za-z0-9][A-Za-z0-9._+-]*$", "the name of a package")]


class Jail(Model):
    """On these networks, a new machine reaches only mirrors, and only the scanner reaches it."""

    networks: tuple[CloudName, ...] = Field(min_length=1, description="Virtual networks")
    check: Annotated[str, matching(r"^\s*[^\s\x00][^\x00]*$", "a shell script")] = Field(
        description="Shell script that the front-end runs for each $ADDRESS of a jailed machine;"
        " exit code 0 frees the machine"
    )
    packages: tuple[_Package, ...] = Field(
        (), description="Packages that the check needs on the front-end, such as nmap"
    )
    check_minutes: Annotated[int, Field(ge=1, le=240), NOT_A_BOOLEAN, MINUTES] = Field(
        10, description="After this time, a check has failed"
    )
    mirrors: tuple[Url, ...] | None = Field(
        None,
        description="Servers that a jailed machine reaches; those of install.mirrors if absent",
    )
    scanners: tuple[IPv4Address, ...] = Field(
        (), description="Addresses besides the front-end's that reach a jailed machine"
    )
    off_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        30, description="A machine that was off for so long returns to the jail"
    )
