"""The stratum-1 servers of CVMFS repositories, and which of them a site's cache allows.

The source is the branch ``default`` of cvmfs-contrib/config-repo (1e1ef758, April 2026), which
clients mount as ``cvmfs-config.cern.ch``: ``CVMFS_SERVER_URL`` in ``etc/cvmfs/domain.d`` and
``config.d``. The servers of that repository itself are in ``mount/domain.d/cern.ch.conf`` of CVMFS.

A cache must allow all servers of a repository. The client asks a random server for their geographic
order, and after a single refusal it bypasses the cache for five minutes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final
from urllib.parse import urlsplit

from b2ct.model.services.workers import StartedBy
from b2ct.model.site import Site

CONFIG_REPOSITORY: Final = "cvmfs-config.cern.ch"
#: Clients without a configured proxy use the servers' aliases in this domain (``common.conf``).
CDN_DOMAIN: Final = ".openhtc.io"
#: Worker images get Apptainer from this repository.
_APPTAINER_REPOSITORY: Final = "oasis.opensciencegrid.org"
#: DIRAC's ``cloudinit.template`` gets the grid's certificates from this repository.
_GRID_CA_REPOSITORY: Final = "grid.cern.ch"

_CERN = "cvmfs-stratum-one.cern.ch"
_RAL = "cvmfs-egi.gridpp.rl.ac.uk:8000"
_BNL = "cvmfs-s1bnl.opensciencegrid.org"
_FNAL = "cvmfs-s1fnal.opensciencegrid.org"
_NIKHEF = "cvmfs01.nikhef.nl:8000"
_SAMPA = "sampacs01.if.usp.br:8000"
_US_SERVERS: Final = (f"{_BNL}:8000", f"{_FNAL}:8000")
_COMMON_SERVERS: Final = (
    "cvmfs-stratum-one.ihep.ac.cn:8000",
    "cvmfs-s1.hpc.swin.edu.au:8000",
    _SAMPA,
)
_CERN_SERVERS: Final = (f"{_CERN}:8000", _RAL, *_US_SERVERS, *_COMMON_SERVERS)
_OSG_SERVERS: Final = (_RAL, _NIKHEF, *_US_SERVERS, *_COMMON_SERVERS)
#: pacific-neutrino.org is omitted, because its server uses a port that the cache does not allow.
SERVERS_BY_DOMAIN: Final[Mapping[str, tuple[str, ...]]] = {
    "cern.ch": _CERN_SERVERS,
    "computecanada.ca": (
        *(f"cvmfs-s1-{name}.computecanada.ca:8000" for name in ("arbutus", "beluga", "graham")),
        "cvmfs-s1.computecanada.net",
    ),
    "eessi.io": (
        "aws-eu-central-s1.eessi.science",
        "azure-us-east-s1.eessi.science",
        "ral-uk-s1.eessi.science:8000",
    ),
    "egi.eu": (_RAL, _NIKHEF, "cvmfsrepo.lcg.triumf.ca:8000", *_COMMON_SERVERS),
    "escape.eu": (f"{_CERN}:8000",),
    "gsi.de": ("cvmfs-s1.gsi.de",),
    "hsf.org": _CERN_SERVERS,
    "igwn.org": _OSG_SERVERS,
    "kek.jp": (
        "cvmfs-stratum-one.cc.kek.jp:8000",
        _RAL,
        "grid-cvmfs-one.desy.de:8000",
        *_US_SERVERS,
        *_COMMON_SERVERS,
    ),
    "opensciencegrid.org": _OSG_SERVERS,
    "osgstorage.org": (*_OSG_SERVERS, "cvmfs-s1goc.opensciencegrid.org:8000"),
}
#: These repositories override all settings of their domain.
SERVERS_BY_REPOSITORY: Final[Mapping[str, tuple[str, ...]]] = {
    **{f"{name}-nightlies.cern.ch": (_CERN, _US_SERVERS[0], _SAMPA) for name in ("atlas", "sft")},
    **{f"cernvm-{name}.cern.ch": ("hepvm.cern.ch",) for name in ("devel", "sl7", "slc4", "slc5")},
    "restricted.computecanada.ca": (),
}
_CONFIG_REPO_SERVERS: Final = (_CERN, "cernvmfs.gridpp.rl.ac.uk", _BNL, _FNAL)


def domain_of(repository: str) -> str:
    """Return a repository's domain: its name after the first dot, as in the CVMFS client."""
    return repository.partition(".")[2]


def host_of(url: str) -> str:
    """Return the name or address in a server's URL."""
    return urlsplit(url).hostname or ""


def port_of(url: str) -> int:
    """Return the port of a server's URL, by default 80 or 443.

    Unlike ``urlsplit().port``, this also returns a number above 65535 instead of raising.
    """
    parts = urlsplit(url)
    return int(parts.netloc.partition(":")[2] or (443 if parts.scheme == "https" else 80))


def expand_url(url: str, repository: str) -> str:
    """Replace the CVMFS placeholders ``@fqrn@`` and ``@org@`` in a server's URL."""
    return url.replace("@fqrn@", repository).replace("@org@", repository.partition(".")[0])


def server_urls(
    repositories: Iterable[str], custom_domains: Mapping[str, Sequence[str]]
) -> dict[str, list[str]]:
    """Return the stratum-1 URLs of each repository; an empty list if they are unknown.

    ``custom_domains`` has the servers of the domains that site.yml defines. The configuration
    repository is added first, unless all repositories are in those domains.
    """
    names = list(repositories)
    if any(domain_of(name) not in custom_domains for name in names):
        names.insert(0, CONFIG_REPOSITORY)
    urls = {}
    for name in names:
        domain = domain_of(name)
        default_servers = (
            _CONFIG_REPO_SERVERS if name == CONFIG_REPOSITORY else SERVERS_BY_DOMAIN.get(domain, ())
        )
        if domain in custom_domains and name not in SERVERS_BY_REPOSITORY:
            urls[name] = [expand_url(url, name) for url in custom_domains[domain]]
        else:
            urls[name] = [
                f"http://{server}/cvmfs/{name}"
                for server in SERVERS_BY_REPOSITORY.get(name, default_servers)
            ]
    return urls


def site_server_urls(site: Site) -> dict[str, list[str]]:
    """Return the stratum-1 URLs of each repository that the site's nodes or workers mount."""
    repositories = list(site.cvmfs.repositories)
    for workers in site.workers.values():
        repositories += [*workers.needed_repositories, _APPTAINER_REPOSITORY]
        if workers.started_by is StartedBy.DIRAC:
            repositories.append(_GRID_CA_REPOSITORY)
    return server_urls(
        repositories, {name: domain.servers for name, domain in site.cvmfs.domains.items()}
    )


def acl_entry_matches(entry: str, host: str) -> bool:
    """Return whether a squid ACL entry, a host name or a ``.domain``, matches a host."""
    return entry == host or (entry.startswith(".") and f".{host}".endswith(entry))
