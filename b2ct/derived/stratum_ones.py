"""The stratum-1 servers of CVMFS repositories, and which of them a site's cache allows.

The source is the branch ``default`` of cvmfs-contrib/config-repo (1e1ef758, April 2026), which
clients mount as ``cvmfs-config.cern.ch``: ``CVMFS_SERVER_URL`` in ``etc/cvmfs/domain.d`` and
``config.d``. The servers of that repository itself are in ``mount/domain.d/cern.ch.conf`` of CVMFS.

A cache must allow all servers of a repository. The client asks a random one for their geographic
order, and after one refusal goes past the cache for five minutes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final
from urllib.parse import urlsplit

from b2ct.model.services.workers import StartedBy
from b2ct.model.site import Site

CONFIG_REPOSITORY: Final = "cvmfs-config.cern.ch"
#: Clients without a proxy in their settings ask these aliases of the servers (``common.conf``).
DELIVERY_NETWORK: Final = ".openhtc.io"
#: The images of workers take Apptainer from it.
_APPTAINER: Final = "oasis.opensciencegrid.org"
#: DIRAC's ``cloudinit.template`` takes the grid's certificates from it.
_CERTIFICATES: Final = "grid.cern.ch"

_CERN = "cvmfs-stratum-one.cern.ch"
_RAL = "cvmfs-egi.gridpp.rl.ac.uk:8000"
_BNL = "cvmfs-s1bnl.opensciencegrid.org"
_FNAL = "cvmfs-s1fnal.opensciencegrid.org"
_NIKHEF = "cvmfs01.nikhef.nl:8000"
_SAMPA = "sampacs01.if.usp.br:8000"
_USA: Final = (f"{_BNL}:8000", f"{_FNAL}:8000")
_OTHERS: Final = ("cvmfs-stratum-one.ihep.ac.cn:8000", "cvmfs-s1.hpc.swin.edu.au:8000", _SAMPA)
_OF_CERN: Final = (f"{_CERN}:8000", _RAL, *_USA, *_OTHERS)
_OF_OSG: Final = (_RAL, _NIKHEF, *_USA, *_OTHERS)
#: Left out is pacific-neutrino.org, whose server has a port that the cache does not allow.
BY_DOMAIN: Final[Mapping[str, tuple[str, ...]]] = {
    "cern.ch": _OF_CERN,
    "computecanada.ca": (
        *(f"cvmfs-s1-{name}.computecanada.ca:8000" for name in ("arbutus", "beluga", "graham")),
        "cvmfs-s1.computecanada.net",
    ),
    "eessi.io": (
        "aws-eu-central-s1.eessi.science",
        "azure-us-east-s1.eessi.science",
        "ral-uk-s1.eessi.science:8000",
    ),
    "egi.eu": (_RAL, _NIKHEF, "cvmfsrepo.lcg.triumf.ca:8000", *_OTHERS),
    "escape.eu": (f"{_CERN}:8000",),
    "gsi.de": ("cvmfs-s1.gsi.de",),
    "hsf.org": _OF_CERN,
    "igwn.org": _OF_OSG,
    "kek.jp": (
        "cvmfs-stratum-one.cc.kek.jp:8000",
        _RAL,
        "grid-cvmfs-one.desy.de:8000",
        *_USA,
        *_OTHERS,
    ),
    "opensciencegrid.org": _OF_OSG,
    "osgstorage.org": (*_OF_OSG, "cvmfs-s1goc.opensciencegrid.org:8000"),
}
#: These stand above all settings of their domain.
BY_REPOSITORY: Final[Mapping[str, tuple[str, ...]]] = {
    **{f"{name}-nightlies.cern.ch": (_CERN, _USA[0], _SAMPA) for name in ("atlas", "sft")},
    **{f"cernvm-{name}.cern.ch": ("hepvm.cern.ch",) for name in ("devel", "sl7", "slc4", "slc5")},
    "restricted.computecanada.ca": (),
}
_OF_CONFIGURATION: Final = (_CERN, "cernvmfs.gridpp.rl.ac.uk", _BNL, _FNAL)


def domain_of(repository: str) -> str:
    """Return the domain of a repository, as the client does."""
    return repository.partition(".")[2]


def host_of(url: str) -> str:
    """Return the name or address in a server's URL."""
    return urlsplit(url).hostname or ""


def port_of(url: str) -> int:
    """Return the port in a server's URL, also one that is too large."""
    parts = urlsplit(url)
    return int(parts.netloc.partition(":")[2] or (443 if parts.scheme == "https" else 80))


def filled(url: str, repository: str) -> str:
    """Return a server's URL for one repository."""
    return url.replace("@fqrn@", repository).replace("@org@", repository.partition(".")[0])


def servers(repositories: Iterable[str], own: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Return the URLs of each repository; none if they are unknown.

    The configuration repository comes first, unless no repository needs it.

    :param own: the servers of the site's own domains.
    """
    names = list(repositories)
    if any(domain_of(name) not in own for name in names):
        names.insert(0, CONFIG_REPOSITORY)
    found = {}
    for name in names:
        domain = domain_of(name)
        usual = _OF_CONFIGURATION if name == CONFIG_REPOSITORY else BY_DOMAIN.get(domain, ())
        if domain in own and name not in BY_REPOSITORY:
            found[name] = [filled(url, name) for url in own[domain]]
        else:
            found[name] = [f"http://{one}/cvmfs/{name}" for one in BY_REPOSITORY.get(name, usual)]
    return found


def site_servers(site: Site) -> dict[str, list[str]]:
    """Return the URLs of each repository that nodes or workers of a site mount."""
    names = list(site.cvmfs.repositories)
    for one in site.workers.values():
        names += [*one.needed_repositories, _APPTAINER]
        if one.started_by is StartedBy.DIRAC:
            names.append(_CERTIFICATES)
    return servers(names, {name: one.servers for name, one in site.cvmfs.domains.items()})


def covers(entry: str, host: str) -> bool:
    """Whether an entry of squid's lists allows a host."""
    return entry == host or (entry.startswith(".") and f".{host}".endswith(entry))
