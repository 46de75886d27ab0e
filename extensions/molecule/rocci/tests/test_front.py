"""The archive, nginx and systemd, with a stand-in for rOCCI-server; switched off, it is gone."""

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
from tests.occi.cloud import Cloud, request_of_the_how_to
from tests.support.waiting import until

SCENARIO = SCENARIOS / "rocci"
FOLDER = Path(os.environ["MOLECULE_EPHEMERAL_DIRECTORY"]) / "rocci"
NAME = "cloud.scenario.example.org"
NODES = {"control1": "10.89.0.11", "control2": "10.89.0.12"}
STRANGER = "192.0.2.66"
Ask = Callable[..., tuple[str, str]]


@pytest.fixture(scope="module", params=NODES)
def node(request: pytest.FixtureRequest) -> str:
    name: str = request.param
    return name


@pytest.fixture
def host(node: str) -> Host:
    return testinfra.get_host(f"podman://{node}")


@pytest.fixture(scope="module")
def cloud(node: str) -> Cloud:
    cloud = Cloud(f"http://{NODES[node]}:2633/RPC2", "oneadmin:opennebula")
    cloud.call("user.allocate", "alice", "secret", "", [1])
    return cloud


def play(playbook: str, *options: str) -> None:
    done = subprocess.run(
        ["ansible-playbook", "--inventory", SCENARIO / "inventory", SCENARIO / playbook, *options],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout[-3000:]


@pytest.fixture(scope="module", autouse=True)
def switched_off() -> Iterator[None]:
    """At the end, the role removes what it has set up."""
    yield
    play("off.yml")
    for name in NODES:
        host = testinfra.get_host(f"podman://{name}")
        assert not host.service("rocci").is_running
        assert not host.service("rocci").is_enabled
        assert not host.service("b2ct-rocci-gate").is_running
        assert ":11443 " not in host.check_output("ss -Hltn")
        assert "b2ct_rocci" not in host.check_output("nft list tables")


@pytest.fixture
def ask(node: str, cloud: Cloud) -> Ask:
    """Return a function that sends a client's request, and returns status and answer."""

    def function(
        *arguments: str, path: str = "/", login: bool = True, known: bool = True
    ) -> tuple[str, str]:
        command = ["curl", "--silent", "--cacert", str(FOLDER / "server.pem"),
                   "--resolve", f"{NAME}:11443:{NODES[node]}", "--write-out", "\n%{http_code}",
                   *(["--cert", str(FOLDER / "user.pem")] if known else []),
                   *(["--user", "alice:secret"] if login else []),
                   *arguments, f"https://{NAME}:11443{path}"]  # fmt: skip
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        text, _, status = done.stdout.rpartition("\n")
        return status, text

    return function


def test_inside_of_its_protection(ask: Ask, host: Host) -> None:
    status, text = ask()
    assert status == "200", text
    seen = json.loads(text)
    assert seen["user"] == host.user("rocci").uid
    assert int(seen["capabilities"], 16) == 0
    assert seen["no_new_privileges"] == "1"
    assert not seen["sees_init"]
    assert seen["set_priority"] == seen["write_code"] == "PermissionError"
    # Neither the node's settings nor its data.
    assert not {"boot", "media", "mnt", "srv"} & set(seen["folders"])
    assert seen["write_usr"] == seen["write_opt"] == "OSError"
    assert seen["write_tmp"] == "done"
    assert (seen["library"], seen["backend"]) == (["opennebula"], "opennebula")
    exposed = host.check_output("systemd-analyze security --no-pager rocci.service | tail -n 1")
    # The scale ends at 10, for a service without protection.
    assert float(exposed.split("rocci.service: ")[1].split()[0]) < 2, exposed


def test_it_reaches_only_the_port_of_oned(ask: Ask, host: Host) -> None:
    """Also after a restart of nftables, which removes all tables."""
    host.check_output(
        "systemd-run --unit=listener --socket-property=ListenStream=127.0.0.1:3306 sleep infinity"
    )

    def reached() -> dict[str, str]:
        until("rOCCI-server answers", lambda: ask()[0] == "200")
        ports: dict[str, str] = json.loads(ask("--header", "X-Ports: 2633 3306")[1])["ports"]
        return ports

    try:
        host.check_output("runuser --user nobody -- bash -c ': </dev/tcp/127.0.0.1/3306'")
        assert reached() == {"2633": "done", "3306": "ConnectionRefusedError"}
        # The EL-like image has Debian's unit, but not its file.
        host.check_output("touch /etc/nftables.conf")
        host.check_output("systemctl start nftables && systemctl restart nftables")
        assert reached() == {"2633": "done", "3306": "ConnectionRefusedError"}
    finally:
        host.run("systemctl stop listener.socket listener.service")


def test_the_password_becomes_rocci_servers_token(ask: Ask) -> None:
    token = "YWxpY2U6c2VjcmV0"
    for arguments, login in (((), True), (("--header", f"X-Auth-Token: {token}"), False)):
        status, text = ask(*arguments, login=login)
        assert status == "200", text
        headers = json.loads(text)["headers"]
        assert headers["X-Auth-Token"] == token
        assert "Authorization" not in headers


def test_clients_without_a_login_are_asked_for_one(ask: Ask) -> None:
    status, text = ask("--head", "--request", "GET", login=False)
    assert status == "401"
    asked = [line for line in text.splitlines() if line.lower().startswith("www-authenticate")]
    assert [line.partition(": ")[2] for line in asked] == ['Basic realm="OpenNebula"']


def test_a_wrong_password_does_not_reach_it(ask: Ask) -> None:
    """At this path, the mock accepts any token."""
    assert ask("--user", "alice:wrong", login=False)[0] == "401"


def test_the_gate_is_required_and_starts_with_the_server(ask: Ask, host: Host) -> None:
    host.check_output("systemctl stop b2ct-rocci-gate")
    assert ask()[0] == "500"
    host.check_output("systemctl stop rocci && systemctl start rocci")
    until("rOCCI-server answers", lambda: ask()[0] == "200", 60)


def test_the_gate_returns_after_a_crash(ask: Ask, host: Host) -> None:
    host.check_output("systemctl kill --signal=KILL b2ct-rocci-gate")
    until("rOCCI-server answers", lambda: ask()[0] == "200", 60)


def test_an_old_archive_loses_its_rate_limits(host: Host) -> None:
    assert host.check_output("ls /opt/b2ct/rocci/*/opt/rocci/server/config/initializers") == ""


def test_who_may_ask(ask: Ask, host: Host) -> None:
    assert ask(known=False)[0] == "400"
    assert ask("--tls-max", "1.1")[0] == "000"
    subprocess.run(["ip", "address", "add", f"{STRANGER}/32", "dev", "lo"], check=True)
    host.check_output(f"ip route add {STRANGER}/32 via 10.89.0.1")
    try:
        assert ask("--interface", STRANGER)[0] == "403"
    finally:
        host.check_output(f"ip route del {STRANGER}/32")
        subprocess.run(["ip", "address", "del", f"{STRANGER}/32", "dev", "lo"], check=True)


def test_only_nginx_may_open_the_socket(host: Host) -> None:
    group = "www-data" if host.file("/etc/debian_version").exists else "nginx"
    socket = host.file("/run/rocci/puma.sock")
    assert (socket.user, socket.group, socket.mode) == ("rocci", group, 0o660)
    gate = host.file("/run/b2ct-rocci-gate/socket")
    assert (gate.group, gate.mode) == (group, 0o770)
    assert gate.uid not in (0, socket.uid)


def test_too_many_logins_are_refused(ask: Ask) -> None:
    """The scenario allows 2 a second, and 20 that wait."""
    with ThreadPoolExecutor(60) as pool:
        statuses = set(pool.map(lambda _: ask()[0], range(60)))
    assert statuses == {"200", "429"}


# Last, because it replaces the mock. See tests/occi/README.md.
if {"B2CT_TEST_ROCCI", "B2CT_TEST_ROCCI_SOURCES"} <= set(os.environ):

    def test_the_real_server(ask: Ask, host: Host, node: str, cloud: Cloud) -> None:
        library = max(Path(os.environ["B2CT_TEST_ROCCI_SOURCES"]).glob("ruby*"))
        subprocess.run(["podman", "cp", f"{library}/.", f"{node}:/usr/lib/one/ruby"], check=True)
        host.check_output("rm /etc/systemd/system/rocci.service.d/test.conf")
        settings = {"rocci_system": os.environ["B2CT_TEST_ROCCI"], "rocci_calls_per_second": 100}
        play("converge.yml", "--limit", node, "--extra-vars", json.dumps(settings))
        until("rOCCI-server answers", lambda: ask(path="/-/")[0] == "200", 120)

        def post(content_type: str, body: str, path: str) -> tuple[str, str]:
            return ask("--header", f"Content-Type: {content_type}", "--data", body, path=path)

        status, text = post("text/plain; charset=utf-8", request_of_the_how_to(cloud), "/compute/")
        assert status == "201", text
        vm = json.loads(text)[0].partition(":11443")[2]
        until("the VM runs", lambda: '"occi.compute.state":"active"' in ask(path=vm)[1], 60)
        stop = {"action": "http://schemas.ogf.org/occi/infrastructure/compute/action#stop"}
        assert post("application/json", json.dumps(stop), f"{vm}?action=stop") == ("204", "")
        assert ask("--request", "DELETE", path=vm)[0] == "204"
        assert host.check_output("systemctl show --value --property=NRestarts rocci") == "0"
