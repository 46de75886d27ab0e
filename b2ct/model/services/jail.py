"""Section ``jail``: quarantine. New VMs have almost no network until they pass a check."""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS, MINUTES
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.types import NOT_A_BOOLEAN, Model, Url, matching

_Package = Annotated[str, matching(r"^[A-Za-z0-9][A-Za-z0-9._+-]*$", "the name of a package")]


class Jail(Model):
    """Quarantine: a new VM on these networks reaches only mirrors, and only scanners reach it."""

    networks: tuple[CloudName, ...] = Field(min_length=1, description="Virtual networks")
    check: Annotated[str, matching(r"^\s*[^\s\x00][^\x00]*$", "a shell script")] = Field(
        description="Script that the front-end runs for each $ADDRESS of a quarantined VM, with sh"
        " or its #! line; exit code 0 releases the VM"
    )
    packages: tuple[_Package, ...] = Field(
        (), description="Packages that the check needs on the front-end, such as nmap"
    )
    check_minutes: Annotated[int, Field(ge=1, le=240), NOT_A_BOOLEAN, MINUTES] = Field(
        10, description="Minutes until a check times out and fails"
    )
    mirrors: tuple[Url, ...] | None = Field(
        None,
        description="Servers that a quarantined VM may reach; default: those in install.mirrors",
    )
    scanners: tuple[IPv4Address, ...] = Field(
        (), description="Addresses that may reach a quarantined VM, besides the front-end's"
    )
    off_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        30, description="Days powered off after which a VM is quarantined again"
    )
