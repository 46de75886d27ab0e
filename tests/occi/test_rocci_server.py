"""A client logs in, lists, starts a machine from a template, sees it run, stops and deletes it.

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
from b2ct.node.programs.guard.relay import REFUSAL_MARKER
from b2ct.verify import clients
from tests.occi.cloud import Cloud, request_of_the_how_to
from tests.support.doubles.oned import Oned
from tests.support.node.filter_calls import running_filter

ROOT = Path(__file__).parents[2]
SOURCES = Path(os.environ["B2CT_TEST_ROCCI_SOURCES"])
LIBRARIES = sorted(SOURCES.glob("ruby*"))
ONED = os.environ.get("B2CT_TEST_ROCCI_ONED")
SCHEMA = "http://schemas.ogf.org/occi/infrastructure"
USER_DATA = base64.b64encode(b"#!/bin/sh\n[[ -e /etc/motd ]]>/dev/null\n").decode()
Ask = Callable[..., tuple[int, str]]

pytestmark = pytest.mark.slow


class Sources:
    """GitHub, with the archives of the named folder."""

    def get_small_file(self, url: str) -> bytes:
        return (SOURCES / f"{url.split('/')[4]}.tar.gz").read_bytes()


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    if ONED:
        login, _, endpoint = ONED.rpartition("@")
        made = Cloud(endpoint, login)
        yield made
        made.remove()
        return
    auth = tmp_path_factory.mktemp("oned") / "one_auth"
    auth.write_text("oneadmin:opennebula")
    with Oned(auth) as oned:
        yield Cloud(oned.endpoint, "oneadmin:opennebula")


@pytest.fixture(scope="module")
def guard(cloud: Cloud) -> Iterator[str]:
    """Run the guard's filter in front of oned, and yield its endpoint."""
    with running_filter(cloud.endpoint) as port:
        yield f"http://127.0.0.1:{port}/RPC2"


def unit_environment(endpoint: str) -> dict[str, str]:
    """Return the environment that the role's unit sets."""
    unit = (ROOT / "roles/rocci/templates/etc/systemd/system/rocci.service.j2").read_text()
    text = Template(unit.partition("\n")[2]).render(
        rocci_workers=1,
        rocci_names=["cloud.example.org"],
        rocci_port=11443,
        rocci_endpoint=endpoint,
    )
    lines = re.findall("^Environment=(.*)", text, re.MULTILINE)
    return dict(word.split("=", 1) for line in lines for word in line.split())


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build rOCCI-server's system, and unpack it."""
    folder = tmp_path_factory.mktemp("system")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("B2CT_BASE_DIR", os.environ.get("B2CT_TEST_CACHE", str(folder / "store")))
        patch.setattr(rocci, "Client", Sources)
        system = rocci.rocci_system() or rocci.build_rocci()[0]
    (folder / "root").mkdir()
    subprocess.run(["tar", "-xf", system, "--exclude=./dev/*", "-C", folder / "root"], check=True)
    return folder / "root"


@contextmanager
def running(root: Path, library: Path, endpoint: str, folder: Path) -> Iterator[Path]:
    """Start rOCCI-server with one of OpenNebula's Ruby libraries, and yield its socket."""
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
             *(word for pair in settings.items() for word in ("--setenv", *pair)),
             "--", "/usr/bin/puma", "--config", "/opt/rocci/puma.rb"],
            stdout=log, stderr=log,
        )  # fmt: skip
    try:
        while not socket.exists():
            assert server.poll() is None, Path(log.name).read_text()
            time.sleep(0.5)
        yield socket
        # Neither the user's password nor that of verify's temporary user is logged.
        assert not re.search("secret|[0-9a-f]{64}", Path(log.name).read_text())
    finally:
        server.terminate()
        server.wait()


@pytest.fixture(scope="module", params=LIBRARIES, ids=lambda library: library.name)
def socket(request, root, guard, tmp_path_factory):
    with running(root, request.param, guard, tmp_path_factory.mktemp("rocci")) as path:
        yield path


@pytest.fixture
def ask(socket: Path, cloud: Cloud) -> Ask:
    """Return a function that sends a request to rOCCI-server."""

    def function(
        path: str, *options: str, user: str = cloud.user, secret: str | None = "secret"
    ) -> tuple[int, str]:
        token = base64.b64encode(f"{user}:{secret}".encode()).decode()
        login = ["--header", f"X-Auth-Token: {token}"] if secret else []
        done = subprocess.run(
            ["curl", "--silent", "--unix-socket", socket, "--write-out", "\n%{http_code}", *login,
             "--header", "X-Forwarded-Proto: https", "--header", "Accept: text/plain",
             "--header", "Content-Type: text/plain", *options, f"http://localhost{path}"],
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        text, _, status = done.stdout.rpartition("\n")
        return int(status), text

    return function


def verify(socket: Path, cloud: Cloud, guard: str, home: Path) -> None:
    """Run the client of ``b2ct verify``."""
    (home / ".one").mkdir()
    (home / ".one/one_auth").write_text(cloud.login)
    arguments = ("https://localhost", "", str(home), str(socket), guard)
    try:
        clients.run(testinfra.get_host("local://"), clients.OCCI, *arguments)
    finally:
        assert "b2ct-verify-" not in cloud.call("userpool.info")


def wait(ask: Ask, path: str, state: str) -> None:
    for _ in range(120):
        status, text = ask(path)
        assert status == 200, text
        if f'occi.compute.state="{state}"' in text:
            return
        time.sleep(1)
    raise AssertionError(text)


def test_only_users_of_opennebula_get_in(ask: Ask, cloud: Cloud) -> None:
    assert ask("/-/", secret=None)[0] == 401
    assert ask("/-/", secret="wrong")[0] == 401
    assert ask("/-/")[0] == 200


def test_users_who_see_several_groups_are_refused(ask: Ask, cloud: Cloud) -> None:
    assert ask("/-/", user=cloud.user_in_two_groups)[0] == 401
    name, _, password = cloud.login.partition(":")
    assert ask("/-/", user=name, secret=password)[0] == 401


def test_a_busy_client_is_neither_throttled_nor_banned(ask: Ask) -> None:
    """Upstream allows 360 requests a minute, and 120 without credentials."""
    assert {ask("/-/", secret=None)[0] for _ in range(750)} == {401}
    assert ask("/-/")[0] == 200


def test_verify_passes(socket: Path, cloud: Cloud, guard: str, tmp_path: Path) -> None:
    verify(socket, cloud, guard, tmp_path)


def test_verify_fails_if_it_cannot_reach_oned(
    root: Path, cloud: Cloud, guard: str, tmp_path: Path
) -> None:
    with Socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}/RPC2"
        with (
            running(root, LIBRARIES[-1], endpoint, tmp_path) as socket,
            pytest.raises(AssertionError, match="GET /-/ answers 500"),
        ):
            verify(socket, cloud, guard, tmp_path)


def test_the_filter_refuses_an_unsafe_value(ask: Ask, cloud: Cloud) -> None:
    unsafe = request_of_the_how_to(cloud).replace("alice@example.org", "alice]]")
    status, answer = ask("/compute/", "--data-binary", unsafe)
    assert status >= 400
    assert REFUSAL_MARKER in answer and "SSH_PUBLIC_KEY" in answer, (status, answer)
    assert ask("/compute/")[0] == 204


def test_the_vm_of_the_how_to(ask: Ask, cloud: Cloud) -> None:
    status, offered = ask("/-/")
    assert status == 200
    assert f'title="{cloud.user}"' in offered
    assert 'title="CRTP/1.1 Resource Template - Small"' in offered
    assert ask("/compute/")[0] == 204
    wanted = request_of_the_how_to(cloud)
    wanted += f'Category: user_data; scheme="{SCHEMA}/compute#"; class="mixin"\n'
    wanted += f'X-OCCI-Attribute: occi.compute.userdata="{USER_DATA}"\n'
    status, place = ask("/compute/", "--data-binary", wanted)
    assert status == 201, place
    path = "/" + place.partition("11443/")[2]
    wait(ask, path, "active")
    assert 'occi.networkinterface.address="10.1.0.' in ask(path)[1]
    vm = ElementTree.fromstring(cloud.call("vm.info", int(path.rpartition("/")[2])))
    assert vm.findtext("TEMPLATE/CONTEXT/SSH_PUBLIC_KEY") == "ssh-ed25519 AAAA… alice@example.org"
    assert vm.findtext("TEMPLATE/CONTEXT/USER_DATA") == USER_DATA
    assert vm.findtext("UNAME") == cloud.user
    stop = f'Category: stop; scheme="{SCHEMA}/compute/action#"; class="action"'
    assert ask(f"{path}?action=stop", "--data-binary", stop)[0] == 204
    wait(ask, path, "inactive")
    assert ask(path, "--request", "DELETE")[0] == 204
    for _ in range(60):
        if ask("/compute/")[0] == 204:
            return
        time.sleep(1)
    raise AssertionError("the machine is still there")
