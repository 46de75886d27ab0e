"""The CVMFS client in worker images, configured as the role ``cvmfs_client`` would do it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from b2ct.declarations.roles import role_variables
from b2ct.derived.stratum_ones import CONFIG_REPOSITORY, domain_of, site_server_urls
from b2ct.downloads.download import Client, NotFoundError, Retries
from b2ct.downloads.signature import extract_key
from b2ct.errors import B2ctError
from b2ct.image.archive import ThirdPartyRepo
from b2ct.inventory.roles.cache import site_variables
from b2ct.model import Release, Site
from b2ct.render.role import role_file, role_value
from b2ct.shared.network.target_files import TargetFile

_ROLE: Final = "cvmfs_client"
_SIGNING_KEYS_VARIABLE: Final = "__cvmfs_client_signing_keys"
PACKAGES: Final = tuple(role_variables(_ROLE, "vars/main")["__cvmfs_client_packages"])
#: A worker's disk size is known only at run time; CVMFS evaluates its settings with a shell.
_QUOTA_SETTING: Final = """\
# No more than half of the disk.
CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); \
echo $((half < {most} ? half : {most})))
"""
#: Without this, DIRAC's proxy ``auto;DIRECT`` makes the configuration repository's ``common.conf``
#: choose aliases of the servers, and the cache would fetch everything again under those names.
_NO_ALIASES: Final = "CVMFS_USE_CDN=no\n"
_PERSISTENT_SETTINGS: Final = """\
# Written by b2ct: these settings hold also if default.local is replaced.
CVMFS_CACHE_BASE='{folder}'
"""
#: The client drops DIRECT if it has fallback proxies (``SetProxyChain`` in download.cc).
_PROXY_SETTINGS: Final = """\
# The site's caches; if none answers, the backup proxies of the domain, and then no proxy.
CVMFS_HTTP_PROXY="{caches};${{CVMFS_FALLBACK_PROXY:+$CVMFS_FALLBACK_PROXY;}}DIRECT"
CVMFS_FALLBACK_PROXY=
# Seconds. With the default of 5, all workers that start together give up a busy cache together.
CVMFS_TIMEOUT=20
# Each address of a backup proxy that does not answer costs twice that time.
CVMFS_MAX_IPADDR_PER_PROXY=2
"""


def read_apt_repository(site: Site, release: Release) -> tuple[ThirdPartyRepo, bytes]:
    """Return the apt repository of the CVMFS client, and its signed ``InRelease``.

    :raises B2ctError: the repository is unreachable, or its key has the wrong fingerprint.
    """
    variables = _client_variables(site)
    client = Client(Retries(attempts=2))
    address = f"{variables['cvmfs_client_package_repository']}/apt"
    suite = f"{release.suite}-prod"
    key_url = variables["cvmfs_client_key_url"]
    fingerprint = variables["cvmfs_client_key_fingerprint"]
    try:
        in_release = client.get_small_file(f"{address}/dists/{suite}/InRelease")
        key = client.get_small_file(key_url)
    except NotFoundError as error:
        raise B2ctError(
            error.message,
            "correct cvmfs.package_repository and cvmfs.gpg_key in site.yml: the mirror needs"
            f" upstream's signing key, and the packages for {release.title}",
        ) from error
    return ThirdPartyRepo(
        "cernvm", address, suite, extract_key(key, fingerprint, key_url)
    ), in_release


def yum_files(site: Site, release: Release) -> Iterator[TargetFile]:
    """Yield the repo file and signing keys of the CVMFS client for Enterprise Linux.

    They are rendered from the Ansible role ``cvmfs_client``, with the ``ansible_facts`` that it
    would gather on such a system.

    :raises B2ctError: a key cannot be downloaded, or has another fingerprint.
    """
    facts = {
        "os_family": "RedHat",
        "distribution_major_version": release.major,
        "architecture": "x86_64",
    }
    variables = _client_variables(site) | {"ansible_facts": facts}
    variables |= role_variables(_ROLE, "vars/main") | role_variables(_ROLE, "vars/RedHat")
    variables[_SIGNING_KEYS_VARIABLE] = role_value(variables[_SIGNING_KEYS_VARIABLE], variables)
    for key in variables[_SIGNING_KEYS_VARIABLE]:
        try:
            data = Client(Retries(attempts=2)).get_small_file(key["url"])
        except B2ctError as error:
            raise B2ctError(
                f"the signing key of the CVMFS client's packages is missing: {error.message}",
                "name a mirror in site.yml: cvmfs.package_repository and cvmfs.gpg_key",
            ) from error
        text = extract_key(data, key["fingerprint"], key["url"], armoured=True).decode()
        yield _target_file(key["dest"], text)
    text = role_file(_ROLE, "etc/yum.repos.d/cernvm.repo", variables)
    yield _target_file(variables["__cvmfs_client_source"], text)


def config_files(site: Site) -> Iterator[TargetFile]:
    """Yield the CVMFS client's configuration files for a worker image.

    DIRAC, the grid's workload manager, replaces ``default.local``. So the settings are repeated in
    ``default.d``, which the client reads before that file. Those that must not be overridden (cache
    folder, quota, proxies) also go into each domain's file, which it reads after it.
    """
    variables = _client_variables(site)
    caches = "|".join(variables["cvmfs_client_proxies"])
    quota = _QUOTA_SETTING.format(most=variables["cvmfs_client_quota"] >> 20)
    settings = role_file(_ROLE, "etc/cvmfs/default.local", variables) + quota
    yield _target_file("/etc/cvmfs/default.local", settings)
    yield _target_file(
        "/etc/cvmfs/default.d/90-b2ct.conf", settings + (_NO_ALIASES if caches else "")
    )
    role_paths = ["etc/auto.master.d/cvmfs.autofs"]
    if caches:
        role_paths.append("etc/profile.d/b2ct-belle2.sh")
    for path in role_paths:
        yield _target_file(f"/{path}", role_file(_ROLE, path, variables))
    persistent_settings = (
        _PERSISTENT_SETTINGS.format(folder=variables["cvmfs_client_cache"]) + quota
    )
    persistent_settings += _PROXY_SETTINGS.format(caches=caches) if caches else ""
    domains = variables["cvmfs_client_domains"]
    for domain in sorted({*map(domain_of, (CONFIG_REPOSITORY, *site_server_urls(site))), *domains}):
        text = ""
        if domain in domains:
            domain_variables = {
                "__cvmfs_client_domain": domain,
                "__cvmfs_client_keys": domains[domain]["keys"],
            }
            text = role_file(_ROLE, "etc/cvmfs/domain.d/domain.local", variables | domain_variables)
            for index, key in enumerate(domains[domain]["keys"]):
                yield _target_file(f"/etc/cvmfs/keys/{domain}/b2ct-{index}.pub", key)
        yield _target_file(f"/etc/cvmfs/domain.d/{domain}.local", text + persistent_settings)


def _client_variables(site: Site) -> dict[str, Any]:
    """Return the defaults of the role ``cvmfs_client``, overridden by the site's values."""
    return {**role_variables(_ROLE, "defaults/main"), **site_variables(site)}


def _target_file(path: str, text: str) -> TargetFile:
    return TargetFile(path, "0644", tuple(text.rstrip("\n").splitlines()))
