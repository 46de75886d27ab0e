"""The hook for failed hosts: nothing without fencing, and only what is tagged is started again."""

from __future__ import annotations

import base64
import io
import json
import socket
import subprocess
import sys
import types
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from jinja2 import Environment

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node import packing
from b2ct.node.client import RefusedError, TooLargeError
from b2ct.node.programs import host_failure
from tests.support.node.odd_values import is_harmless

ROLE = Path(__file__).resolve().parents[3] / "roles" / "opennebula_frontend"
HOST = "<HOST><ID>7</ID><NAME>node1</NAME><STATE>3</STATE><VMS><ID>11</ID><ID>12</ID></VMS></HOST>"
TAGGED = (
    "<VM><ID>11</ID><STATE>3</STATE><LCM_STATE>{}</LCM_STATE>"
    "<HISTORY_RECORDS><HISTORY><HID>7</HID><DS_ID>100</DS_ID></HISTORY></HISTORY_RECORDS>"
    "<USER_TEMPLATE><B2CT_RELAUNCH>yes</B2CT_RELAUNCH></USER_TEMPLATE></VM>"
)
PLAIN = "<VM><ID>12</ID><STATE>3</STATE><LCM_STATE>16</LCM_STATE><USER_TEMPLATE/></VM>"


class Fake:
    """oned, the fence program and the network, and what was done, in order.

    ``hosts`` are oned's states by name, ``up`` the machines and routers that answer a ping.
    """

    def __init__(self, hook: Any, monkeypatch: pytest.MonkeyPatch) -> None:
        self.did: list[str] = []
        self.host_states = ["3"]
        self.lcm_states = ["16"]
        self.fence_code = 0
        self.shared = "YES"
        self.hosts = {"node1": "3", "node2": "2"}
        self.up = {"node2"}
        self.gateways = ["10.0.0.1"]
        monkeypatch.setattr(hook.subprocess, "Popen", self.ping)
        monkeypatch.setattr(hook.socket, "gethostname", lambda: "control1.example.org")
        found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("10.0.0.21", 0))]
        monkeypatch.setattr(hook.socket, "getaddrinfo", lambda *_: found)
        monkeypatch.setattr(hook.Client, "__init__", lambda _self: None)
        monkeypatch.setattr(hook.Client, "call", lambda _self, *words: self.call(*words))
        monkeypatch.setattr(hook.subprocess, "run", self.run)
        monkeypatch.setattr(hook, "survey_host", lambda _name: None)
        monkeypatch.setattr(hook.time, "sleep", lambda _s: None)

    def call(self, method: str, *arguments: Any) -> str:
        def turn(states: list[str]) -> str:
            return states.pop(0) if len(states) > 1 else states[0]

        if method == "one.host.info":
            return HOST.replace("<STATE>3", f"<STATE>{turn(self.host_states)}")
        if method == "one.vm.info":
            return TAGGED.format(turn(self.lcm_states)) if arguments[0] == 11 else PLAIN
        if (method, *arguments[:1]) == ("one.datastore.info", 100):
            return f"<DATASTORE><TEMPLATE><SHARED>{self.shared}</SHARED></TEMPLATE></DATASTORE>"
        if method == "one.hostpool.info":
            listed = (
                f"<HOST><NAME>{name}</NAME><STATE>{state}</STATE></HOST>"
                for name, state in self.hosts.items()
            )
            return f"<HOST_POOL>{''.join(listed)}</HOST_POOL>"
        if method != "one.host.update":
            self.did.append(f"{method} {arguments[0]} {arguments[1]}")
        return ""

    def ping(self, argv: list[str], **_: Any) -> types.SimpleNamespace:
        assert argv[0] == "ping"
        return types.SimpleNamespace(wait=lambda: 0 if argv[-1] in self.up else 1)

    def run(self, words: tuple[str, ...], **_: Any) -> types.SimpleNamespace:
        argv = list(words)
        if argv[:4] == ["ip", "-j", "route", "get"]:
            return types.SimpleNamespace(stdout='[{"dst": "10.0.0.21", "dev": "eth1"}]')
        if argv[:4] == ["ip", "-j", "route", "show"]:
            assert argv[4:] == ["default", "dev", "eth1"]
            return types.SimpleNamespace(
                stdout=json.dumps([{"dst": "default", "gateway": one} for one in self.gateways])
            )
        self.did.append(" ".join(argv[-2:]))
        return types.SimpleNamespace(returncode=self.fence_code, stderr="no answer")


def test_oneadmin_can_switch_off_the_hypervisors_only(tmp_path: Path) -> None:
    site = load_site(ROLE.parents[1] / "inventories" / "example")
    variables = inventory(site).host_variables["control1"]
    assert {"control1", "node1"} <= variables["fence_nodes"].keys()
    template = ROLE / "templates/etc/sudoers.d/b2ct_fence.j2"
    environment = Environment(trim_blocks=True)
    environment.filters["comment"] = "# {}".format
    text = environment.from_string(template.read_text())
    (tmp_path / "rules").write_text(text.render(variables, ansible_managed="managed") + "\n")
    # sudo's own reader of its rules.
    argv = ["cvtsudoers", "-f", "json", str(tmp_path / "rules")]
    done = subprocess.run(argv, capture_output=True, text=True, check=True)
    rules = [
        command["command"]
        for user in json.loads(done.stdout)["User_Specs"]
        for part in user["Cmnd_Specs"]
        for command in part["Commands"]
    ]
    fence = "/usr/local/sbin/b2ct-fence"
    assert rules == [f"{fence} node{number} off" for number in (1, 2, 3)]


@pytest.fixture
def hook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr(host_failure, "LOCK_DIR", str(tmp_path))
    return host_failure


@pytest.fixture
def fake(hook: Any, monkeypatch: pytest.MonkeyPatch) -> Fake:
    return Fake(hook, monkeypatch)


@pytest.fixture
def strike(hook: Any, monkeypatch: pytest.MonkeyPatch) -> Callable[..., int]:
    def run(*arguments: str) -> int:
        words = base64.b64encode(HOST.encode()).decode()
        monkeypatch.setattr("sys.argv", ["host_failure", *arguments])
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{words} --cycles 2\n"))
        code: int = hook.main()
        return code

    return run


def test_fences_first_and_starts_only_what_is_tagged(
    fake: Fake, strike: Callable[..., int]
) -> None:
    fake.lcm_states = ["3", "16"]
    assert strike() == 0
    assert fake.did == ["node1 off", "one.vm.action resched 11"]


def test_nothing_is_started_where_fencing_fails(fake: Fake, strike: Callable[..., int]) -> None:
    fake.fence_code = 1
    assert strike() == 1
    assert fake.did == ["node1 off"]


def test_a_host_that_is_back_is_left_alone(fake: Fake, strike: Callable[..., int]) -> None:
    fake.host_states = ["3", "2"]
    assert strike() == 0
    assert fake.did == []


def test_machines_that_oned_thinks_run_are_told(
    fake: Fake, strike: Callable[..., int], capsys: pytest.CaptureFixture[str]
) -> None:
    fake.lcm_states = ["3"]
    assert strike() == 1
    assert fake.did == ["node1 off"]
    assert "still considers these virtual machines as running: 11" in capsys.readouterr().out


def test_without_relaunch_it_only_fences(fake: Fake, strike: Callable[..., int]) -> None:
    assert strike("--no-relaunch") == 0
    assert fake.did == ["node1 off"]


@pytest.mark.parametrize(
    ("hosts", "lost", "fenced"),
    [(2, 1, True), (2, 2, False), (3, 1, True), (3, 2, False), (5, 1, True), (5, 2, False),
     (8, 2, True), (8, 3, False), (50, 12, True), (50, 13, False), (50, 50, False)],
)  # fmt: skip
@pytest.mark.parametrize("seen", ["by oned", "by nobody yet"])
def test_many_lost_hosts_are_the_fault_of_who_counts_them(
    fake: Fake, strike: Callable[..., int], capsys: pytest.CaptureFixture[str],
    hosts: int, lost: int, fenced: bool, seen: str,
) -> None:  # fmt: skip
    """oned sees one host after the other fail; the first hook already sees that none answers."""
    names = [f"node{number + 1}" for number in range(hosts)]
    fake.up = set(names[lost:])
    fake.hosts = dict.fromkeys(names, "2")
    fake.hosts |= dict.fromkeys(names[: lost if seen == "by oned" else 1], "3")
    assert strike("--no-relaunch") == (0 if fenced else 1)
    assert fake.did == (["node1 off"] if fenced else [])
    if not fenced:
        told = capsys.readouterr().out
        assert f"node1 was not fenced: {lost} of {hosts} hosts have failed" in told


def test_one_after_the_other(fake: Fake, strike: Callable[..., int]) -> None:
    """A host that was switched off counts until it is back, or the admin sets it offline."""
    fake.hosts = {"node1": "3", "node2": "3", "node3": "2", "node4": "2"}
    fake.up = {"node3", "node4"}
    assert strike() == 1
    fake.hosts["node2"] = "8"
    assert strike() == 0
    assert fake.did[0] == "node1 off"


@pytest.mark.parametrize(("up", "fenced"), [({"10.0.0.1"}, True), (set(), False)])
@pytest.mark.parametrize("hosts", [{"node1": "3"}, {"node1": "3", "control1": "2"}])
def test_without_another_host_the_router_is_asked(
    fake: Fake, strike: Callable[..., int], up: set[str], fenced: bool, hosts: dict[str, str]
) -> None:
    """The front-end always reaches itself, which says nothing about its network."""
    fake.hosts = hosts
    fake.up = {"control1", *up}
    assert strike() == (0 if fenced else 1)
    assert bool(fake.did) is fenced
    fake.gateways = []
    fake.did = []
    assert strike() == 1
    assert fake.did == []


def test_a_machine_without_network_switches_nothing_off(tmp_path: Path) -> None:
    """With the real ip and ping, in a network namespace that has nothing but a dead loopback."""
    script = tmp_path / "script.py"
    script.write_text(
        f"{packing.inline('programs.host_failure')}\n"
        "import sys, types\nfrom xml.etree.ElementTree import fromstring\n"
        "hook = sys.modules['b2ct_node.programs.host_failure']\n"
        "pool = '<P><HOST><NAME>192.0.2.1</NAME><STATE>3</STATE></HOST></P>'\n"
        "oned = types.SimpleNamespace(info=lambda _: fromstring(pool))\n"
        "try:\n    hook.refuse_if_isolated(oned, '192.0.2.1')\n"
        "except hook.OneError as error:\n    print(error)\n"
    )
    done = subprocess.run(
        ["unshare", "--map-root-user", "--net", sys.executable, str(script)],
        check=False, capture_output=True, text=True,
    )  # fmt: skip
    assert "neither another host nor the router answers" in done.stdout, done.stderr


def test_a_real_ping(hook: Any) -> None:
    assert hook.pingable(["127.0.0.1", "127.0.0.2", "nothing.invalid"]) == {
        "127.0.0.1",
        "127.0.0.2",
    }


def test_a_frozen_oned_ends_the_hook(hook: Any, strike, tmp_path, capsys, monkeypatch) -> None:
    (tmp_path / "auth").write_text("oneadmin:x")
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        endpoint = f"http://127.0.0.1:{frozen.getsockname()[1]}/RPC2"
        *_, timeout = hook.Client.__init__.__defaults__
        defaults = (endpoint, tmp_path / "auth", None, timeout / 6000)
        monkeypatch.setattr(hook.Client.__init__, "__defaults__", defaults)
        assert strike() == 1
    assert "no answer in time" in capsys.readouterr().out


def test_a_fault_of_oned_is_logged(hook: Any, fake: Fake, strike, monkeypatch, capsys) -> None:
    def refuse(*_: object) -> None:
        raise hook.OneError("no such method")

    monkeypatch.setattr(fake, "call", refuse)
    assert (strike(), fake.did) == (1, [])
    assert "no such method" in capsys.readouterr().out


def test_no_role_writes_its_rules_into_the_file_of_an_admin() -> None:
    tasks = [file.read_text() for file in ROLE.parent.glob("*/tasks/*.yml")]
    names = {part[0] for text in tasks for part in text.split("dest: /etc/sudoers.d/b2ct-")[1:]}
    assert names == {"{"}  # the admin's name


def test_the_router_of_a_host_without_ipv4_is_found(
    hook: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A link-local address can be pinged only with its device."""
    shown = {
        "ip -j route get 2001:db8::21": [{"dst": "2001:db8::21", "dev": "eth1"}],
        "ip -j -6 route show default dev eth1": [{"dst": "default", "gateway": "fe80::1"}],
    }
    monkeypatch.setattr(
        hook, "run", lambda *words: types.SimpleNamespace(stdout=json.dumps(shown[" ".join(words)]))
    )
    assert hook.routers("2001:db8::21") == ["fe80::1%eth1"]


def test_a_machine_whose_disks_are_on_the_host_stays(
    fake: Fake, strike: Callable[..., int], capsys: pytest.CaptureFixture[str]
) -> None:
    fake.shared = "NO"
    assert strike() == 0
    assert fake.did == ["node1 off"]
    assert "virtual machine 11 stays: its disks are on its host" in capsys.readouterr().out


@pytest.mark.parametrize(("driver", "moves"), [("ceph", True), ("local", False)])
def test_a_vm_on_ceph_is_relaunched_only_with_all_its_disks(
    fake: Fake, strike, monkeypatch, capsys, driver: str, moves: bool
) -> None:
    disk = f"<TEMPLATE><DISK><DISK_ID>1</DISK_ID><TM_MAD>{driver}</TM_MAD></DISK></TEMPLATE>"
    on_ceph = TAGGED.replace("</HISTORY>", "<TM_MAD>ceph</TM_MAD></HISTORY>")
    monkeypatch.setitem(globals(), "TAGGED", on_ceph.replace("</VM>", f"{disk}</VM>"))
    assert strike() == 0
    assert ("one.vm.action resched 11" in fake.did) == moves
    assert ("11 stays: its disk 1 is on its host" in capsys.readouterr().out) != moves


@pytest.mark.parametrize("trouble", ["vanishes", "too large", "refused", "no history", "is off"])
def test_one_machine_keeps_no_other_from_its_relaunch(
    fake: Fake, strike, monkeypatch, capsys, trouble: str
) -> None:
    call = fake.call
    tagged = TAGGED.format(16)

    def with_machine_10(method: str, *arguments: Any) -> str:
        if 10 not in arguments:
            return call(method, *arguments).replace("<VMS>", "<VMS><ID>10</ID>")
        if trouble == "too large":
            raise TooLargeError("too large")
        if trouble == "vanishes" or method == "one.vm.action":
            raise RefusedError("no", "", 0x400, "no \x9b2J")
        changes = {"no history": ("HISTORY>", "X>"), "is off": ("<STATE>3", "<STATE>8")}
        return tagged.replace("<ID>11", "<ID>10").replace(*changes.get(trouble, ("", "")))

    monkeypatch.setattr(fake, "call", with_machine_10)
    assert strike() == (trouble in ("vanishes", "too large", "refused"))
    assert fake.did == ["node1 off", "one.vm.action resched 11"]
    output = capsys.readouterr().out
    assert "virtual machine 10 stays" in output
    assert is_harmless(output)


def test_a_machine_that_another_host_runs_is_not_started_again(
    fake: Fake, strike: Callable[..., int], monkeypatch: pytest.MonkeyPatch
) -> None:
    zombies = "<ID>8</ID><TEMPLATE><ZOMBIES>-1, 11</ZOMBIES></TEMPLATE><NAME>node2"
    real = fake.call
    monkeypatch.setattr(fake, "call", lambda *words: real(*words).replace("<NAME>node2", zombies))
    strike()
    assert fake.did == ["node1 off"]
