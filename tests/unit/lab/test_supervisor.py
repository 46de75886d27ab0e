"""Test the lab's supervisor and its fence agent, with sleeping processes in place of VMs."""

from __future__ import annotations

import dataclasses
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.lab import image, running
from b2ct.lab.lab import Lab
from b2ct.system.process import process
from tests.support.sites.lab_layout import create_fake_lab
from tests.support.waiting import until

pytestmark = pytest.mark.integration

FENCE_AGENT = image.GUEST_FILES / "fence_b2ctlab"


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    """Yield a lab with a running supervisor and two fake VMs that are powered off."""
    new_lab = create_fake_lab(tmp_path / "lab")
    new_lab.start_supervisor(end_with_caller=True)
    try:
        yield new_lab
    finally:
        new_lab.down()


def run_fence_agent(
    lab: Lab, action: str, **extra_options: str
) -> subprocess.CompletedProcess[str]:
    """Run the lab's fence agent as Pacemaker does, with its options on stdin."""
    options = {
        "ip": "127.0.0.1", "ipport": str(lab.running.power_port), "password": "the-token",
        "action": action, **extra_options,
    }  # fmt: skip
    stdin = "".join(f"{key}={value}\n" for key, value in options.items())
    return subprocess.run(
        [sys.executable, str(FENCE_AGENT)], input=stdin, capture_output=True, text=True, check=False
    )


def test_lab_state_round_trips_through_private_lab_json(tmp_path: Path) -> None:
    new_lab = create_fake_lab(tmp_path / "lab")
    assert running.read_description(tmp_path / "lab") == new_lab.running
    assert (tmp_path / "lab/lab.json").stat().st_mode & 0o777 == 0o600
    new_lab.down()


def test_power_on_and_off_are_idempotent_and_reboot_restarts_vm(lab: Lab) -> None:
    assert lab.power("node1", "status") == "off"
    assert lab.power("node1", "on") == "on"
    first_process = lab.process("node1")
    assert first_process is not None
    assert first_process.alive
    assert lab.power("node1", "on") == "on"
    assert lab.process("node1") == first_process
    assert lab.power("node2", "status") == "off"
    assert lab.power("node1", "off") == "off"
    assert not first_process.alive
    assert lab.power("node1", "off") == "off"
    assert lab.power("node1", "reboot") == "on"
    assert lab.process("node1") != first_process


def test_vm_that_exits_by_itself_is_reported_off(lab: Lab) -> None:
    lab.power("node1", "on")
    vm_process = lab.process("node1")
    assert vm_process is not None
    os.kill(vm_process.pid, signal.SIGTERM)
    until("node1 is off", lambda: lab.power("node1", "status") == "off")
    assert "node1: ended by itself" in (lab.folder / "keeper.log").read_text()


#: A fake QEMU whose QMP monitor answers, and logs the set_link and cont commands to a file.
FAKE_QEMU = """
import json, pathlib, socket, sys, time
door, heard = map(pathlib.Path, sys.argv[1:3])
door.unlink(missing_ok=True)
time.sleep(0.3)
listening = socket.create_server(str(door), family=socket.AF_UNIX)
while True:
    stream = listening.accept()[0].makefile("rw")
    print("{}", file=stream, flush=True)
    for line in stream:
        asked = json.loads(line)
        if asked["execute"] == "set_link":
            with heard.open("a") as file:
                print(asked["arguments"]["name"], asked["arguments"]["up"], file=file)
        elif asked["execute"] == "cont":
            with heard.open("a") as file:
                print("cont", *sys.argv[3:], file=file)
        print(json.dumps({"return": {}}), file=stream, flush=True)
"""


@contextmanager
def lab_with_fake_qemu(folder: Path, qmp_log: Path, **overrides: int) -> Iterator[Lab]:
    """Yield a running lab whose fake VMs log their QMP commands to ``qmp_log``."""
    base_lab = create_fake_lab(folder)
    guests = []
    for guest in base_lab.running.guests:
        guest.sockets.mkdir()
        argv = (sys.executable, "-c", FAKE_QEMU, str(guest.sockets / "qmp"), str(qmp_log))
        guests.append(dataclasses.replace(guest, argv=argv))
    lab_state = dataclasses.replace(base_lab.running, guests=tuple(guests), **overrides)
    running.write_description(base_lab.folder, lab_state)
    lab = Lab(base_lab.folder, lab_state)
    lab.start_supervisor(end_with_caller=True)
    try:
        yield lab
    finally:
        lab.down()


@pytest.mark.slow
def test_vm_stays_paused_for_simulated_firmware_self_test(tmp_path: Path) -> None:
    """QEMU starts paused (``-S``), and gets the QMP command ``cont`` after ``self_test_s``."""
    qmp_log = tmp_path / "heard"
    with lab_with_fake_qemu(tmp_path / "lab", qmp_log, self_test_s=1) as lab:
        assert lab.power("node1", "on") == "on"
        assert not qmp_log.exists(), "its processors stand still"
        until("QEMU was told to go on", qmp_log.exists)
        until("QEMU waited for it", lambda: qmp_log.read_text() == "cont -S\n")
        # A VM powered off during the self-test is not resumed, and the lab's first start has no
        # self-test.
        lab.power("node1", "reboot")
        assert lab.power("node1", "off") == "off"
        lab.power("node2", "begin")
        time.sleep(2.5)
        assert qmp_log.read_text() == "cont -S\n"


def test_pulled_cable_stays_unplugged_after_reboot(tmp_path: Path) -> None:
    """The new QEMU must be told to take down lan1, but not lan0, which was plugged in again."""
    qmp_log = tmp_path / "heard"
    with lab_with_fake_qemu(tmp_path / "lab", qmp_log) as lab:
        lab.power("node1", "on")
        until("the monitor is there", (lab.running.guest("node1").sockets / "qmp").exists)
        lab.pull("node1", "lan0")
        lab.pull("node1", "lan1")
        lab.plug("node1", "lan0")
        qmp_log.unlink()
        lab.power("node1", "reboot")
        assert qmp_log.read_text() == "lan1 False\n"


def test_fence_agent_supports_power_status_monitor_and_list(lab: Lab) -> None:
    """Status 2 means "off". The node may be named by ``plug``, ``port`` or ``nodename``."""
    assert run_fence_agent(lab, "status", plug="node1").returncode == 2
    assert run_fence_agent(lab, "on", plug="node1").returncode == 0
    status = run_fence_agent(lab, "status", port="node1")
    assert (status.returncode, status.stdout) == (0, "Status: ON\n")
    vm_process = lab.process("node1")
    assert vm_process is not None
    assert run_fence_agent(lab, "off", nodename="node1").returncode == 0
    assert not vm_process.alive
    assert run_fence_agent(lab, "off", plug="node1").returncode == 0
    assert run_fence_agent(lab, "reboot", plug="node1").returncode == 0
    assert lab.power("node1", "status") == "on"
    assert run_fence_agent(lab, "monitor").returncode == 0
    assert run_fence_agent(lab, "list").stdout == "node1,\nnode2,\n"


def test_fence_agent_is_refused_with_wrong_token(lab: Lab) -> None:
    lab.power("node1", "on")
    result = run_fence_agent(lab, "off", plug="node1", password="wrong")
    assert (result.returncode, result.stderr) == (1, "fence_b2ctlab: wrong token\n")
    assert lab.power("node1", "status") == "on"
    assert "refused: wrong token" in (lab.folder / "keeper.log").read_text()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"action": "explode", "plug": "node1"}, "unknown action explode"),
        ({"action": "off"}, "missing options: plug"),
        ({"action": "off", "plug": "node9"}, "has no node 'node9'"),
        # Nothing listens on this port.
        ({"action": "off", "plug": "node1", "ipport": "1"}, "Connection refused"),
    ],
)
def test_fence_agent_reports_bad_options_and_connection_errors(
    lab: Lab, options: dict[str, str], message: str
) -> None:
    result = run_fence_agent(lab, **options)
    assert result.returncode == 1
    assert message in result.stderr


def test_fence_agent_prints_its_metadata() -> None:
    result = subprocess.run(
        [sys.executable, str(FENCE_AGENT)], input="action=metadata\n", capture_output=True,
        text=True,
        check=True,
    )  # fmt: skip
    assert '<resource-agent name="fence_b2ctlab"' in result.stdout
    assert '<parameter name="plug"' in result.stdout


def test_power_port_rejects_request_to_end_the_lab(lab: Lab) -> None:
    """The guests' fence agents use this port, so its token must not be able to end the lab."""
    import socket

    with socket.create_connection(("127.0.0.1", lab.running.power_port), timeout=10) as connection:
        connection.sendall(b"the-token end -\n")
        assert connection.makefile().readline() == "ERROR unknown action end\n"
    assert lab.supervisor is not None


def test_down_stops_all_processes_and_removes_all_files(lab: Lab) -> None:
    lab.power("node1", "on")
    lab.power("node2", "on")
    processes = [lab.process("node1"), lab.process("node2"), lab.supervisor]
    lab.down()
    assert all(lab_process is not None and not lab_process.alive for lab_process in processes)
    assert not lab.folder.exists()
    assert not lab.running.sockets.exists()
    with pytest.raises(B2ctError, match="does not run"):
        lab.power("node1", "status")


def test_vms_exit_when_supervisor_is_killed(lab: Lab) -> None:
    lab.power("node1", "on")
    vm_process = lab.process("node1")
    supervisor = lab.supervisor
    assert vm_process is not None
    assert supervisor is not None
    supervisor.kill()
    until("the machine has ended", lambda: not vm_process.alive)


def test_down_does_not_kill_unrelated_process_with_reused_pid(tmp_path: Path) -> None:
    """The recorded PID exists, but its start time differs from the recorded one."""
    lab = create_fake_lab(tmp_path / "lab")
    unrelated = subprocess.Popen(["sleep", "1000"])
    try:
        stale_record = {"pid": unrelated.pid, "started": 1}
        for file in ("keeper.json", "node1/qemu.json"):
            (lab.folder / file).write_text(json.dumps(stale_record))
        lab.down()
        assert unrelated.poll() is None
    finally:
        unrelated.kill()
        unrelated.wait()


def test_power_port_in_use_is_reported_with_hint(tmp_path: Path) -> None:
    import socket

    lab = create_fake_lab(tmp_path / "lab")
    with socket.create_server(("127.0.0.1", lab.running.power_port)):
        with pytest.raises(B2ctError, match="Address already in use") as error:
            lab.start_supervisor(end_with_caller=True)
        assert "down" in error.value.hint
    lab.down()


def test_process_lookup_finds_live_pid_but_not_missing_pid() -> None:
    """No PID on Linux is larger than 2**22."""
    this_process = process(os.getpid())
    assert this_process is not None
    assert this_process.alive
    assert this_process.cpu_s > 0
    assert process(2**22 + 1) is None
