"""Section ``site``: settings for every node of the site."""

from __future__ import annotations

import re
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from b2ct.model.networks.addresses import AnyAddress
from b2ct.model.nodes.own_steps import Playbooks
from b2ct.model.nodes.proxy import AnyProxy, CaCertificates
from b2ct.model.nodes.public_keys import SshKey
from b2ct.model.nodes.risks import Risk
from b2ct.model.types import (
    NOT_IN_INSTALL_FILES,
    DomainName,
    FatLabel,
    HostName,
    HostOrAddress,
    Model,
    UserName,
    matching,
    section,
)


class Admin(Model):
    """A site administrator, with a sudo account on every node."""

    name: UserName = Field(description="Login name")
    full_name: Annotated[
        str,
        matching(
            rf"^[^:\"\\$`{NOT_IN_INSTALL_FILES}]*$",
            "a name on one line, without tab, colon, double quotes, braces, $, ` and backslash",
        ),
    ] = Field("", description="Name and contact, for the account's comment field")
    ssh_keys: tuple[SshKey, ...] = Field(
        min_length=1, description="SSH public keys, as in an id_*.pub or authorized_keys file"
    )


class Dns(Model):
    """Name servers and search domains."""

    servers: tuple[AnyAddress, ...] = Field(min_length=1, description="Name server addresses")
    search: tuple[DomainName, ...] = Field(
        (), description="Search domains; default: the site's domain"
    )


def _refuse_several_layouts(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Refuse XKB's ``us,ru``, and name the one layout to write."""
    layouts = re.findall(r"[\w-]+", value) if isinstance(value, str) and "," in value else []
    if layouts:
        layout = next((name for name in layouts if name != "us"), "us")
        raise ValueError(
            f"{value!r} names several layouts; write {layout}: b2ct adds us to a layout without"
            " Latin letters"
        )
    return value


class General(Model):
    """Settings for all nodes."""

    name: HostName = Field(description="Short name of the site; also names its media")
    domain: DomainName = Field(description="DNS domain of all nodes")
    label: FatLabel = Field(
        "B2CT", description="Volume label of the site's USB keys and ISOs, 11 characters at most"
    )
    timezone: str = Field("Etc/UTC", description="IANA time zone, such as Europe/Rome")
    keyboard: Annotated[
        str,
        matching(
            r"^[a-z]{2,12}(?:[-_][A-Za-z0-9_-]+)?$", "a keyboard such as us, it or de-nodeadkeys"
        ),
        BeforeValidator(_refuse_several_layouts),
    ] = Field("us", description="Console keyboard, such as us, it or de-nodeadkeys")
    language: Annotated[
        str,
        matching(
            r"^[a-z]{2,3}_[A-Z]{2}(?:\.UTF-8)?(?:@[a-z]+)?$",
            "a locale such as en_US.UTF-8 or it_IT.UTF-8",
        ),
    ] = Field("en_US.UTF-8", description="System locale")
    playbooks: Playbooks = section(Playbooks, "Custom playbooks")
    admins: tuple[Admin, ...] = Field(min_length=1, description="Site administrators")
    dns: Dns = Field(description="Name servers and search domains")
    time_servers: tuple[HostOrAddress, ...] = Field(
        min_length=1, description="NTP servers, names or addresses"
    )
    proxy: AnyProxy | None = Field(
        None, description="HTTP proxy for all external downloads: a section, or just its URL"
    )
    trust: tuple[CaCertificates, ...] = Field(
        (), description="Additional CAs: PEM files next to site.yml, or PEM text"
    )
    accepted_risks: tuple[Risk, ...] = Field(
        (), description="Unsafe choices to set up anyway; `b2ct check` explains and names each"
    )

    @property
    def search_domains(self) -> tuple[str, ...]:
        """The DNS search domains of all nodes; by default the site's domain."""
        return self.dns.search or (self.domain,)
