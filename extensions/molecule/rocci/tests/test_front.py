"""Test the role rocci's archive, nginx and systemd set-up with a mock rOCCI-server."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import testinfra
from testinfra.host import Host

from tests.containers.places import SCENARIOS
from tests.occi.cloud import OcciCloud, documented_request
from tests.support.waiting import until

SCENARIO = SCENARIOS / "rocci"
CERT_FOLDER = Path(os.environ["MOLECULE_EPHEMERAL_DIRECTORY"]) / "rocci"
SERVER_NAME = "cloud.scenario.example.org"
NODES = {"control1": "10.89.0.11", "control2": "10.89.0.12"}
UNLISTED_ADDRESS = "192.0.2.66"
OcciRequest = Callable[..., tuple[str, str]]


@pytest.fixture(scope="module", params=NODES)
def node(request: pytest.FixtureRequest) -> str:
    name: str = request.param
    return name


@pytest.fixture
def host(node: str) -> Host:
    return testinfra.get_host(f"podman://{node}")


@pytest.fixture(scope="module")
def cloud(node: str) -> OcciCloud:
    """Return a client of the node's oned, in which the user alice has been created."""
    cloud = OcciCloud(f"http://{NODES[node]}:2633/RPC2", "oneadmin:opennebula")
    cloud.call("user.allocate", "alice", "secret", "", [1])
    return cloud


def run_playbook(playbook: str, *options: str) -> None:
    result = subprocess.run(
        ["ansible-playbook", "--inventory", SCENARIO / "inventory", SCENARIO / playbook, *options],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout[-3000:]


@pytest.fixture(scope="module", autouse=True)
def check_removal_afterwards() -> Iterator[None]:
    """After all tests, disable rOCCI and check that the role removes what it has set up."""
    yield
    run_playbook("off.yml")
    for name in NODES:
        host = testinfra.get_host(f"podman://{name}")
        assert not host.service("rocci").is_running
        assert not host.service("rocci").is_enabled
        assert not host.service("b2ct-rocci-gate").is_running
        assert ":11443 " not in host.check_output("ss -Hltn")
        assert "b2ct_rocci" not in host.check_output("nft list tables")


@pytest.fixture
def occi_request(node: str, cloud: OcciCloud) -> OcciRequest:
    """Return a function that sends an OCCI request with curl and returns (status, body)."""

    def send(
        *arguments: str, path: str = "/", login: bool = True, with_certificate: bool = True
    ) -> tuple[str, str]:
        command = ["curl", "--silent", "--cacert", str(CERT_FOLDER / "server.pem"),
                   "--resolve", f"{SERVER_NAME}:11443:{NODES[node]}", "--write-out",
                   "\n%{http_code}",
                   *(["--cert", str(CERT_FOLDER / "user.pem")] if with_certificate else []),
                   *(["--user", "alice:secret"] if login else []),
                   *arguments, f"https://{SERVER_NAME}:11443{path}"]  # fmt: skip
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        body, _, status = result.stdout.rpartition("\n")
        return status, body

    return send


def test_server_runs_unprivileged_in_systemd_sandbox(occi_request: OcciRequest, host: Host) -> None:
    """The mock server reports its own privileges, and what it can see and write."""
    status, text = occi_request()
    assert status == "200", text
    report = json.loads(text)
    assert report["user"] == host.user("rocci").uid
    assert int(report["capabilities"], 16) == 0
    assert report["no_new_privileges"] == "1"
    assert not report["sees_init"]
    assert report["set_priority"] == report["write_code"] == "PermissionError"
    # The sandbox hides the node's settings and data.
    assert not {"boot", "media", "mnt", "srv"} & set(report["folders"])
    assert report["write_usr"] == report["write_opt"] == "OSError"
    assert report["write_tmp"] == "done"
    assert (report["library"], report["backend"]) == (["opennebula"], "opennebula")
    exposure_line = host.check_output(
        "systemd-analyze security --no-pager rocci.service | tail -n 1"
    )
    # The scale ends at 10, for a service without protection.
    assert float(exposure_line.split("rocci.service: ")[1].split()[0]) < 2, exposure_line


def test_server_can_connect_only_to_oned_port(occi_request: OcciRequest, host: Host) -> None:
    """The mock server probes oned's port 2633, and port 3306, which other users can reach.

    The restriction also holds after a restart of nftables, which removes all tables.
    """
    host.check_output(
        "systemd-run --unit=listener --socket-property=ListenStream=127.0.0.1:3306 sleep infinity"
    )

    def probe_ports() -> dict[str, str]:
        until("rOCCI-server answers", lambda: occi_request()[0] == "200")
        ports: dict[str, str] = json.loads(occi_request("--header", "X-Ports: 2633 3306")[1])[
            "ports"
        ]
        return ports

    try:
        host.check_output("runuser --user nobody -- bash -c ': </dev/tcp/127.0.0.1/3306'")
        assert probe_ports() == {"2633": "done", "3306": "ConnectionRefusedError"}
        # The EL-like image has Debian's nftables unit, but not its configuration file.
        host.check_output("touch /etc/nftables.conf")
        host.check_output("systemctl start nftables && systemctl restart nftables")
        assert probe_ports() == {"2633": "done", "3306": "ConnectionRefusedError"}
    finally:
        host.run("systemctl stop listener.socket listener.service")


def test_basic_auth_is_passed_to_server_as_x_auth_token(occi_request: OcciRequest) -> None:
    """The token is "alice:secret" in base64. A client may also send it as X-Auth-Token itself."""
    token = "YWxpY2U6c2VjcmV0"
    for arguments, login in (((), True), (("--header", f"X-Auth-Token: {token}"), False)):
        status, text = occi_request(*arguments, login=login)
        assert status == "200", text
        headers = json.loads(text)["headers"]
        assert headers["X-Auth-Token"] == token
        assert "Authorization" not in headers


def test_request_without_credentials_gets_basic_auth_challenge(occi_request: OcciRequest) -> None:
    status, text = occi_request("--head", "--request", "GET", login=False)
    assert status == "401"
    challenges = [line for line in text.splitlines() if line.lower().startswith("www-authenticate")]
    assert [line.partition(": ")[2] for line in challenges] == ['Basic realm="OpenNebula"']


def test_wrong_password_is_refused_before_reaching_server(occi_request: OcciRequest) -> None:
    """At this path the mock server accepts any token, so the 401 cannot come from it."""
    assert occi_request("--user", "alice:wrong", login=False)[0] == "401"


def test_the_gate_is_required_and_starts_with_the_server(
    occi_request: OcciRequest, host: Host
) -> None:
    """The gate checks credentials for nginx. While it is stopped, no request gets through."""
    host.check_output("systemctl stop b2ct-rocci-gate")
    assert occi_request()[0] == "500"
    host.check_output("systemctl stop rocci && systemctl start rocci")
    until("rOCCI-server answers", lambda: occi_request()[0] == "200", 60)


def test_gate_restarts_after_crash(occi_request: OcciRequest, host: Host) -> None:
    """The gate checks credentials for nginx, so a request succeeds only when it is back."""
    host.check_output("systemctl kill --signal=KILL b2ct-rocci-gate")
    until("rOCCI-server answers", lambda: occi_request()[0] == "200", 60)


def test_rate_limit_initializer_is_removed_from_old_archive(host: Host) -> None:
    assert host.check_output("ls /opt/b2ct/rocci/*/opt/rocci/server/config/initializers") == ""


def test_missing_certificate_old_tls_and_unlisted_address_are_refused(
    occi_request: OcciRequest, host: Host
) -> None:
    """curl reports the status 000 if the TLS handshake fails."""
    assert occi_request(with_certificate=False)[0] == "400"
    assert occi_request("--tls-max", "1.1")[0] == "000"
    subprocess.run(["ip", "address", "add", f"{UNLISTED_ADDRESS}/32", "dev", "lo"], check=True)
    host.check_output(f"ip route add {UNLISTED_ADDRESS}/32 via 10.89.0.1")
    try:
        assert occi_request("--interface", UNLISTED_ADDRESS)[0] == "403"
    finally:
        host.check_output(f"ip route del {UNLISTED_ADDRESS}/32")
        subprocess.run(["ip", "address", "del", f"{UNLISTED_ADDRESS}/32", "dev", "lo"], check=True)


def test_only_nginx_may_open_the_socket(host: Host) -> None:
    """The same holds for the socket of the credentials gate, which runs as a user of its own."""
    group = "www-data" if host.file("/etc/debian_version").exists else "nginx"
    socket = host.file("/run/rocci/puma.sock")
    assert (socket.user, socket.group, socket.mode) == ("rocci", group, 0o660)
    gate = host.file("/run/b2ct-rocci-gate/socket")
    assert (gate.group, gate.mode) == (group, 0o770)
    assert gate.uid not in (0, socket.uid)


def test_requests_beyond_rate_limit_get_429(occi_request: OcciRequest) -> None:
    """The scenario allows 2 requests a second, and 20 more in the queue."""
    with ThreadPoolExecutor(60) as pool:
        statuses = set(pool.map(lambda _: occi_request()[0], range(60)))
    assert statuses == {"200", "429"}


# Last, because it replaces the mock. See tests/occi/README.md.
if {"B2CT_TEST_ROCCI", "B2CT_TEST_ROCCI_SOURCES"} <= set(os.environ):

    def test_real_rocci_server_creates_stops_and_deletes_vm(
        occi_request: OcciRequest, host: Host, node: str, cloud: OcciCloud
    ) -> None:
        library = max(Path(os.environ["B2CT_TEST_ROCCI_SOURCES"]).glob("ruby*"))
        subprocess.run(["podman", "cp", f"{library}/.", f"{node}:/usr/lib/one/ruby"], check=True)
        host.check_output("rm /etc/systemd/system/rocci.service.d/test.conf")
        settings = {"rocci_system": os.environ["B2CT_TEST_ROCCI"], "rocci_calls_per_second": 100}
        run_playbook("converge.yml", "--limit", node, "--extra-vars", json.dumps(settings))
        until("rOCCI-server answers", lambda: occi_request(path="/-/")[0] == "200", 120)

        def post(content_type: str, body: str, path: str) -> tuple[str, str]:
            return occi_request(
                "--header", f"Content-Type: {content_type}", "--data", body, path=path
            )

        status, text = post("text/plain; charset=utf-8", documented_request(cloud), "/compute/")
        assert status == "201", text
        vm_path = json.loads(text)[0].partition(":11443")[2]
        until(
            "the VM runs",
            lambda: '"occi.compute.state":"active"' in occi_request(path=vm_path)[1],
            60,
        )
        stop = {"action": "http://schemas.ogf.org/occi/infrastructure/compute/action#stop"}
        assert post("application/json", json.dumps(stop), f"{vm_path}?action=stop") == ("204", "")
        assert occi_request("--request", "DELETE", path=vm_path)[0] == "204"
        assert host.check_output("systemctl show --value --property=NRestarts rocci") == "0"
