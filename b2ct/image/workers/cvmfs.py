"""The CVMFS client of images for workers, configured as the role ``cvmfs_client`` does it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from b2ct.collection.roles import role_variables
from b2ct.errors import B2ctError
from b2ct.image.archive import Vendor
from b2ct.inventory.roles.cache import site_variables
from b2ct.model import Release, Site
from b2ct.render.parts import TargetFile
from b2ct.render.role import role_file, role_value
from b2ct.vendor.download import Client, Retries
from b2ct.vendor.signature import extract_key

_ROLE: Final = "cvmfs_client"
_KEYS: Final = "__cvmfs_client_signing_keys"
PACKAGES: Final = tuple(role_variables(_ROLE, "vars/main")["__cvmfs_client_packages"])
#: The size of a worker's disk is known only when it runs. CVMFS has a shell read its settings.
_QUOTA: Final = """\
# No more than half of the disk.
CVMFS_QUOTA_LIMIT=$(half=$(($(df -m --output=size / | tail -n 1) / 2)); \
echo $((half < {most} ? half : {most})))"""


def read_vendor(site: Site, release: Release) -> tuple[Vendor, bytes]:
    """Return the repository of the client's packages, and its signed ``InRelease``.

    :raises B2ctError: it does not answer, or its key has another fingerprint.
    """
    variables = _variables(site)
    client = Client(Retries(attempts=2))
    address = f"{variables['cvmfs_client_package_repository']}/apt"
    suite = f"{release.suite}-prod"
    state = client.get_small_file(f"{address}/dists/{suite}/InRelease")
    url, fingerprint = variables["cvmfs_client_key_url"], variables["cvmfs_client_key_fingerprint"]
    key = extract_key(client.get_small_file(url), fingerprint, url)
    return Vendor("cernvm", address, suite, key), state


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
                f"the key of the CVMFS client's packages is missing: {error.message}",
                "name a mirror in site.yml: cvmfs.package_repository and cvmfs.gpg_key",
            ) from error
        text = extract_key(data, key["fingerprint"], key["url"], armoured=True).decode()
        yield _file(key["dest"], text)
    text = role_file(_ROLE, "etc/yum.repos.d/cernvm.repo", variables)
    yield _file(variables["__cvmfs_client_source"], text)


def files(site: Site) -> Iterator[TargetFile]:
    """Return the client's configuration."""
    variables = _variables(site)
    most = variables["cvmfs_client_quota"] >> 20
    settings = role_file(_ROLE, "etc/cvmfs/default.local", variables)
    yield _file("/etc/cvmfs/default.local", settings + _QUOTA.format(most=most))
    others = ["etc/auto.master.d/cvmfs.autofs"]
    if variables["cvmfs_client_proxies"]:
        others.append("etc/profile.d/b2ct-belle2.sh")
    for path in others:
        yield _file(f"/{path}", role_file(_ROLE, path, variables))
    for name, domain in variables["cvmfs_client_domains"].items():
        own = {"__cvmfs_client_domain": name, "__cvmfs_client_keys": domain["keys"]}
        text = role_file(_ROLE, "etc/cvmfs/domain.d/domain.local", variables | own)
        yield _file(f"/etc/cvmfs/domain.d/{name}.local", text)
        for number, key in enumerate(domain["keys"]):
            yield _file(f"/etc/cvmfs/keys/{name}/b2ct-{number}.pub", key)


def _variables(site: Site) -> dict[str, Any]:
    return {**role_variables(_ROLE, "defaults/main"), **site_variables(site)}


def _file(path: str, text: str) -> TargetFile:
    return TargetFile(path, "0644", tuple(text.rstrip("\n").splitlines()))
