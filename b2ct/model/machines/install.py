"""Section ``install``: what the media put on a machine."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from b2ct.model.machines.kernel import SerialConsole
from b2ct.model.machines.own_steps import OwnFile
from b2ct.model.machines.releases import Family, Release, ReleaseId
from b2ct.model.marks import SECONDS
from b2ct.model.types import (
    NOT_A_BOOLEAN,
    MinisignKey,
    Model,
    RepositoryUrl,
    SectionName,
    Url,
    VaultName,
    matching,
)


class Question(StrEnum):
    """What the text dialog asks on a machine that the site file does not know."""

    ROLE = "role"
    HOSTNAME = "hostname"
    NETWORK = "network"
    DISK = "disk"


_Component = Annotated[
    str, matching(r"^[A-Za-z0-9][A-Za-z0-9._/-]*$", "a name such as stable or main")
]
_Suite = Annotated[
    str, matching(r"^(\.?/|[A-Za-z0-9][A-Za-z0-9._/-]*)$", "a name such as stable, or ./")
]


class UrlType(StrEnum):
    """The options of dnf.conf(5) that take a repository's address."""

    BASEURL = "baseurl"
    METALINK = "metalink"
    MIRRORLIST = "mirrorlist"

    @classmethod
    def of(cls, url: str) -> UrlType:
        """Return what an address is by its words, as the distributions' lists are named."""
        host, _, path = url.partition("?")[0].partition("//")[2].partition("/")
        if re.search(r"(^|[/.])metalink(\.xml)?/?$", path):
            return cls.METALINK
        if not path:
            return cls.MIRRORLIST if host.startswith("mirrorlist.") else cls.BASEURL
        return cls.MIRRORLIST if re.search(r"(^|/)mirrorlist(\.\w+)?(/|$)", path) else cls.BASEURL


class Repository(Model):
    """A package repository that is configured on installed machines, always verified.

    ``{major}`` and ``{arch}`` in the addresses stand for the release's major number and
    its architecture.
    """

    name: SectionName = Field(description="Name of the repository's file on the machines")
    url: RepositoryUrl = Field(description="Address of the repository; TLS only")
    url_type: UrlType | None = Field(
        None,
        description="EL only: what url is; if absent, a metalink or mirrorlist if its path says"
        " so, else the folder with repodata (baseurl)",
    )
    gpg_key: RepositoryUrl = Field(description="Address of its signing key; TLS only")
    family: Family | None = Field(
        None, description="The family of releases that it is for; both if absent"
    )
    login: VaultName | None = Field(
        None, description="Variable of vault.yml with its user:password, if it needs one"
    )
    signed_metadata: bool = Field(
        False,
        description="EL only: its metadata are signed too (repo_gpgcheck); packages always are",
    )
    suite: _Suite = Field("stable", description="Debian only: the suite")
    components: tuple[_Component, ...] = Field(("main",), description="Debian only: the components")

    @property
    def dnf_option(self) -> UrlType:
        """The option of dnf that takes ``url``."""
        return self.url_type or UrlType.of(self.url)


_PackageName = Annotated[
    str,
    matching(
        r"^@?[A-Za-z0-9][\w.+-]*$", 'a package such as tmux, or a group such as "@development"'
    ),
]


class Package(Model):
    """A further package. An entry may also be only its name."""

    name: _PackageName = Field(description="Its name; with @ before it, the ID of a group of EL")
    family: Family | None = Field(
        None, description="The family of releases that it is for; both if absent"
    )
    repository: SectionName | None = Field(
        None, description="Which of install.repositories has it, if not the distribution"
    )

    @property
    def is_group(self) -> bool:
        """Whether it is a package group, which only Enterprise Linux has."""
        return self.name.startswith("@")


def _package(value: Any) -> Any:  # noqa: ANN401 - raw YAML
    return {"name": value} if isinstance(value, str) else value


class Mirror(Model):
    """Where the installer and the nodes take a release from, if not from its vendor."""

    url: Url = Field(
        description="Base address; https:// for EL 8 to 10: Anaconda checks no signature"
    )
    security: Url | None = Field(
        None, description="Base address of Debian's security updates; debian.org's if absent"
    )


class Install(Model):
    """How machines are installed."""

    release: ReleaseId = Field(description="Release of every node that names no other")
    allow_legacy: bool = Field(
        False, description="Consent to releases without security updates (CentOS 6 and 7)"
    )
    mirrors: dict[ReleaseId, Mirror] = Field(
        default_factory=dict, description="Mirror by release, in place of the vendor's address"
    )
    repositories: tuple[Repository, ...] = Field((), description="Further package repositories")
    packages: tuple[
        Annotated[
            Package, BeforeValidator(_package, json_schema_input_type=_PackageName | Package)
        ],
        ...,
    ] = Field((), description="Further packages and package groups on the nodes")
    image_keys: dict[SectionName, MinisignKey] = Field(
        default_factory=dict,
        description="Who may publish system images for this site: public keys of minisign, by name",
    )
    ask: tuple[Question, ...] = Field(
        (Question.ROLE, Question.HOSTNAME, Question.NETWORK, Question.DISK),
        description="Questions on a machine that the site file does not know; empty: refuse it",
    )
    ask_timeout: Annotated[int, Field(ge=10, le=3600), NOT_A_BOOLEAN, SECONDS] = Field(
        120, description="Seconds until an unanswered question takes its default"
    )
    menu_timeout: Annotated[int, Field(ge=1, le=600), NOT_A_BOOLEAN, SECONDS] = Field(
        10, description="Seconds until the boot menu starts its first entry"
    )
    serial_console: SerialConsole | None = Field(
        None, description="Serial console of every node that names no other, such as ttyS0,115200n8"
    )
    script: OwnFile | None = Field(
        None, description="File of a script that runs in each new system when it is installed"
    )

    def address(self, release: Release) -> str:
        """Return the base address of a release: its mirror's, else its vendor's."""
        mirror = self.mirrors.get(release.id)
        return mirror.url if mirror else release.url
