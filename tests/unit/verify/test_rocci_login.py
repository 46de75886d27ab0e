"""Tests that verify logs in to rOCCI-server as a temporary, unprivileged user."""

from __future__ import annotations

import base64
import re
import runpy
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
import trustme

from b2ct.shared.node.client import Client, RefusedError
from b2ct.shared.node.packing import inline
from b2ct.shared.node.temporary_user import temporary_user
from b2ct.verify.checks import test_rocci
from tests.containers.places import SCENARIOS
from tests.support.doubles.oned import Oned
from tests.support.verify.clients import HOST, http_server

pytestmark = pytest.mark.integration

occi = runpy.run_path(str(SCENARIOS / "rocci/files/puma"))["occi"]
BUILT_IN_USERS = ["oneadmin", "serveradmin"]


@pytest.fixture
def oned(tmp_path, monkeypatch):
    """Provide a client, logged in as oneadmin, of a simulated oned."""
    auth_file = tmp_path / ".one/one_auth"
    auth_file.parent.mkdir()
    auth_file.write_text("oneadmin:with:a:colon\n")
    monkeypatch.setattr(test_rocci, "ONEADMIN_HOME", str(tmp_path))
    with Oned(auth_file) as simulated_oned:
        yield Client(simulated_oned.endpoint, str(auth_file))


def user_names(oned):
    return sorted(name.text for name in oned.info("one.userpool.info").findall("USER/NAME"))


@pytest.fixture
def rocci(oned, tmp_path, monkeypatch):
    """Provide a mock rOCCI-server; its ``check`` returns "passed" or the skip reason."""
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(test_rocci, "SOCKET", "socket")
    mock = SimpleNamespace(answer=lambda path, token: occi(path, token, oned.endpoint))

    def check(certificate="127.0.0.1", **overrides):
        use_socket = "rocci_client_authorities" in overrides

        def respond(request):
            header = request.headers["X-Auth-Token" if use_socket else "Authorization"]
            status, text = mock.answer(request.path, header.removeprefix("Basic "))
            return status, {}, text

        tls = None if use_socket else ca.issue_cert(certificate)
        with http_server(respond, tls, "socket" if use_socket else "") as port:
            variables = {
                "rocci_enabled": True,
                "rocci_names": ["127.0.0.1"],
                "rocci_port": port,
                "rocci_address": "",
                "rocci_endpoint": oned.endpoint,
                "rocci_client_authorities": "",
                "opennebula_frontend_address": "127.0.0.1",
                "opennebula_frontend_failover_address": "",
                "opennebula_frontend_active": True,
            }
            try:
                test_rocci.test_user_logs_in(HOST, variables | overrides)
            except pytest.skip.Exception as skipped:
                return skipped.msg
        return "passed"

    mock.check = check
    return mock


def test_mock_rocci_refuses_users_who_see_several_groups(oned):
    """ada is in one group and bob in two. The admin, in group 0 (oneadmin), sees all groups."""
    group = oned.call("one.group.allocate", "belle")
    oned.call("one.user.allocate", "ada", "secret", "core", [1])
    oned.call("one.user.allocate", "bob", "secret", "core", [1, group])
    oned.call("one.user.allocate", "admin", "secret", "core", [0])
    for name, status in (("ada", 200), ("bob", 401), ("admin", 401)):
        token = base64.b64encode(f"{name}:secret".encode())
        assert occi("/-/", token, oned.endpoint)[0] == status


@pytest.mark.parametrize("overrides", [{}, {"rocci_client_authorities": "/etc/users.pem"}])
def test_successful_login_check_deletes_its_temporary_user(rocci, oned, overrides):
    """If nginx requires client certificates, the check uses rOCCI-server's Unix socket."""
    assert rocci.check(**overrides) == "passed"
    assert user_names(oned) == BUILT_IN_USERS


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ((500, "Failed to retrieve requested entities"), "GET /-/ answers 500"),
        ((401, "Not authorized"), "GET /-/ answers 401"),
        ((200, "Welcome to nginx"), "GET /-/ answers 200: Welcome"),
        ((200, "Category: compute;"), "accepts a wrong password"),
    ],
)
def test_failed_login_check_deletes_its_temporary_user(rocci, oned, response, message):
    rocci.answer = lambda path, token: response
    with pytest.raises(AssertionError, match=message):
        rocci.check()
    assert user_names(oned) == BUILT_IN_USERS


def test_the_second_node_is_checked_after_a_failover(rocci):
    """The node is not the initially active front-end, but now has the virtual IP, 127.0.0.1."""
    failed_over = {
        "opennebula_frontend_active": False,
        "opennebula_frontend_failover_address": "127.0.0.1",
    }
    assert rocci.check(**failed_over) == "passed"
    with pytest.raises(AssertionError, match="certificate"):
        rocci.check(certificate="control2.example.org", **failed_over)


def test_the_standby_of_an_ha_pair_is_skipped(rocci):
    """The node's addresses do not include the virtual IP, 127.0.0.2."""
    assert "standby" in rocci.check(opennebula_frontend_failover_address="127.0.0.2")


def test_check_fails_on_node_that_never_runs_oned(rocci):
    with pytest.raises(AssertionError, match="only the oned of its own node"):
        rocci.check(opennebula_frontend_active=False)


def test_temporary_user_is_unprivileged_and_cannot_create_vms(oned):
    with temporary_user(oned) as credentials:
        client = Client(oned.endpoint, login=credentials)
        groups = client.info("one.user.info", -1).findall("GROUPS/ID")
        assert [group.text for group in groups] == ["1"]
        with pytest.raises(RefusedError, match="quota"):
            client.call("one.vm.allocate", "CPU=1\nMEMORY=64", False)


def test_the_next_run_deletes_only_the_user_of_a_killed_run(oned):
    """``os._exit`` simulates the kill. b2ct-verify-mine only has a similar name, and must stay."""
    oned.call("one.user.allocate", "b2ct-verify-mine", "secret", "core", [1])
    program = inline("temporary_user") + (
        "from b2ct_node.client import Client\n"
        "import os, sys\nfrom b2ct_node.temporary_user import temporary_user\n"
        "with temporary_user(Client(*sys.argv[1:])): os._exit(0)"
    )
    subprocess.run([sys.executable, "-c", program, oned.endpoint, oned.auth_file], check=True)
    assert re.fullmatch("b2ct-verify-[0-9a-f]+", user_names(oned)[0])
    with temporary_user(oned):
        pass
    assert user_names(oned) == ["b2ct-verify-mine", *BUILT_IN_USERS]


def test_concurrent_runs_keep_their_users(oned):
    def run(_):
        with temporary_user(oned) as credentials:
            return Client(oned.endpoint, login=credentials).call("one.system.version")

    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(run, range(8)))


def test_rocci_image_without_disk_size_patch_gets_a_warning(tmp_path):
    """The patch matters because the site restricts DISK/SIZE."""
    host = SimpleNamespace(check_output=lambda _: str(tmp_path), file=HOST.file)
    settings = {"VM_RESTRICTED_ATTR": ["DISK/SIZE"]}
    variables = {"rocci_enabled": True, "opennebula_frontend_settings": settings}
    warnings = []
    test_rocci.test_handles_restricted_disk_sizes(host, variables, warnings.append)
    assert "b2ct image build SITE --rocci" in warnings.pop()
    patch = tmp_path / test_rocci.DISK_SIZE_PATCH.lstrip("/")
    patch.parent.mkdir(parents=True)
    patch.touch()
    test_rocci.test_handles_restricted_disk_sizes(host, variables, warnings.append)
    assert warnings == []
