"""An OCCI client logs in, lists resources, and creates, stops and deletes a VM.

As on a site, rOCCI-server reaches oned only through the guard's filter.
"""

from __future__ import annotations

import base64
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from socket import socket as Socket  # noqa: N812
from xml.etree import ElementTree

import pytest
import testinfra
from jinja2 import Template

from b2ct.image import rocci
from b2ct.shared.node.programs.guard.values import REFUSAL_MARKER
from b2ct.verify import clients
from tests.occi.cloud import OcciCloud, documented_request
from tests.support.doubles.oned import Oned
from tests.support.node.filter_calls import running_filter

ROOT = Path(__file__).parents[2]
SOURCES = Path(os.environ["B2CT_TEST_ROCCI_SOURCES"])
RUBY_LIBRARIES = sorted(SOURCES.glob("ruby*"))
REAL_ONED = os.environ.get("B2CT_TEST_ROCCI_ONED")
SCHEMA = "http://schemas.ogf.org/occi/infrastructure"
USER_DATA = base64.b64encode(b"#!/bin/sh\n[[ -e /etc/motd ]]>/dev/null\n").decode()
SendRequest = Callable[..., tuple[int, str]]

pytestmark = pytest.mark.slow


class LocalSources:
    """A replacement for the download client that serves GitHub archives from a local folder."""

    def get_small_file(self, url: str) -> bytes:
        """Return the local archive of the repository that a GitHub URL names."""
        return (SOURCES / f"{url.split('/')[4]}.tar.gz").read_bytes()


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OcciCloud]:
    """Return the test objects, in the oned that B2CT_TEST_ROCCI_ONED names or in a mock."""
    if REAL_ONED:
        login, _, endpoint = REAL_ONED.rpartition("@")
        real_cloud = OcciCloud(endpoint, login)
        yield real_cloud
        real_cloud.remove()
        return
    auth = tmp_path_factory.mktemp("oned") / "one_auth"
    auth.write_text("oneadmin:opennebula")
    with Oned(auth) as oned:
        yield OcciCloud(oned.endpoint, "oneadmin:opennebula")


@pytest.fixture(scope="module")
def guard_endpoint(cloud: OcciCloud) -> Iterator[str]:
    """Run the guard's filter in front of oned, and yield its endpoint."""
    with running_filter(cloud.endpoint, oneadmin_login=cloud.login) as port:
        yield f"http://127.0.0.1:{port}/RPC2"


def unit_environment(endpoint: str) -> dict[str, str]:
    """Return the environment variables that the rocci role's systemd unit sets."""
    unit = (ROOT / "roles/rocci/templates/etc/systemd/system/rocci.service.j2").read_text()
    text = Template(unit.partition("\n")[2]).render(
        rocci_workers=1,
        rocci_names=["cloud.example.org"],
        rocci_port=11443,
        rocci_endpoint=endpoint,
    )
    lines = re.findall("^Environment=(.*)", text, re.MULTILINE)
    return dict(assignment.split("=", 1) for line in lines for assignment in line.split())


@pytest.fixture(scope="module")
def rocci_root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build and unpack rOCCI-server's root file system, and return its folder."""
    folder = tmp_path_factory.mktemp("system")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("B2CT_BASE_DIR", os.environ.get("B2CT_TEST_CACHE", str(folder / "store")))
        patch.setattr(rocci, "Client", LocalSources)
        system = rocci.rocci_system() or rocci.build_rocci()[0]
    (folder / "root").mkdir()
    subprocess.run(["tar", "-xf", system, "--exclude=./dev/*", "-C", folder / "root"], check=True)
    return folder / "root"


@contextmanager
def running_rocci(root: Path, library: Path, endpoint: str, folder: Path) -> Iterator[Path]:
    """Start rOCCI-server in a bubblewrap sandbox, and yield its Unix socket.

    ``root`` is its root file system, ``library`` a version of OpenNebula's Ruby library, and
    ``endpoint`` the XML-RPC URL that it calls.
    """
    (folder / "run").mkdir()
    socket = folder / "run/puma.sock"
    settings = unit_environment(endpoint)
    with (folder / "log").open("w") as log:
        server = subprocess.Popen(
            ["bwrap", "--unshare-pid", "--die-with-parent", "--ro-bind", root, "/",
             "--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp", "--tmpfs", "/run",
             "--tmpfs", "/opt/rocci/server/tmp", "--tmpfs", "/opt/rocci/server/log",
             "--bind", folder / "run", "/run/rocci",
             "--ro-bind", library, "/usr/lib/one/ruby", "--clearenv",
             *(arg for variable in settings.items() for arg in ("--setenv", *variable)),
             "--", "/usr/bin/puma", "--config", "/opt/rocci/puma.rb"],
            stdout=log, stderr=log,
        )  # fmt: skip
    try:
        while not socket.exists():
            assert server.poll() is None, Path(log.name).read_text()
            time.sleep(0.5)
        yield socket
        # The log contains neither the user's password nor that of the temporary user of `b2ct
        # verify`.
        assert not re.search("secret|[0-9a-f]{64}", Path(log.name).read_text())
    finally:
        server.terminate()
        server.wait()


@pytest.fixture(scope="module", params=RUBY_LIBRARIES, ids=lambda library: library.name)
def rocci_socket(request, rocci_root, guard_endpoint, tmp_path_factory):
    """Run rOCCI-server once for each Ruby library version, and yield its Unix socket."""
    with running_rocci(
        rocci_root, request.param, guard_endpoint, tmp_path_factory.mktemp("rocci")
    ) as path:
        yield path


@pytest.fixture
def occi_request(rocci_socket: Path, cloud: OcciCloud) -> SendRequest:
    """Return a function that sends a request to rOCCI-server and returns (status, body)."""

    def send(
        path: str, *options: str, user: str = cloud.user, secret: str | None = "secret"
    ) -> tuple[int, str]:
        token = base64.b64encode(f"{user}:{secret}".encode()).decode()
        auth_options = ["--header", f"X-Auth-Token: {token}"] if secret else []
        result = subprocess.run(
            ["curl", "--silent", "--unix-socket", rocci_socket, "--write-out", "\n%{http_code}",
             *auth_options,
             "--header", "X-Forwarded-Proto: https", "--header", "Accept: text/plain",
             "--header", "Content-Type: text/plain", *options, f"http://localhost{path}"],
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        text, _, status = result.stdout.rpartition("\n")
        return int(status), text

    return send


def run_verify_client(socket: Path, cloud: OcciCloud, guard: str, home: Path) -> None:
    """Run the OCCI client of ``b2ct verify``, and assert that it removes its temporary user."""
    (home / ".one").mkdir()
    (home / ".one/one_auth").write_text(cloud.login)
    arguments = ("https://localhost", "", str(home), str(socket), guard)
    try:
        clients.run(testinfra.get_host("local://"), clients.OCCI, *arguments)
    finally:
        assert "b2ct-verify-" not in cloud.call("userpool.info")


def wait_for_state(ask: SendRequest, path: str, state: str) -> None:
    """Poll a compute resource for up to two minutes, until it has this OCCI state."""
    for _ in range(120):
        status, text = ask(path)
        assert status == 200, text
        if f'occi.compute.state="{state}"' in text:
            return
        time.sleep(1)
    raise AssertionError(text)


def test_login_requires_valid_opennebula_credentials(
    occi_request: SendRequest, cloud: OcciCloud
) -> None:
    """``/-/`` is OCCI's query interface. By default, requests carry a valid password."""
    assert occi_request("/-/", secret=None)[0] == 401
    assert occi_request("/-/", secret="wrong")[0] == 401
    assert occi_request("/-/")[0] == 200


def test_users_who_see_several_groups_are_refused(
    occi_request: SendRequest, cloud: OcciCloud
) -> None:
    """This applies to a member of two groups, and to oneadmin, who sees all groups."""
    assert occi_request("/-/", user=cloud.user_in_two_groups)[0] == 401
    name, _, password = cloud.login.partition(":")
    assert occi_request("/-/", user=name, secret=password)[0] == 401


def test_a_busy_client_is_neither_throttled_nor_banned(occi_request: SendRequest) -> None:
    """After 750 requests without credentials, a valid request still succeeds.

    Upstream's defaults allow only 360 requests a minute, and 120 without credentials.
    """
    assert {occi_request("/-/", secret=None)[0] for _ in range(750)} == {401}
    assert occi_request("/-/")[0] == 200


def test_verify_client_passes_against_rocci_server(
    rocci_socket: Path, cloud: OcciCloud, guard_endpoint: str, tmp_path: Path
) -> None:
    run_verify_client(rocci_socket, cloud, guard_endpoint, tmp_path)


def test_verify_client_fails_if_rocci_cannot_reach_oned(
    rocci_root: Path, cloud: OcciCloud, guard_endpoint: str, tmp_path: Path
) -> None:
    """rOCCI-server's endpoint is a port that is bound but not listening, so calls fail."""
    with Socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}/RPC2"
        with (
            running_rocci(rocci_root, RUBY_LIBRARIES[-1], endpoint, tmp_path) as socket,
            pytest.raises(AssertionError, match="GET /-/ answers 500"),
        ):
            run_verify_client(socket, cloud, guard_endpoint, tmp_path)


def test_guard_filter_rejects_unsafe_ssh_key_and_creates_no_vm(
    occi_request: SendRequest, cloud: OcciCloud
) -> None:
    """b2ct's API filter refuses ``]]`` in the key, which could end a CDATA section in oned.

    Status 204 for ``/compute/`` means that the user has no VMs.
    """
    unsafe_request = documented_request(cloud).replace("alice@example.org", "alice]]")
    status, body = occi_request("/compute/", "--data-binary", unsafe_request)
    assert status >= 400
    assert REFUSAL_MARKER in body and "SSH_PUBLIC_KEY" in body, (status, body)
    assert occi_request("/compute/")[0] == 204


def test_documented_request_creates_vm_that_stops_and_deletes(
    occi_request: SendRequest, cloud: OcciCloud
) -> None:
    """Follow a VM's life cycle over OCCI, starting with the request in the rOCCI guide.

    ``/-/`` lists the templates, one of which is named after the user. Status 204 for ``/compute/``
    means that the user has no VMs.
    """
    status, categories = occi_request("/-/")
    assert status == 200
    assert f'title="{cloud.user}"' in categories
    assert 'title="CRTP/1.1 Resource Template - Small"' in categories
    assert occi_request("/compute/")[0] == 204
    create_request = documented_request(cloud)
    create_request += f'Category: user_data; scheme="{SCHEMA}/compute#"; class="mixin"\n'
    create_request += f'X-OCCI-Attribute: occi.compute.userdata="{USER_DATA}"\n'
    status, location = occi_request("/compute/", "--data-binary", create_request)
    assert status == 201, location
    path = "/" + location.partition("11443/")[2]
    wait_for_state(occi_request, path, "active")
    assert 'occi.networkinterface.address="10.1.0.' in occi_request(path)[1]
    vm = ElementTree.fromstring(cloud.call("vm.info", int(path.rpartition("/")[2])))
    assert vm.findtext("TEMPLATE/CONTEXT/SSH_PUBLIC_KEY") == "ssh-ed25519 AAAA… alice@example.org"
    assert vm.findtext("TEMPLATE/CONTEXT/USER_DATA") == USER_DATA
    assert vm.findtext("UNAME") == cloud.user
    stop_action = f'Category: stop; scheme="{SCHEMA}/compute/action#"; class="action"'
    assert occi_request(f"{path}?action=stop", "--data-binary", stop_action)[0] == 204
    wait_for_state(occi_request, path, "inactive")
    assert occi_request(path, "--request", "DELETE")[0] == 204
    for _ in range(60):
        if occi_request("/compute/")[0] == 204:
            return
        time.sleep(1)
    raise AssertionError("the machine is still there")
