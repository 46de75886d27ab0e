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
from tests.waiting import until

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


@pytest.fixture(scope="module", autouse=True)
def switched_off() -> Iterator[None]:
    """At the end, the role removes what it has set up."""
    yield
    done = subprocess.run(
        ["ansible-playbook", "--inventory", SCENARIO / "inventory", SCENARIO / "off.yml"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout[-3000:]
    for name in NODES:
        host = testinfra.get_host(f"podman://{name}")
        assert not host.service("rocci").is_running
        assert not host.service("rocci").is_enabled
        assert ":11443 " not in host.check_output("ss -Hltn")
        assert "b2ct_rocci" not in host.check_output("nft list tables")


@pytest.fixture
def ask(node: str) -> Ask:
    """Return a function that sends a client's request, and returns status and answer."""

    def function(*arguments: str, login: bool = True, known: bool = True) -> tuple[str, str]:
        command = ["curl", "--silent", "--cacert", str(FOLDER / "server.pem"),
                   "--resolve", f"{NAME}:11443:{NODES[node]}", "--write-out", "\n%{http_code}",
                   *(["--cert", str(FOLDER / "user.pem")] if known else []),
                   *(["--user", "alice:secret"] if login else []),
                   *arguments, f"https://{NAME}:11443/"]  # fmt: skip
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
    # Neither the node's settings nor its data.
    assert not {"boot", "media", "mnt", "srv"} & set(seen["folders"])
    assert seen["write_usr"] == seen["write_opt"] == "OSError"
    assert seen["write_tmp"] == "done"
    assert (seen["library"], seen["backend"]) == (["opennebula"], "opennebula")
    exposed = host.check_output("systemd-analyze security --no-pager rocci.service | tail -n 1")
    # «systemd-analyze security»: below 5 is what systemd itself calls medium or better.
    assert float(exposed.split("rocci.service: ")[1].split()[0]) < 4, exposed


def test_it_reaches_only_the_port_of_oned(ask: Ask, host: Host) -> None:
    """Also after a restart of nftables, which removes all tables."""
    host.check_output(
        "systemd-run --unit=listener --socket-property=ListenStream=127.0.0.1:2633"
        " --socket-property=ListenStream=127.0.0.1:3306 sleep infinity"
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


def test_too_many_logins_are_refused(ask: Ask) -> None:
    """The scenario allows 2 a second, and 20 that wait."""
    with ThreadPoolExecutor(60) as pool:
        statuses = set(pool.map(lambda _: ask()[0], range(60)))
    assert statuses == {"200", "429"}
