"""b2ct-fence and the roles' checks with it, with the real fence_ipmilan and ipmi_sim."""

from __future__ import annotations

import json
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.shared.node import packing
from b2ct.shared.node.programs import fence
from tests.support.ansible.inventory import ROOT, ansible
from tests.support.waiting import until

pytestmark = pytest.mark.integration

SIMULATOR_CONFIGURATION = """name "bmc"
set_working_mc 0x20
startlan 1
  addr 127.0.0.1 {port}
  priv_limit admin
  allowed_auths_admin md5
  guid a123456789abcdefa123456789abcdef
endlan
chassis_control "{folder}/chassis"
user 2 true "b2ct" "right" admin 10 md5
"""
SIMULATOR_COMMANDS = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
"""


@pytest.fixture
def bmc(tmp_path: Path) -> Iterator[dict]:
    """Run a BMC whose power state is in the file "power", and yield its fence device."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    (tmp_path / "lan.conf").write_text(SIMULATOR_CONFIGURATION.format(port=port, folder=tmp_path))
    (tmp_path / "bmc.emu").write_text(SIMULATOR_COMMANDS)
    (tmp_path / "power").write_text("power:1\n")
    (tmp_path / "chassis").write_text(f"#!/bin/sh\ncat {tmp_path}/power\n")
    (tmp_path / "chassis").chmod(0o755)
    options = {"ip": "127.0.0.1", "ipport": port, "username": "b2ct", "password": "right"}
    device = {"agent": "/usr/sbin/fence_ipmilan", "options": options | {"lanplus": 1, "cipher": 3}}
    argv = ["ipmi_sim", "-n", "-c", "lan.conf", "-f", "bmc.emu", "-s", "."]
    with subprocess.Popen(argv, cwd=tmp_path) as simulator:
        try:
            until("the BMC answers", lambda: fence.run_agent(device, "status")[0] == fence.ON)
            yield device
        finally:
            simulator.kill()


def with_password(device: dict, password: str) -> dict:
    return device | {"options": device["options"] | {"password": password}}


def agent_that_exits(tmp_path: Path, code: int) -> dict:
    agent = tmp_path / f"fence_{code}"
    agent.write_text(f"#!/bin/sh\nexit {code}\n")
    agent.chmod(0o755)
    return {"agent": str(agent), "options": {}}


def test_check_needs_all_devices_of_one_level(bmc: dict) -> None:
    wrong = with_password(bmc, "wrong")
    assert fence.power_status("a", [[bmc, wrong]]) == fence.ON
    assert fence.check("a", [[bmc, wrong]]) == fence.FAILED
    assert fence.check("a", [[wrong], [bmc]]) == fence.ON


def test_check_finds_a_device_that_says_off_at_any_level(tmp_path: Path) -> None:
    on, off = agent_that_exits(tmp_path, fence.ON), agent_that_exits(tmp_path, fence.OFF)
    assert fence.power_status("a", [[on, off]]) == fence.ON
    assert fence.check("a", [[on, off]]) == fence.OFF
    assert fence.check("a", [[on], [off]]) == fence.OFF


def test_value_with_a_line_break_never_reaches_the_agent() -> None:
    device = {"agent": "true", "options": {"username": "b2ct\nip=other"}}
    assert fence.run_agent(device, "off") == (1, "an option or the password has a line break")


def play_with_roles(tmp_path: Path, hosts: str, role: str, file: str, **variables: object):
    """Run a task file of a role, with the nodes' paths in ``tmp_path``; return Ansible's result."""
    for name in {"fence", role}:
        shutil.copytree(ROOT / "roles" / name, tmp_path / "roles" / name, dirs_exist_ok=True)
    for task_file in tmp_path.glob("roles/*/tasks/*.yml"):
        text = task_file.read_text().replace("name: b2ct.cloud.fence", "name: fence")
        text = re.sub("/usr/local/sbin|/etc/b2ct/fence|/etc/ha.d", str(tmp_path), text)
        task_file.write_text(re.sub(" *(owner|group): root\n", "", text))
    program = tmp_path / "b2ct-fence"
    script = packing.script("fence").replace("/etc/b2ct/fence", str(tmp_path))
    program.write_text(f"#!{sys.executable}\n{script}")
    program.chmod(0o755)
    tasks = [{"include_role": {"name": role, "tasks_from": file}}, {"debug": {"msg": "goes on"}}]
    variables["ansible_python_interpreter"] = sys.executable
    play = {"hosts": "all", "gather_facts": False, "vars": variables, "tasks": tasks}
    play["environment"] = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    return ansible("ansible-playbook", "-i", hosts, "-c", "local", "play.yml", cwd=tmp_path)


@pytest.mark.parametrize(
    ("engine", "exists", "password", "power", "goes_on", "message"),
    [
        ("heartbeat", False, "right", 1, True, ""),
        ("heartbeat", False, "wrong", 1, False, "fence_ipmilan failed"),
        ("heartbeat", True, "wrong", 1, True, "a cannot fence b"),
        ("heartbeat", True, "right", 0, False, "off, although it runs"),
        ("pacemaker", False, "right", 0, False, "off, although it runs"),
        ("pacemaker", True, "wrong", 1, True, "a cannot fence b"),
    ],
)
def test_new_pair_must_be_able_to_fence_and_an_existing_one_can_be_repaired(
    bmc, tmp_path, engine, exists, password, power, goes_on, message
):
    (tmp_path / "power").write_text(f"power:{power}\n")
    for name, device in (("a", bmc), ("b", with_password(bmc, password))):
        (tmp_path / f"{name}.json").write_text(json.dumps({"levels": [[device]]}))
    if exists:
        (tmp_path / "haresources").touch()
    (tmp_path / "cibadmin").symlink_to("/bin/true" if exists else "/bin/false")
    nodes = {f"pair_{engine}_nodes": [{"host": "a"}, {"host": "b"}]}
    result = play_with_roles(tmp_path, "a,b", f"pair_{engine}", "fencing.yml", **nodes)
    assert (result.returncode == 0, "goes on" in result.stdout) == (goes_on, goes_on)
    assert message in result.stdout
    assert ("cannot fence" in result.stdout) == bool(message)


@pytest.mark.parametrize(("old", "new", "kept"), [(0, 1, 0), (1, 0, 0), (1, 3, 3)])
def test_working_devices_are_not_replaced_by_failing_ones(tmp_path, old, new, kept):
    """The numbers are the exit codes of the agents."""
    file = tmp_path / "b.json"
    file.write_text(json.dumps({"levels": [[agent_that_exits(tmp_path, old)]]}))
    devices = {"b": [agent_that_exits(tmp_path, new) | {"level": 1}]}
    tasks = yaml.safe_load((ROOT / "roles/fence/tasks/devices.yml").read_text())[-1:]
    (tmp_path / "roles/fence/tasks").mkdir(parents=True)
    (tmp_path / "roles/fence/tasks/write.yml").write_text(yaml.safe_dump(tasks, width=999))
    result = play_with_roles(tmp_path, "a,", "fence", "write.yml", fence_nodes=devices)
    assert f"fence_{kept}" in file.read_text()
    assert (result.returncode == 0) == (kept == new), result.stdout
    assert ("devices of b were not replaced" in result.stdout) == (kept != new)
