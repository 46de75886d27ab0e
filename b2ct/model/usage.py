"""Section ``usage``: what the virtual machines have used, and who is told."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final

from pydantic import Field

from b2ct.model.cloud import CloudName
from b2ct.model.marks import DAYS
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.model.proxy import is_among
from b2ct.model.service import Service
from b2ct.model.types import NOT_A_BOOLEAN, DomainName, Model, Role, matching

if TYPE_CHECKING:
    from b2ct.model.resolved import ResolvedNode
    from b2ct.model.site import Site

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


class Usage(Service):
    """The front-end counts the wall time, CPU time and memory of all virtual machines."""

    purge_after_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] | None = Field(
        None,
        description="Days after their end at which counted machines are erased from OpenNebula's"
        " database; never if absent",
    )
    apel: Apel | None = Field(None, description="Reports to EGI; none if absent")

    def members(self, site: Site) -> tuple[str, ...]:
        """Return the control nodes; OpenNebula copies the probe to the hypervisors."""
        return site.with_role(Role.CONTROL)

    def variables(self, site: Site, node: ResolvedNode) -> dict[str, Any]:
        """Return the section's keys, and the proxy on the way to APEL."""
        apel, proxy = self.apel, site.site.proxy
        variables = {
            "purge_after_days": self.purge_after_days or 0,
            "apel": apel.model_dump(mode="json", exclude_none=True) if apel else {},
        }
        if apel and proxy and not is_among(f"//{apel.server}", (site.site.domain, *proxy.direct)):
            variables["proxy"] = proxy.url
        return variables
