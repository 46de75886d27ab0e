"""Section ``monitoring``: metrics, alerts, the status page, and checks for Nagios."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.marks import DAYS, PERCENT
from b2ct.model.networks.addresses import AnyAddress, AnySubnet
from b2ct.model.types import NOT_A_BOOLEAN, Model, matching

_Percent = Annotated[int, Field(ge=1, le=99), NOT_A_BOOLEAN, PERCENT]
_MailAddress = Annotated[str, matching(r"^[A-Za-z0-9._+=-]+@[A-Za-z0-9.-]+$", "a mail address")]


class MailServer(Model):
    """A server through which mail is sent."""

    server: Annotated[
        str, matching(r"^([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\]):[0-9]{1,5}$", "a host and its port")
    ] = Field(description="The mail server, such as smtp.example.org:587")
    sender: _MailAddress | None = Field(
        None, description="Sender address; default: b2ct@ the site's domain"
    )
    user: Annotated[str, matching(r"^[!-~]+$", "a name without blanks")] | None = Field(
        None, description="SMTP user, if required; the password is vault_mail_password"
    )
    tls: bool = Field(True, description="Whether STARTTLS is required; port 465 always uses TLS")

    @property
    def encrypted(self) -> bool:
        """Whether mail is always sent over TLS."""
        return self.tls or self.server.endswith(":465")


class Mail(MailServer):
    """Recipients and mail server for alerts."""

    to: tuple[_MailAddress, ...] = Field(min_length=1, description="The recipients")


class Monitoring(Model):
    """Exporters on every node; Prometheus, alerts and a status page on the control nodes."""

    enabled: bool = Field(
        False, description="Whether to set up monitoring. On EL the packages come from EPEL"
    )
    readers: tuple[AnySubnet, ...] = Field(
        (), description="Networks that may read the status page, besides the service network"
    )
    nagios: tuple[AnyAddress, ...] = Field(
        (),
        description="Nagios servers that may query the nodes over NRPE; without any, NRPE is off",
    )
    mail: Mail | None = Field(None, description="Send alerts by mail; off by default")
    webhook: (
        Annotated[
            str,
            matching(
                r"^(https?://[^\s@]+|vault_[a-z0-9_]+)$",
                "an address without credentials, or the name of a variable of vault.yml that "
                "holds the address",
            ),
        ]
        | None
    ) = Field(
        None,
        description="URL that receives Alertmanager's JSON, or a vault variable that holds it",
    )
    retention_days: Annotated[int, Field(ge=1, le=3650), NOT_A_BOOLEAN, DAYS] = Field(
        90, description="Days to keep metrics"
    )
    disk_percent: _Percent = Field(90, description="Alert when a file system is fuller than this")
    squid_hit_percent: _Percent = Field(
        20, description="Alert when a cache's hit rate is below this"
    )
    certificate_days: Annotated[int, Field(ge=1, le=365), NOT_A_BOOLEAN, DAYS] = Field(
        21, description="Alert this many days before a certificate expires"
    )
