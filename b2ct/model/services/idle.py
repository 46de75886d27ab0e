"""Section ``idle``: handling of idle VMs, and of VMs that have been off for a long time."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import BITS, DAYS, MINUTES, PER_HOUR, PERCENT
from b2ct.model.services.monitoring import MailServer
from b2ct.model.types import NOT_A_BOOLEAN, DomainName, Model, Size, matching

_TIME_PATTERN: Final = "([01]?[0-9]|2[0-3]):[0-5][0-9]"


class IdleAction(StrEnum):
    """What happens to an idle VM."""

    REPORT = "report"
    TELL = "tell"
    UNDEPLOY = "undeploy"


class OwnerMail(MailServer):
    """Mail to VM owners, at their EMAIL attribute in OpenNebula."""

    domain: DomainName | None = Field(None, description="Mail domain for users without EMAIL")


class Wake(Model):
    """Wake VMs that have long been off, so that they can update themselves."""

    window: Annotated[
        str, matching(rf"^{_TIME_PATTERN} ?- ?{_TIME_PATTERN}$", "two times such as 22:00-05:00")
    ] = Field(description="Daily window for waking, in the site's time zone")
    after_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        30, description="Days that a VM must have been off"
    )
    minutes: Annotated[int, Field(ge=5, le=720), NOT_A_BOOLEAN, MINUTES] = Field(
        90, description="Minutes that each VM runs"
    )
    at_once: Annotated[int, Field(ge=1, le=1000), NOT_A_BOOLEAN] = Field(
        3, description="Maximum number of VMs awake at once"
    )

    @property
    def span(self) -> tuple[int, int]:
        """The start of the window in minutes after midnight, and its length in minutes."""
        times = (clock_time.split(":") for clock_time in self.window.split("-"))
        start, end = (int(hour) * 60 + int(minute) for hour, minute in times)
        return start, (end - start) % (24 * 60)


class Idle(Model):
    """Detects idle VMs from the measurements of the ``usage`` section."""

    action: IdleAction = Field(
        IdleAction.REPORT,
        description="report: b2ct idle lists them; tell: also mail their owners; undeploy: also"
        " undeploy them after grace_days",
    )
    # ``days`` plus ``grace_days`` stay below the 100 days for which the measurements are kept.
    days: Annotated[int, Field(ge=1, le=60), NOT_A_BOOLEAN, DAYS] = Field(
        14, description="Days without a busy hour before a VM counts as idle"
    )
    grace_days: Annotated[int, Field(ge=1, le=30), NOT_A_BOOLEAN, DAYS] = Field(
        7, description="Days between the mail and undeploying"
    )
    cpu_percent: Annotated[int, Field(ge=1, le=50), NOT_A_BOOLEAN, PERCENT] = Field(
        5, description="An hour is busy above this percentage of one CPU"
    )
    network_per_hour: Annotated[Size, PER_HOUR, BITS] = Field(
        20 << 20, description="An hour is also busy above this amount of traffic"
    )
    keep_free_percent: Annotated[int, Field(ge=1, le=99), NOT_A_BOOLEAN, PERCENT] = Field(
        20, description="Share of the front-end's file system that undeploying must leave free"
    )
    mail: OwnerMail | None = Field(
        None,
        description="Mail server; required for tell and undeploy. Each mail has one plain"
        " recipient, and names the account and its VMs",
    )
    wake: Wake | None = Field(None, description="Wake VMs for updates; off by default")
