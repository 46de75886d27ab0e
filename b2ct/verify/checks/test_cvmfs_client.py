"""Checks of the role ``cvmfs_client``: repositories are mounted on demand, through the caches."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.shared.node.packing import script
from b2ct.verify import clients

GROUPS = ("cvmfs",)
UNITS = ("autofs",)
OF_OTHERS = ("test_caches_answer", "test_repositories")
#: These checks cannot tell a broken cache from a Stratum 1 that is down.
NOT_NEEDED = ("test_caches_answer", "test_repositories")


def test_autofs_runs(host: Host) -> None:
    """Autofs runs, starts at boot, and manages /cvmfs."""
    assert host.service("autofs").is_running, "start it: systemctl start autofs"
    assert host.service("autofs").is_enabled, "enable it: systemctl enable autofs"
    assert host.file("/etc/auto.master.d/cvmfs.autofs").contains("^/cvmfs /etc/auto.cvmfs$")


def test_configuration(
    host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """CVMFS is configured with the site's repositories and caches."""
    output = host.check_output(
        '. /etc/cvmfs/default.local; echo "$CVMFS_REPOSITORIES"; echo "$CVMFS_HTTP_PROXY"'
    )
    repositories, proxy = output.splitlines()
    assert repositories.split(",") == variables["cvmfs_client_repositories"]
    caches = "|".join(variables["cvmfs_client_proxies"])
    assert proxy.removesuffix(";DIRECT") == (caches or "DIRECT"), (
        f"its proxies are {proxy}: deploy the stage cache"
    )
    # Earlier releases configured the caches without the DIRECT fallback.
    if proxy == caches:
        warn("it mounts nothing while the caches are down: deploy the stage cache")


def _probe_cvmfs(host: Host, variables: Mapping[str, Any], mode: str) -> dict[str, Any]:
    """Probe the CVMFS caches (mode ``servers``) or mounts (``node-mounts``) from the host.

    The returned report has ``problems``, and ``failovers``: how often each repository has switched
    proxy since it was mounted.
    """
    caches = variables["cvmfs_client_proxies"]
    repositories = variables["cvmfs_client_repositories"]
    return dict(
        json.loads(clients.run(host, script("cvmfs_use"), mode, ",".join(caches), *repositories))
    )


def test_caches_answer(host: Host, variables: Mapping[str, Any]) -> None:
    """Every cache gives this node every repository, and refuses none of their servers."""
    if not variables["cvmfs_client_proxies"] or not variables["cvmfs_client_repositories"]:
        pytest.skip("this node uses no cache")
    problems = _probe_cvmfs(host, variables, "servers")["problems"]
    assert problems == [], "; ".join(problems)


def test_repositories(
    host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """Every repository can be mounted and read, through a cache if the site has one."""
    # After a cache restarts, as in an update, its clients avoid it for five minutes, so failovers
    # only warn. test_caches_answer catches a broken cache. Failovers count from mount time.
    report = _probe_cvmfs(host, variables, "node-mounts")
    assert report["problems"] == [], "; ".join(report["problems"])
    for name, count in report["failovers"].items():
        warn(f"{name} has left a cache since it was mounted ({count} failovers); see b2ct status")


def test_packages_are_verified(host: Host) -> None:
    """Packages from the upstream CVMFS repository are installed only with a valid signature."""
    apt_source = host.file("/etc/apt/sources.list.d/cernvm.sources")
    dnf_repo = host.file("/etc/yum.repos.d/cernvm.repo")
    if apt_source.exists:
        assert apt_source.contains("^Signed-By: /")
        assert not apt_source.contains("[Tt]rusted: *yes")
        return
    if not dnf_repo.exists:
        pytest.fail("the upstream CVMFS repository is not set up")
    assert dnf_repo.contains("^gpgcheck=1$")
    assert dnf_repo.contains("^sslverify=1$")
