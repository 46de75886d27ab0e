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
    """Cloud records for EGI's accounting, which APEL's ssmsend sends each night."""

    site: _Name = Field(description="The site's name in EGI's configuration database")
    server: DomainName = Field(description="The message service, as EGI names it")
    since: Annotated[str, matching(MONTH, "a month such as 2027-01")] = Field(
        description="The first month to report; no other program may have reported it"
    )
    organisations: dict[CloudName, _Name] = Field(
        min_length=1, description="The groups of OpenNebula to report, each with its VO's name"
    )
    hepscore: Annotated[float, Field(gt=0, lt=10000, strict=True)] | None = Field(
        None, description="HEPscore23 of one virtual processor"
    )
    certificate: _File = Field(
        "/etc/grid-security/hostcert-ssm.pem",
        description="The certificate that EGI knows, as a file on the control nodes",
    )
    key: _File = Field(
        "/etc/grid-security/hostkey-ssm.pem", description="Its key, which oneadmin can read"
    )


class Usage(Model):
    """The front-end counts the wall time, CPU time and memory of all virtual machines."""

    purge_after_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] | None = Field(
        None,
        description="Days after their end at which counted machines are erased from OpenNebula's"
        " database; never if absent",
    )
    apel: Apel | None = Field(None, description="Reports to EGI; none if absent")
