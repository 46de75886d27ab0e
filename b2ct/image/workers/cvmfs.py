"""The CVMFS client of images for workers, configured as the role ``cvmfs_client`` does it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from b2ct.collection.roles import role_variables
from b2ct.derived.stratum_ones import CONFIG_REPOSITORY, domain_of, site_server_urls
from b2ct.errors import B2ctError
from b2ct.image.archive import Vendor
from b2ct.inventory.roles.cache import site_variables
from b2ct.model import Release, Site
from b2ct.render.parts import TargetFile
from b2ct.render.role import role_file, role_value
from b2ct.vendor.download import Client, NotFoundError, Retries
from b2ct.vendor.signature import extract_key

_ROLE: Final = "cvmfs_client"
_KEYS: Final = "__cvmfs_client_signing_keys"
PACKAGES: Final = tuple(role_variables(_ROLE, "vars/main")["__cvmfs_client_packages"])
#: The size of a worker's disk is known only when it runs. CVMFS has a shell read its settings.
_QUOTA: Final = """\
# No more than half of the disk.
CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); \
echo $((half < {most} ? half : {most})))
"""
#: Otherwise DIRAC's proxy ``auto;DIRECT`` makes ``common.conf`` of the configuration repository
#: choose other names of the servers, and the cache would fetch everything again under those.
_NO_ALIASES: Final = "CVMFS_USE_CDN=no\n"
_LASTING: Final = """\
# Written by b2ct: these settings hold also if default.local is replaced.
CVMFS_CACHE_BASE='{folder}'
"""
#: The client drops DIRECT if it has fallback proxies (``SetProxyChain`` in download.cc).
_CACHES: Final = """\
# The site's caches; if none answers, the backup proxies of the domain, and then no proxy.
CVMFS_HTTP_PROXY="{caches};${{CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}}DIRECT"
CVMFS_FALLBACK_PROXY=
# Seconds. With the default of 5, all workers that start together give up a busy cache together.
CVMFS_TIMEOUT=20
# Each address of a backup proxy that does not answer costs twice that time.
CVMFS_MAX_IPADDR_PER_PROXY=2
"""


def read_vendor(site: Site, release: Release) -> tuple[Vendor, bytes]:
    """Return the repository of the client's packages, and its signed ``InRelease``.

    :raises B2ctError: it does not answer, or its key has another fingerprint.
    """
    variables = _variables(site)
    client = Client(Retries(attempts=2))
    address = f"{variables['cvmfs_client_package_repository']}/apt"
    suite = f"{release.suite}-prod"
    url = variables["cvmfs_client_key_url"]
    fingerprint = variables["cvmfs_client_key_fingerprint"]
    try:
        state = client.get_small_file(f"{address}/dists/{suite}/InRelease")
        key = client.get_small_file(url)
    except NotFoundError as error:
        raise B2ctError(
            error.message,
            "correct cvmfs.package_repository and cvmfs.gpg_key in site.yml: the mirror needs"
            f" upstream's signing key, and the packages for {release.title}",
        ) from error
    return Vendor("cernvm", address, suite, extract_key(key, fingerprint, url)), state


def yum_files(site: Site, release: Release) -> Iterator[TargetFile]:
    """Return the same repository as files of a system with Enterprise Linux, with its keys.

    :raises B2ctError: the key cannot be downloaded, or has another fingerprint.
    """
    facts = {
        "os_family": "RedHat",
        "distribution_major_version": release.major,
        "architecture": "x86_64",
    }
    variables = _variables(site) | {"ansible_facts": facts}
    variables |= role_variables(_ROLE, "vars/main") | role_variables(_ROLE, "vars/RedHat")
    variables[_KEYS] = role_value(variables[_KEYS], variables)
    for key in variables[_KEYS]:
        try:
            data = Client(Retries(attempts=2)).get_small_file(key["url"])
        except B2ctError as error:
            raise B2ctError(
                f"the signing key of the CVMFS client's packages is missing: {error.message}",
                "name a mirror in site.yml: cvmfs.package_repository and cvmfs.gpg_key",
            ) from error
        text = extract_key(data, key["fingerprint"], key["url"], armoured=True).decode()
        yield _file(key["dest"], text)
    text = role_file(_ROLE, "etc/yum.repos.d/cernvm.repo", variables)
    yield _file(variables["__cvmfs_client_source"], text)


def files(site: Site) -> Iterator[TargetFile]:
    """Return the client's configuration.

    DIRAC replaces ``default.local``. The client reads ``default.d`` before that file, and the
    files of a domain after it.
    """
    variables = _variables(site)
    caches = "|".join(variables["cvmfs_client_proxies"])
    quota = _QUOTA.format(most=variables["cvmfs_client_quota"] >> 20)
    settings = role_file(_ROLE, "etc/cvmfs/default.local", variables) + quota
    yield _file("/etc/cvmfs/default.local", settings)
    yield _file("/etc/cvmfs/default.d/90-b2ct.conf", settings + (_NO_ALIASES if caches else ""))
    others = ["etc/auto.master.d/cvmfs.autofs"]
    if caches:
        others.append("etc/profile.d/b2ct-belle2.sh")
    for path in others:
        yield _file(f"/{path}", role_file(_ROLE, path, variables))
    lasting = _LASTING.format(folder=variables["cvmfs_client_cache"]) + quota
    lasting += _CACHES.format(caches=caches) if caches else ""
    domains = variables["cvmfs_client_domains"]
    for name in sorted({*map(domain_of, (CONFIG_REPOSITORY, *site_server_urls(site))), *domains}):
        text = ""
        if name in domains:
            own = {"__cvmfs_client_domain": name, "__cvmfs_client_keys": domains[name]["keys"]}
            text = role_file(_ROLE, "etc/cvmfs/domain.d/domain.local", variables | own)
            for number, key in enumerate(domains[name]["keys"]):
                yield _file(f"/etc/cvmfs/keys/{name}/b2ct-{number}.pub", key)
        yield _file(f"/etc/cvmfs/domain.d/{name}.local", text + lasting)


def _variables(site: Site) -> dict[str, Any]:
    return {**role_variables(_ROLE, "defaults/main"), **site_variables(site)}


def _file(path: str, text: str) -> TargetFile:
    return TargetFile(path, "0644", tuple(text.rstrip("\n").splitlines()))
