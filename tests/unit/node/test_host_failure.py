"""The host-failure hook: it fences the host first, then relaunches only the tagged VMs."""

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
from xml.etree import ElementTree

import pytest
from jinja2 import Environment

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.node import outages, packing
from b2ct.shared.node.client import RefusedError, TooLargeError
from b2ct.shared.node.programs import host_failure
from tests.support.node.odd_values import is_harmless

ROLE = Path(__file__).resolve().parents[3] / "roles" / "opennebula_frontend"
FAILED_HOST_XML = (
    "<HOST><ID>7</ID><NAME>node1</NAME><STATE>3</STATE><VMS><ID>11</ID><ID>12</ID></VMS></HOST>"
)
TAGGED = (
    "<VM><ID>11</ID><STATE>3</STATE><LCM_STATE>{}</LCM_STATE>"
    "<HISTORY_RECORDS><HISTORY><HID>7</HID><DS_ID>100</DS_ID></HISTORY></HISTORY_RECORDS>"
    "<USER_TEMPLATE><B2CT_RELAUNCH>yes</B2CT_RELAUNCH></USER_TEMPLATE></VM>"
)
UNTAGGED_VM_XML = "<VM><ID>12</ID><STATE>3</STATE><LCM_STATE>16</LCM_STATE><USER_TEMPLATE/></VM>"


class FakeCluster:
    """Fake oned, fence program and network; ``actions`` records the changes in order.

    ``hosts`` maps each host name to its state in oned (2 is MONITORED, 3 is ERROR). ``up``
    holds the hosts and routers that answer a ping.
    """

    def __init__(self, hook: Any, monkeypatch: pytest.MonkeyPatch) -> None:
        self.actions: list[str] = []
        self.host_states = ["3"]
        self.lcm_states = ["16"]
        self.fence_code = 0
        self.shared = "YES"
        self.hosts = {"node1": "3", "node2": "2"}
        self.up = {"node2"}
        self.gateways = ["10.0.0.1"]
        monkeypatch.setattr(hook.subprocess, "Popen", self.ping)
        monkeypatch.setattr(hook.socket, "gethostname", lambda: "control1.example.org")
        address_info = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("10.0.0.21", 0))]
        monkeypatch.setattr(hook.socket, "getaddrinfo", lambda *_: address_info)
        monkeypatch.setattr(hook.Client, "__init__", lambda _self: None)
        monkeypatch.setattr(hook.Client, "call", lambda _self, *words: self.call(*words))
        monkeypatch.setattr(hook.subprocess, "run", self.run)
        monkeypatch.setattr(hook, "survey_host", lambda _name: None)
        monkeypatch.setattr(hook.time, "sleep", lambda _s: None)

    def call(self, method: str, *arguments: Any) -> str:
        """Answer an oned call; VM 11 is tagged for relaunch, and VM 12 is not."""

        def next_state(states: list[str]) -> str:
            """Return the next state of a scripted sequence, whose last state repeats."""
            return states.pop(0) if len(states) > 1 else states[0]

        if method == "one.host.info":
            return FAILED_HOST_XML.replace("<STATE>3", f"<STATE>{next_state(self.host_states)}")
        if method == "one.vm.info":
            return (
                TAGGED.format(next_state(self.lcm_states))
                if arguments[0] == 11
                else UNTAGGED_VM_XML
            )
        if (method, *arguments[:1]) == ("one.datastore.info", 100):
            return f"<DATASTORE><TEMPLATE><SHARED>{self.shared}</SHARED></TEMPLATE></DATASTORE>"
        if method == "one.hostpool.info":
            host_elements = (
                f"<HOST><NAME>{name}</NAME><STATE>{state}</STATE></HOST>"
                for name, state in self.hosts.items()
            )
            return f"<HOST_POOL>{''.join(host_elements)}</HOST_POOL>"
        if method != "one.host.update":
            self.actions.append(f"{method} {arguments[0]} {arguments[1]}")
        return ""

    def ping(self, argv: list[str], **_: Any) -> types.SimpleNamespace:
        assert argv[0] == "ping"
        return types.SimpleNamespace(wait=lambda: 0 if argv[-1] in self.up else 1)

    def run(self, words: tuple[str, ...], **_: Any) -> types.SimpleNamespace:
        """Replace ``subprocess.run``: answer route queries, and record fencing calls."""
        argv = list(words)
        if argv[:4] == ["ip", "-j", "route", "get"]:
            return types.SimpleNamespace(stdout='[{"dst": "10.0.0.21", "dev": "eth1"}]')
        if argv[:4] == ["ip", "-j", "route", "show"]:
            assert argv[4:] == ["default", "dev", "eth1"]
            return types.SimpleNamespace(
                stdout=json.dumps(
                    [{"dst": "default", "gateway": gateway} for gateway in self.gateways]
                )
            )
        self.actions.append(" ".join(argv[-2:]))
        return types.SimpleNamespace(returncode=self.fence_code, stderr="no answer")


def test_sudo_rules_let_oneadmin_fence_only_the_hypervisors(tmp_path: Path) -> None:
    site = load_site(ROLE.parents[1] / "inventories" / "example")
    variables = inventory(site).host_variables["control1"]
    assert {"control1", "node1"} <= variables["fence_nodes"].keys()
    template = ROLE / "templates/etc/sudoers.d/b2ct_fence.j2"
    environment = Environment(trim_blocks=True)
    environment.filters["comment"] = "# {}".format
    sudoers_template = environment.from_string(template.read_text())
    (tmp_path / "rules").write_text(
        sudoers_template.render(variables, ansible_managed="managed") + "\n"
    )
    # cvtsudoers parses the rules with sudo's own parser.
    argv = ["cvtsudoers", "-f", "json", str(tmp_path / "rules")]
    result = subprocess.run(argv, capture_output=True, text=True, check=True)
    rules = [
        command["command"]
        for user in json.loads(result.stdout)["User_Specs"]
        for command_spec in user["Cmnd_Specs"]
        for command in command_spec["Commands"]
    ]
    fence = "/usr/local/sbin/b2ct-fence"
    assert rules == [f"{fence} node{number} off" for number in (1, 2, 3)]


@pytest.fixture
def hook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr(host_failure, "LOCK_DIR", str(tmp_path))
    return host_failure


@pytest.fixture
def cluster(hook: Any, monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    return FakeCluster(hook, monkeypatch)


@pytest.fixture
def run_hook(hook: Any, monkeypatch: pytest.MonkeyPatch) -> Callable[..., int]:
    """Return a function that runs the hook for failed node1 and returns its exit code."""

    def run(*arguments: str) -> int:
        encoded_host = base64.b64encode(FAILED_HOST_XML.encode()).decode()
        monkeypatch.setattr("sys.argv", ["host_failure", *arguments])
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{encoded_host} --cycles 2\n"))
        exit_code: int = hook.main()
        return exit_code

    return run


def test_hook_fences_the_host_and_then_relaunches_only_tagged_vms(
    cluster: FakeCluster, run_hook: Callable[..., int]
) -> None:
    """VM 11 is tagged, and VM 12 is not. VM 11 goes from RUNNING (3) to UNKNOWN (16)."""
    cluster.lcm_states = ["3", "16"]
    assert run_hook() == 0
    assert cluster.actions == ["node1 off", "one.vm.action resched 11"]


def test_no_vm_is_relaunched_if_fencing_fails(
    cluster: FakeCluster, run_hook: Callable[..., int]
) -> None:
    cluster.fence_code = 1
    assert run_hook() == 1
    assert cluster.actions == ["node1 off"]


def test_host_that_recovers_during_the_wait_is_not_fenced(
    cluster: FakeCluster, run_hook: Callable[..., int]
) -> None:
    """The host goes from ERROR (3) back to MONITORED (2)."""
    cluster.host_states = ["3", "2"]
    assert run_hook() == 0
    assert cluster.actions == []


def test_vms_that_oned_still_shows_as_running_are_reported_not_relaunched(
    cluster: FakeCluster, run_hook: Callable[..., int], capsys: pytest.CaptureFixture[str]
) -> None:
    """The tagged VM 11 stays RUNNING (3) after the fencing, instead of becoming UNKNOWN."""
    cluster.lcm_states = ["3"]
    assert run_hook() == 1
    assert cluster.actions == ["node1 off"]
    assert "still considers these virtual machines as running: 11" in capsys.readouterr().out


def test_no_relaunch_option_only_fences(cluster: FakeCluster, run_hook: Callable[..., int]) -> None:
    assert run_hook("--no-relaunch") == 0
    assert cluster.actions == ["node1 off"]


@pytest.mark.parametrize(
    ("host_count", "lost_count", "fenced"),
    [(2, 1, True), (2, 2, False), (3, 1, True), (3, 2, False), (5, 1, True), (5, 2, False),
     (8, 2, True), (8, 3, False), (50, 12, True), (50, 13, False), (50, 50, False)],
)  # fmt: skip
@pytest.mark.parametrize("noticed", ["by oned", "by nobody yet"])
def test_no_host_is_fenced_when_too_many_are_unreachable_at_once(
    cluster: FakeCluster, run_hook: Callable[..., int], capsys: pytest.CaptureFixture[str],
    host_count: int, lost_count: int, fenced: bool, noticed: str,
) -> None:  # fmt: skip
    """Many unreachable hosts suggest a fault of the front-end's own network.

    The limit is a quarter of the hosts, and at least one. oned notices the failures one by one
    (state 2 becomes 3), but the first hook run already pings all hosts.
    """
    names = [f"node{index + 1}" for index in range(host_count)]
    cluster.up = set(names[lost_count:])
    cluster.hosts = dict.fromkeys(names, "2")
    cluster.hosts |= dict.fromkeys(names[: lost_count if noticed == "by oned" else 1], "3")
    assert run_hook("--no-relaunch") == (0 if fenced else 1)
    assert cluster.actions == (["node1 off"] if fenced else [])
    if not fenced:
        output = capsys.readouterr().out
        assert f"node1 was not fenced: {lost_count} of {host_count} hosts have failed" in output


def test_earlier_failed_host_blocks_fencing_until_it_is_set_offline(
    cluster: FakeCluster, run_hook: Callable[..., int]
) -> None:
    """A fenced host counts as failed until it returns or an admin sets it OFFLINE (state 8).

    With node2 still in ERROR (3), two of four hosts have failed, which is too many to fence node1.
    """
    cluster.hosts = {"node1": "3", "node2": "3", "node3": "2", "node4": "2"}
    cluster.up = {"node3", "node4"}
    assert run_hook() == 1
    cluster.hosts["node2"] = "8"
    assert run_hook() == 0
    assert cluster.actions[0] == "node1 off"


@pytest.mark.parametrize(("pingable_routers", "fenced"), [({"10.0.0.1"}, True), (set(), False)])
@pytest.mark.parametrize("hosts", [{"node1": "3"}, {"node1": "3", "control1": "2"}])
def test_sole_hypervisor_is_fenced_only_if_the_router_answers(
    cluster: FakeCluster,
    run_hook: Callable[..., int],
    pingable_routers: set[str],
    fenced: bool,
    hosts: dict[str, str],
) -> None:
    """The front-end can always ping itself, which proves nothing about its network.

    Without any default gateway, the host is never fenced.
    """
    cluster.hosts = hosts
    cluster.up = {"control1", *pingable_routers}
    assert run_hook() == (0 if fenced else 1)
    assert bool(cluster.actions) is fenced
    cluster.gateways = []
    cluster.actions = []
    assert run_hook() == 1
    assert cluster.actions == []


def test_front_end_without_network_refuses_to_fence(tmp_path: Path) -> None:
    """Runs the real ``ip`` and ``ping`` in a network namespace whose loopback is down."""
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
    result = subprocess.run(
        ["unshare", "--map-root-user", "--net", sys.executable, str(script)],
        check=False, capture_output=True, text=True,
    )  # fmt: skip
    assert "neither another host nor the router answers" in result.stdout, result.stderr


def test_real_ping_returns_only_the_addresses_that_answer(hook: Any) -> None:
    assert hook.pingable(["127.0.0.1", "127.0.0.2", "nothing.invalid"]) == {
        "127.0.0.1",
        "127.0.0.2",
    }


def test_hook_times_out_when_oned_does_not_respond(
    hook: Any, run_hook, tmp_path, capsys, monkeypatch
) -> None:
    """The mock oned listens but never answers. The client's timeout is scaled down."""
    (tmp_path / "auth").write_text("oneadmin:x")
    with socket.create_server(("127.0.0.1", 0)) as frozen_oned:
        endpoint = f"http://127.0.0.1:{frozen_oned.getsockname()[1]}/RPC2"
        *_, timeout = hook.Client.__init__.__defaults__
        defaults = (endpoint, tmp_path / "auth", None, timeout / 6000)
        monkeypatch.setattr(hook.Client.__init__, "__defaults__", defaults)
        assert run_hook() == 1
    assert "no answer in time" in capsys.readouterr().out


def test_oned_error_is_logged_and_nothing_is_fenced(
    hook: Any, cluster: FakeCluster, run_hook, monkeypatch, capsys
) -> None:
    def refuse(*_: object) -> None:
        raise hook.OneError("no such method")

    monkeypatch.setattr(cluster, "call", refuse)
    assert (run_hook(), cluster.actions) == (1, [])
    assert "no such method" in capsys.readouterr().out


def test_sudoers_prefix_b2ct_dash_is_reserved_for_admin_accounts() -> None:
    """A role's own /etc/sudoers.d/b2ct-NAME would clash with the file of an admin NAME."""
    task_files = [file.read_text() for file in ROLE.parent.glob("*/tasks/*.yml")]
    first_characters = {
        part[0] for text in task_files for part in text.split("dest: /etc/sudoers.d/b2ct-")[1:]
    }
    assert first_characters == {"{"}  # the start of the Jinja expression for the admin's name


def test_router_of_an_ipv6_only_host_is_found_with_its_interface(
    hook: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A link-local address can only be pinged together with its interface."""
    ip_outputs = {
        "ip -j route get 2001:db8::21": [{"dst": "2001:db8::21", "dev": "eth1"}],
        "ip -j -6 route show default dev eth1": [{"dst": "default", "gateway": "fe80::1"}],
    }
    monkeypatch.setattr(
        hook,
        "capture",
        lambda words: types.SimpleNamespace(stdout=json.dumps(ip_outputs[" ".join(words)])),
    )
    assert hook.routers("2001:db8::21") == ["fe80::1%eth1"]


def test_vm_with_local_disks_is_not_relaunched(
    cluster: FakeCluster, run_hook: Callable[..., int], capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.shared = "NO"
    assert run_hook() == 0
    assert cluster.actions == ["node1 off"]
    assert "virtual machine 11 stays: its disks are on its host" in capsys.readouterr().out


@pytest.mark.parametrize(("driver", "is_relaunched"), [("ceph", True), ("local", False)])
def test_vm_on_ceph_is_relaunched_only_if_it_has_no_local_disk(
    cluster: FakeCluster, run_hook, monkeypatch, capsys, driver: str, is_relaunched: bool
) -> None:
    disk = f"<TEMPLATE><DISK><DISK_ID>1</DISK_ID><TM_MAD>{driver}</TM_MAD></DISK></TEMPLATE>"
    on_ceph = TAGGED.replace("</HISTORY>", "<TM_MAD>ceph</TM_MAD></HISTORY>")
    monkeypatch.setitem(globals(), "TAGGED", on_ceph.replace("</VM>", f"{disk}</VM>"))
    assert run_hook() == 0
    assert ("one.vm.action resched 11" in cluster.actions) == is_relaunched
    assert ("11 stays: its disk 1 is on its host" in capsys.readouterr().out) != is_relaunched


@pytest.mark.parametrize("trouble", ["vanishes", "too large", "refused", "no history", "is off"])
def test_problem_with_one_vm_does_not_block_relaunch_of_the_others(
    cluster: FakeCluster, run_hook, monkeypatch, capsys, trouble: str
) -> None:
    """The failed host gets a further tagged VM, 10, which has the ``trouble``.

    VM 11 is relaunched in every case. The hook exits with 1 only if a call for VM 10 fails, and
    prints no control codes.
    """
    real_call = cluster.call
    tagged_xml = TAGGED.format(16)

    def call_with_broken_vm_10(method: str, *arguments: Any) -> str:
        if 10 not in arguments:
            return real_call(method, *arguments).replace("<VMS>", "<VMS><ID>10</ID>")
        if trouble == "too large":
            raise TooLargeError("too large")
        if trouble == "vanishes" or method == "one.vm.action":
            raise RefusedError("no", "", 0x400, "no \x9b2J")
        xml_replacements = {"no history": ("HISTORY>", "X>"), "is off": ("<STATE>3", "<STATE>8")}
        return tagged_xml.replace("<ID>11", "<ID>10").replace(
            *xml_replacements.get(trouble, ("", ""))
        )

    monkeypatch.setattr(cluster, "call", call_with_broken_vm_10)
    assert run_hook() == (trouble in ("vanishes", "too large", "refused"))
    assert cluster.actions == ["node1 off", "one.vm.action resched 11"]
    output = capsys.readouterr().out
    assert "virtual machine 10 stays" in output
    assert is_harmless(output)


@pytest.mark.parametrize(
    ("guests_on_node2", "node2_fenced_at", "is_relaunched"),
    [
        pytest.param({11}, 0, False, id="runs there"),
        pytest.param({11}, 1000, False, id="runs there after a fencing"),
        pytest.param(None, 0, False, id="unreachable"),
        pytest.param(None, 400, False, id="fenced before the VM started"),
        pytest.param({12}, 0, True, id="has left"),
        pytest.param(None, 1000, True, id="fenced"),
    ],
)
def test_zombie_of_another_host_is_relaunched_only_if_it_cannot_run_there(
    cluster: FakeCluster,
    run_hook: Callable[..., int],
    monkeypatch: pytest.MonkeyPatch,
    guests_on_node2: set[int] | None,
    node2_fenced_at: int,
    is_relaunched: bool,
) -> None:
    """oned lists the tagged VM 11 among node2's zombies, but that list may be old.

    The VM started at the time 500.
    """
    node2_with_zombies = "<ID>8</ID><TEMPLATE><ZOMBIES>-1, 11</ZOMBIES></TEMPLATE><NAME>node2"
    real_call = cluster.call

    def call(method: str, *arguments: Any) -> str:
        if (method, *arguments[:1]) == ("one.host.info", 8):
            return "<HOST><NAME>node2</NAME></HOST>"
        response = real_call(method, *arguments).replace("<NAME>node2", node2_with_zombies)
        return response.replace("<HID>7</HID>", "<HID>7</HID><STIME>500</STIME>")

    surveys = {"node2": guests_on_node2 and outages.HostSurvey(0, frozenset(guests_on_node2))}
    fencing_times = {"node1": 0, "node2": node2_fenced_at}
    monkeypatch.setattr(cluster, "call", call)
    monkeypatch.setattr(host_failure, "survey_host", surveys.get)
    monkeypatch.setattr(outages, "fenced_by_cluster", fencing_times.get)
    run_hook()
    relaunches = ["one.vm.action resched 11"] if is_relaunched else []
    assert cluster.actions == ["node1 off", *relaunches]


@pytest.mark.parametrize(
    ("ps_script", "may_run"),
    [
        ("echo qemu -name guest=one-11", True),
        ("echo qemu -name guest=one-110", False),
        ("exit 1", True),
    ],
)
def test_failed_process_list_does_not_prove_that_a_vm_has_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ps_script: str, may_run: bool
) -> None:
    (tmp_path / "ps").write_text(f"#!/bin/sh\n{ps_script}\n")
    (tmp_path / "ps").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(
        outages,
        "run_on",
        lambda _host, command, _stdin: subprocess.check_output(["sh", "-c", command], text=True),
    )
    oned = types.SimpleNamespace(info=lambda *_: ElementTree.fromstring(FAILED_HOST_XML))
    assert host_failure._may_run_on(oned, 7, types.SimpleNamespace(vm_id=11)) is may_run
