"""CVMFS repositories are mounted on access through the proxy cache; unknown keys are refused."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest
import testinfra
from testinfra.host import Host

from tests.containers.places import SCENARIOS

SCENARIO = SCENARIOS / "cvmfs_client"
PROXY_URL = "http://10.89.0.31:3128"
FOLDER = Path(os.environ["B2CT_TEST_CACHE"]) / "cvmfs"
NODES = {"node1": "10.89.0.21", "node2": "10.89.0.22"}
PACKAGE_URL = "https://packages.scenario.example.org/repo"


@pytest.fixture(params=NODES)
def client(request: pytest.FixtureRequest) -> Host:
    return testinfra.get_host(f"podman://{request.param}")


def repository_path(client: Host, name: str) -> str:
    """Return a repository's mount point. If the kernel lacks autofs, try to mount it first."""
    if not Path("/dev/autofs").exists():
        client.run(f"/usr/local/bin/automount {name}")
    return f"/cvmfs/{name}"


def proxy_requests() -> list[str]:
    """Return the requests in the proxy cache's log."""
    text = testinfra.get_host("podman://control1").file("/run/asked").content_string
    return str(text).splitlines()


def converge(variables: dict[str, object], *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the scenario's converge.yml with extra variables and arguments."""
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"),
         "--extra-vars", json.dumps(variables), *arguments, str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.mark.parametrize("name", ["known.vendor.example.org", "belle.own.example.org"])
def test_repository_is_mounted_on_first_access(client: Host, name: str) -> None:
    """The role's autofs map mounts it, from the servers of its domain, through the proxy."""
    client.run(f"umount /cvmfs/{name}")
    assert f" /cvmfs/{name} " not in client.file("/proc/mounts").content_string
    assert (
        client.file(f"{repository_path(client, name)}/hello").content_string
        == f"hello from {name}\n"
    )
    assert f"cvmfs2 /cvmfs/{name} tmpfs ro," in client.file("/proc/mounts").content_string
    address = NODES[client.backend.name]
    assert f"{address} http://stratum-one.example.org/cvmfs/{name}/hello" in proxy_requests()


def test_unlisted_repository_is_not_mounted(client: Host) -> None:
    assert client.run("ls %s", repository_path(client, "foreign.vendor.example.org")).rc != 0


def test_repository_signed_with_other_key_is_refused() -> None:
    """A repository in the site's own domain must be signed with the site's own key.

    The request for the whitelist proves that the client reached the repository before it refused.
    """
    name = "forged.own.example.org"
    result = converge({"cvmfs_client_repositories": [name, "belle.own.example.org"]})
    try:
        assert result.returncode == 0, result.stdout[-3000:]
        for node, address in NODES.items():
            client = testinfra.get_host(f"podman://{node}")
            assert client.run("ls %s", repository_path(client, name)).rc != 0
            path = f"http://stratum-one.example.org/cvmfs/{name}/.cvmfswhitelist"
            assert f"{address} {path}" in proxy_requests()
            # The role made the client reload its configuration.
            assert client.file("/run/cvmfs-reloaded").exists
    finally:
        restore_result = converge({})
    assert restore_result.returncode == 0, restore_result.stdout[-3000:]


def test_client_config_has_repositories_proxy_quota_and_key(client: Host) -> None:
    config_lines = client.check_output("cvmfs_config showconfig belle.own.example.org").splitlines()
    assert "CVMFS_REPOSITORIES=known.vendor.example.org,belle.own.example.org" in config_lines
    assert f"CVMFS_HTTP_PROXY={PROXY_URL};DIRECT" in config_lines
    assert "CVMFS_QUOTA_LIMIT=4096" in config_lines
    assert "CVMFS_PUBLIC_KEY=/etc/cvmfs/keys/own.example.org/b2ct-0.pub" in config_lines
    assert (
        client.check_output(". /etc/profile.d/b2ct-belle2.sh; echo $BELLE2_CONDB_PROXY")
        == PROXY_URL
    )


def test_cvmfs_package_comes_from_signed_upstream_repository(client: Host) -> None:
    """On EL, check the RPM's signing key. On Debian, check the package's origin."""
    if client.exists("rpm"):
        assert "Key ID" in client.check_output("rpm -qi cvmfs")
        signature = client.check_output("rpm -q --qf '%{SIGPGP:pgpsig}%{RSAHEADER:pgpsig}' cvmfs")
        key_id = (FOLDER / "fingerprint").read_text()[-16:].lower()
        assert key_id in signature
        return
    assert "packages.scenario.example.org" in client.check_output("apt-cache policy cvmfs")


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"cvmfs_client_key_fingerprint": "0" * 40}, f"but {'0' * 40} is expected"),
        ({"cvmfs_client_package_repository": "http://packages.scenario.example.org/repo"},
         "URLs of packages and key begin with https://"),
        ({"cvmfs_client_proxies": ["10.89.0.31:3128"]}, "proxies are http://address:port"),
        ({"cvmfs_client_repositories": ["belle"]}, "repositories are full names"),
    ],
    ids=["another fingerprint", "no TLS", "proxy", "repository"],
)  # fmt: skip
def test_role_refuses_invalid_settings_on_all_nodes(
    variables: dict[str, object], message: str
) -> None:
    result = converge(variables)
    assert result.returncode != 0
    # Both nodes report the error.
    assert " ".join(result.stdout.split()).count(message) >= len(NODES), result.stdout
    # The configured package repositories are unchanged.
    for node in NODES:
        client = testinfra.get_host(f"podman://{node}")
        assert client.run("grep -r stranger /etc/apt/sources.list.d /etc/yum.repos.d").rc != 0


def test_package_key_with_wrong_fingerprint_is_not_installed(client: Host) -> None:
    """Delete the trusted package key, and let the role download a foreign one.

    The role must refuse it. A run with the default settings then installs the correct key.
    """
    node = client.backend.name
    folder = "/etc/pki/rpm-gpg" if client.exists("rpm") else "/etc/apt/keyrings"
    (key_file,) = client.check_output(f"find {folder} -iname '*cernvm*'").split()
    client.check_output(f"rm {key_file}")
    result = converge({"cvmfs_client_key_url": f"{PACKAGE_URL}/stranger.key"}, f"--limit={node}")
    assert result.returncode != 0
    assert "is expected: either the owner has a new key" in " ".join(result.stdout.split())
    assert not client.file(key_file).exists
    restore_result = converge({}, f"--limit={node}")
    assert restore_result.returncode == 0, restore_result.stdout[-3000:]
    assert client.file(key_file).exists


def test_packages_signed_with_other_key_are_refused(client: Host) -> None:
    """The trusted key is correct, so apt and dnf themselves reject the foreign signature."""
    node = client.backend.name
    remove = "dnf -q -y remove cvmfs" if client.exists("rpm") else "apt-get -qq -y purge cvmfs"
    client.run("umount /cvmfs/*")
    client.check_output(remove)
    client.run("dnf clean all; rm -rf /var/lib/apt/lists/packages*")
    result = converge(
        {"cvmfs_client_package_repository": f"{PACKAGE_URL}/stranger"}, f"--limit={node}"
    )
    assert result.returncode != 0
    assert not client.file("/usr/bin/cvmfs_config").exists
    restore_result = converge({}, f"--limit={node}")
    assert restore_result.returncode == 0, restore_result.stdout[-3000:]
    assert client.file(repository_path(client, "belle.own.example.org") + "/hello").exists
