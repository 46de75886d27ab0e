"""Section ``usage``: what the virtual machines have used, and who is told."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import DAYS
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.model.types import NOT_A_BOOLEAN, DomainName, Model, matching

#: The folder of the store, on the active front-end.
STORE_FOLDER: Final = f"{ONEADMIN_HOME}/b2ct"
MONTH: Final = r"^2[0-9]{3}-(0[1-9]|1[0-2])$"
_Name = Annotated[
    str, matching(r"^[A-Za-z0-9][A-Za-z0-9_.-]*$", "a name of letters, digits, _, . and -", 255)
]
_File = Annotated[str, matching(r"^(/[A-Za-z0-9_.+-]+)+$", "a path from /, without blanks")]


class Apel(Model):
    """Cloud accounting records for EGI, sent nightly by APEL's ssmsend."""

    site: _Name = Field(description="The site's name in EGI's configuration database")
    server: DomainName = Field(description="EGI's message service")
    since: Annotated[str, matching(MONTH, "a month such as 2027-01")] = Field(
        description="First month to report; it must not have been reported by another program"
    )
    organisations: dict[CloudName, _Name] = Field(
        min_length=1, description="OpenNebula groups to report, each with its VO name"
    )
    hepscore: Annotated[float, Field(gt=0, lt=10000, strict=True)] | None = Field(
        None, description="HEPscore23 per virtual CPU"
    )
    certificate: _File = Field(
        "/etc/grid-security/hostcert-ssm.pem",
        description="File on the control nodes with the certificate registered at EGI",
    )
    key: _File = Field(
        "/etc/grid-security/hostkey-ssm.pem", description="Its private key, readable by oneadmin"
    )


class Usage(Model):
    """Accounting of wall time, CPU time and memory for all VMs, on the front-end."""

    purge_after_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] | None = Field(
        None,
        description="Days until terminated, accounted VMs are purged from OpenNebula's database;"
        " default: never",
    )
    apel: Apel | None = Field(None, description="APEL reporting to EGI; off by default")
