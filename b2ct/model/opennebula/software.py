"""Section ``opennebula``: the OpenNebula installation."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from b2ct.model.marks import PERCENT
from b2ct.model.opennebula.cloud import CloudObjects, CloudUser
from b2ct.model.opennebula.lines import ReleaseLine, line_of
from b2ct.model.types import (
    NOT_A_BOOLEAN,
    DomainName,
    Fingerprint,
    HttpsUrl,
    VaultName,
    matching,
)

_PUBLIC_REPOSITORY: Final = "https://downloads.opennebula.io/repo"


class OpenNebulaDatabase(StrEnum):
    """What oned keeps its data in."""

    SQLITE = "sqlite"
    MARIADB = "mariadb"


_Value = str | int | float
#: The oned.conf settings that b2ct derives from site.yml; ``settings`` must not override them.
RESERVED_SETTINGS: Final = ("DB", "FEDERATION", "GRPC_LISTEN_ADDRESS", "LISTEN_ADDRESS", "PORT")
_Attribute = Annotated[
    str, matching(r"^[A-Z][A-Z0-9_]*$", "a name in capital letters, as oned.conf has it")
]
_ImageSource = Annotated[
    str,
    matching(
        r"^(https?://[^\s@{}]+|[A-Za-z0-9.-]+|[0-9a-fA-F:.]+(/\d{1,3})?)$",
        "a host name, an address, a subnet, or a URL without a password",
    ),
]
_Setting = _Value | dict[_Attribute, _Value]


class OpenNebula(CloudObjects):
    """The OpenNebula installation and its objects."""

    version: Annotated[str, matching(r"^(6\.10|7\.\d{1,2})$", "6.10 or 7.x")] = Field(
        "7.0", description="Release line: 6.10, 7.0, 7.2 or 7.4; `b2ct new` writes 7.4"
    )
    repository: HttpsUrl = Field(
        _PUBLIC_REPOSITORY, description="Base URL of the package repository"
    )
    repository_login: VaultName | None = Field(
        None,
        description="Vault variable with the repository's user:password, such as a subscription"
        " token",
    )
    gpg_key: HttpsUrl = Field(
        "https://downloads.opennebula.io/repo/repo2.key",
        description="URL of the repository's signing key",
    )
    gpg_fingerprint: Fingerprint = Field(
        "0B2D385C7C9304B11A0367B905A05927906DC27C",
        description="Fingerprint of that key; any other key is refused",
    )
    database: OpenNebulaDatabase = Field(
        OpenNebulaDatabase.MARIADB,
        description="mariadb, or sqlite for small tests; choose before the first start",
    )
    names: tuple[DomainName, ...] = Field(
        (), description="Additional DNS names of the web interface, the main one first"
    )
    settings: dict[_Attribute, _Setting | tuple[_Setting, ...]] = Field(
        default_factory=dict,
        description="Overrides for oned.conf, such as LOG: {SYSTEM: file}; use a list for a"
        " repeatable attribute",
    )
    starts_per_host: Annotated[int, Field(ge=1, le=64), NOT_A_BOOLEAN] | None = Field(
        None,
        description="Concurrent VM starts per hypervisor; default: 8 for up to 16 hypervisors, 4"
        " up to 32, 2 up to 64, otherwise 1",
    )
    image_cache_percent: Annotated[int, Field(ge=0, le=50), NOT_A_BOOLEAN, PERCENT] | None = Field(
        None,
        description="Share of a hypervisor's disk for caching images; default: 10 if the site has"
        " workers, otherwise 0",
    )
    image_sources: tuple[_ImageSource, ...] = Field(
        (),
        description="Host names, addresses, subnets or URLs from which images may be downloaded"
        " although they are private or in the site's networks",
    )
    upload_limit_gib: Annotated[int, Field(ge=0, le=1 << 20), NOT_A_BOOLEAN] = Field(
        50, description="GiB that browser uploads may take together until they are imported"
    )
    isolate_vms: bool | None = Field(
        None,
        description="Whether hypervisors keep VMs from the nodes, the site's equipment and private"
        " addresses; if absent, they do, but a deployment stops before it cuts off existing VMs",
    )
    fence_failed_hosts: bool | None = Field(
        None,
        description="Whether the front-end fences failed hypervisors and relaunches their VMs that"
        " have B2CT_RELAUNCH; if absent, only a cloud that is first deployed with a SAN does",
    )
    allow_list: dict[str, str] = Field(
        default_factory=dict,
        description="More that ordinary users may send: attributes with the form of their value,"
        " such as `vm/NIC/MTU: int`, and methods, such as `one.host.update: user`",
    )
    server_accounts: dict[CloudUser, Literal["server_cipher", "server_x509"]] = Field(
        default_factory=dict,
        description="Accounts that bypass the guard to act for any user, such as a portal's, each"
        " with its driver. Every group administrator can then act as oneadmin",
    )

    @property
    def line(self) -> ReleaseLine:
        """The facts about the release line that ``version`` selects."""
        return line_of(self.version)

    @property
    def has_own_repository(self) -> bool:
        """Whether the packages come from a repository other than OpenNebula's public one."""
        return self.repository != _PUBLIC_REPOSITORY
