"""Section ``install``: what the install media put on a node."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from b2ct.model.marks import SECONDS
from b2ct.model.nodes.kernel import SerialConsole
from b2ct.model.nodes.own_steps import SiteFile
from b2ct.model.nodes.releases import Family, Release, ReleaseId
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
    """The prompts of the installer on a server that is not in site.yml."""

    ROLE = "role"
    HOSTNAME = "hostname"
    NETWORK = "network"
    DISK = "disk"


class SelinuxMode(StrEnum):
    """Whether SELinux denies what its policy forbids, or only logs it."""

    ENFORCING = "enforcing"
    PERMISSIVE = "permissive"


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
        """Guess a URL's type from the words ``metalink`` and ``mirrorlist`` in it.

        Only the forms that the distributions use count: a path component of that name, or a bare
        host ``mirrorlist.…``. Any other URL is a ``baseurl``.
        """
        without_query = url.partition("?")[0]
        without_scheme = without_query.partition("//")[2]
        host, _, path = without_scheme.partition("/")
        if re.search(r"(^|[/.])metalink(\.xml)?/?$", path):
            return cls.METALINK
        if not path:
            return cls.MIRRORLIST if host.startswith("mirrorlist.") else cls.BASEURL
        return cls.MIRRORLIST if re.search(r"(^|/)mirrorlist(\.\w+)?(/|$)", path) else cls.BASEURL


class Repository(Model):
    """A package repository for installed nodes. Signatures are always verified.

    In URLs, ``{major}`` and ``{arch}`` expand to the major release and the architecture.
    """

    name: SectionName = Field(description="Name of the repository file on the nodes")
    url: RepositoryUrl = Field(description="Repository URL; TLS only")
    url_type: UrlType | None = Field(
        None,
        description="EL only: the type of url; default: metalink or mirrorlist if the path"
        " suggests it, else baseurl",
    )
    gpg_key: RepositoryUrl = Field(description="URL of its signing key; TLS only")
    family: Family | None = Field(None, description="OS family that it applies to; default: both")
    login: VaultName | None = Field(
        None, description="Vault variable with user:password, if required"
    )
    signed_metadata: bool = Field(
        False,
        description="EL only: also verify metadata signatures (repo_gpgcheck); packages are"
        " always verified",
    )
    suite: _Suite = Field("stable", description="Debian only: the suite")
    components: tuple[_Component, ...] = Field(("main",), description="Debian only: the components")

    @property
    def dnf_option(self) -> UrlType:
        """The dnf option that takes ``url``: baseurl, metalink or mirrorlist."""
        return self.url_type or UrlType.of(self.url)


_PackageName = Annotated[
    str,
    matching(
        r"^(@?[A-Za-z0-9][\w.+-]*|-[A-Za-z0-9*][\w.+*-]*)$",
        'a package such as tmux, a group such as "@development", or an exclusion such as -plymouth',
    ),
]


class Package(Model):
    """An additional package. A plain name also works as an entry."""

    name: _PackageName = Field(
        description="Package name; on EL also @ and a group ID, or - and a package to leave out"
    )
    family: Family | None = Field(None, description="OS family that it applies to; default: both")
    repository: SectionName | None = Field(
        None,
        description="Entry of install.repositories that provides it; default: the distribution",
    )

    @property
    def is_group(self) -> bool:
        """Whether the entry is a package group, which only Enterprise Linux has."""
        return self.name.startswith("@")

    @property
    def excluded(self) -> str:
        """What a kickstart's ``-NAME`` or apt's ``NAME-`` leaves out; empty for another entry."""
        name = self.name.strip("-")
        return "" if name == self.name else name


def _expand_package_name(value: Any) -> Any:  # noqa: ANN401 - raw YAML
    """Expand a plain package name to its long form, ``{name: NAME}``."""
    return {"name": value} if isinstance(value, str) else value


class Mirror(Model):
    """A distribution mirror, for the installer and the nodes."""

    url: Url = Field(
        description="Folder that holds BaseOS, or Debian's dists; https:// for EL 8 to 10,"
        " because Anaconda checks no signatures"
    )
    security: Url | None = Field(
        None, description="Base URL for Debian security updates; default: debian.org"
    )


class Install(Model):
    """OS installation."""

    release: ReleaseId = Field(description="Default OS release for all nodes")
    allow_legacy: bool = Field(
        False, description="Consent to releases without security updates (CentOS 6 and 7)"
    )
    mirrors: dict[ReleaseId, Mirror] = Field(
        default_factory=dict, description="Distribution mirrors, by release"
    )
    repositories: tuple[Repository, ...] = Field((), description="Additional package repositories")
    packages: tuple[
        Annotated[
            Package,
            BeforeValidator(_expand_package_name, json_schema_input_type=_PackageName | Package),
        ],
        ...,
    ] = Field((), description="Additional packages and package groups")
    image_keys: dict[SectionName, MinisignKey] = Field(
        default_factory=dict,
        description="minisign public keys of trusted system image publishers, by name",
    )
    ask: tuple[Question, ...] = Field(
        (Question.ROLE, Question.HOSTNAME, Question.NETWORK, Question.DISK),
        description="Prompts on a server that is not in site.yml; empty refuses such servers",
    )
    ask_timeout: Annotated[int, Field(ge=10, le=3600), NOT_A_BOOLEAN, SECONDS] = Field(
        120, description="Seconds until an unanswered prompt takes its default"
    )
    menu_timeout: Annotated[int, Field(ge=1, le=600), NOT_A_BOOLEAN, SECONDS] = Field(
        10, description="Seconds until the boot menu starts its first entry"
    )
    serial_console: SerialConsole | None = Field(
        None, description="Default serial console for all nodes, such as ttyS0,115200n8"
    )
    selinux: SelinuxMode | None = Field(
        None,
        description="EL only: SELinux's mode, which deployments also set; default: enforcing,"
        " set only by the installer",
    )
    script: SiteFile | None = Field(
        None, description="Script file to run in each new system during installation"
    )

    def address(self, release: Release) -> str:
        """Return a release's base URL: the site's mirror, or else the distribution's server."""
        mirror = self.mirrors.get(release.id)
        return mirror.url if mirror else release.url
