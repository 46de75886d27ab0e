"""Sections ``squid``, ``cvmfs`` and ``belle2``: the Squid cache, and what it serves."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.networks.addresses import AnySubnet
from b2ct.model.types import (
    DomainName,
    Fingerprint,
    HttpsUrl,
    Model,
    MountPoint,
    Role,
    Size,
    matching,
)

#: A DNS name with at least one dot; with a leading dot, it matches every name in that domain.
Destination = Annotated[
    str,
    matching(
        r"^\.?[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)+$",
        "a host such as mirror.example.org, or .example.org for every host below it",
        max_length=253,
    ),
]
#: The fully qualified name of a CVMFS repository.
CvmfsRepository = Annotated[
    str,
    matching(
        r"^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)+$",
        "a repository's full name such as belle.cern.ch",
        max_length=253,
    ),
]
#: The URL of a stratum-1 server, in the form that CVMFS expects.
CvmfsServer = Annotated[
    str,
    matching(
        r"^https?://[a-z0-9.-]+(:[0-9]{2,5})?/cvmfs/@(fqrn|org)@$",
        "a stratum-1 server such as http://stratum-one.example.org:8000/cvmfs/@fqrn@",
    ),
]


#: The repositories that a Belle II site mounts: the experiment's, DIRAC's, and their dependencies.
BELLE_REPOSITORIES: Final = (
    "belle.cern.ch",
    "belle.kek.jp",
    "grid.cern.ch",
    "dirac.egi.eu",
    "cernvm-prod.cern.ch",
)


class SquidFlavour(StrEnum):
    """Which build of squid is installed."""

    DISTRIBUTION = "distribution"
    FRONTIER = "frontier"


class Squid(Model):
    """Squid on the cache nodes. It serves the site's networks and those listed here."""

    flavour: SquidFlavour = Field(
        SquidFlavour.DISTRIBUTION,
        description="The distribution's Squid, or frontier-squid (EL only) from a repository in"
        " install.repositories",
    )
    size: Size | None = Field(
        None,
        description="Disk cache size; default: 50 GB, or less if the partition is smaller",
    )
    memory: Size = Field(
        128 << 20, description="Memory cache size, in addition to Squid's own needs"
    )
    maximum_object: Size = Field(1 << 30, description="Maximum size of a cached object")
    clients: tuple[AnySubnet, ...] = Field(
        (), description="Networks that may use the cache, besides the site's"
    )
    monitors: tuple[AnySubnet, ...] = Field(
        (), description="Hosts that may query SNMP, besides the node itself"
    )
    images: tuple[Destination, ...] = Field((), description="Hosts that serve VM images")
    packages: tuple[Destination, ...] = Field((), description="Package mirrors")
    destinations: tuple[Destination, ...] = Field(
        (), description="Additional hosts that clients may reach"
    )
    tunnels: bool = Field(
        False,
        description="Allow uncached TLS tunnels (port 443) to images, packages and destinations",
    )
    wpad: bool = Field(
        True, description="Serve wpad.dat from the control nodes, for proxy auto-discovery"
    )


class CvmfsDomain(Model):
    """A repository domain that adds to or overrides upstream's configuration."""

    servers: tuple[CvmfsServer, ...] = Field(
        min_length=1, description="Stratum-1 servers, in order"
    )
    keys: tuple[
        Annotated[
            str,
            matching(
                r"^-----BEGIN PUBLIC KEY-----\n([A-Za-z0-9+/=]+\n)+-----END PUBLIC KEY-----$",
                "a public key in PEM form: use |, and copy the .pub file with its two border lines",
            ),
        ],
        ...,
    ] = Field((), description="The repositories' public keys; default: upstream's")


class Cvmfs(Model):
    """CernVM-FS repositories, servers and clients."""

    clients: tuple[Role, ...] = Field(
        (),
        description="Roles of the nodes that mount the repositories; VMs need their own client",
    )
    repositories: tuple[CvmfsRepository, ...] = Field(
        BELLE_REPOSITORIES, description="Full names of the repositories that the clients mount"
    )
    stratum_ones: tuple[Destination, ...] | None = Field(
        None,
        description="Stratum-1 hosts that the cache allows, replacing b2ct's built-in list;"
        " squid.destinations adds hosts instead",
    )
    domains: dict[DomainName, CvmfsDomain] = Field(
        default_factory=dict, description="Servers and keys by domain, such as kek.jp"
    )
    quota: Size = Field(20 << 30, description="Size of each client's local cache")
    cache: MountPoint = Field("/var/lib/cvmfs", description="Directory of that cache")
    package_repository: HttpsUrl | None = Field(
        None, description="A mirror of the upstream packages; TLS only"
    )
    gpg_key: HttpsUrl | None = Field(
        None, description="URL of the package signing key; default: upstream's"
    )
    gpg_fingerprint: Fingerprint | None = Field(
        None, description="Fingerprint of that key; default: upstream's"
    )


class Belle2(Model):
    """Settings for the Belle II experiment."""

    conditions_servers: tuple[Destination, ...] = Field(
        ("belle2db.sdcc.bnl.gov",), description="Conditions database hosts"
    )
