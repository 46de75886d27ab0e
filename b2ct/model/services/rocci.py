"""Section ``rocci``: rOCCI-server, for clients that support only the OCCI API."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from b2ct.model.networks.addresses import AnySubnet
from b2ct.model.types import NOT_A_BOOLEAN, HostName, HttpsUrl, Model


class Rocci(Model):
    """rOCCI-server 2.0 of 2017, on the front-end; off unless enabled.

    Most sites should not use it: see docs/core/set-up-rocci.md.
    """

    enabled: bool = Field(False, description="Whether to set up rOCCI-server")
    node: HostName | None = Field(
        None, description="Control node that runs it; default: the first. In an HA pair, both do"
    )
    keystone: HttpsUrl | None = Field(None, description="URL of the Keystorm token service, if any")
    port: Annotated[int, Field(ge=1024, le=65535), NOT_A_BOOLEAN] = Field(
        11443, description="TCP port, served over TLS"
    )
    clients: tuple[AnySubnet, ...] = Field(
        (), description="Networks that may use it, besides the service network"
    )
