"""b2ct-fence and the Heartbeat role's check of it, with the real fence_ipmilan and ipmi_sim."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.node import packing
from b2ct.node.programs import fence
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


def test_check_needs_all_devices_of_one_level(bmc: dict) -> None:
    wrong = with_password(bmc, "wrong")
    assert fence.print_power_status("a", [[bmc, wrong]], needs_all=False) == fence.ON
    assert fence.print_power_status("a", [[bmc, wrong]], needs_all=True) == fence.FAILED
    assert fence.print_power_status("a", [[wrong], [bmc]], needs_all=True) == fence.ON


def test_value_with_a_line_break_never_reaches_the_agent() -> None:
    device = {"agent": "true", "options": {"username": "b2ct\nip=other"}}
    assert fence.run_agent(device, "off") == (1, "an option or the password has a line break")


@pytest.mark.parametrize(
    ("password", "power", "error"),
    [("right", 1, ""), ("wrong", 1, "fence_ipmilan failed"), ("right", 0, "off, although it runs")],
)
def test_heartbeat_is_set_up_on_neither_node_unless_both_can_fence(
    bmc: dict, tmp_path: Path, password: str, power: int, error: str
) -> None:
    (tmp_path / "power").write_text(f"power:{power}\n")
    for name, device in (("a", bmc), ("b", with_password(bmc, password))):
        (tmp_path / f"{name}.json").write_text(json.dumps({"levels": [[device]]}))
    program = tmp_path / "b2ct-fence"
    script = packing.script("fence").replace("/etc/b2ct/fence", str(tmp_path))
    program.write_text(f"#!{sys.executable}\n{script}")
    program.chmod(0o755)
    text = (ROOT / "roles/pair_heartbeat/tasks/fencing.yml").read_text()
    tasks = yaml.safe_load(text.replace("/usr/local/sbin", str(tmp_path)))
    variables = {
        "__pair_heartbeat_peer": {"host": "{{ 'b' if inventory_hostname == 'a' else 'a' }}"},
        "ansible_python_interpreter": sys.executable,
    }
    tasks.append({"debug": {"msg": "goes on"}})
    play = {"hosts": "all", "gather_facts": False, "vars": variables, "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    result = ansible("ansible-playbook", "-i", "a,b", "-c", "local", "play.yml", cwd=tmp_path)
    assert (result.returncode == 0, "goes on" in result.stdout) == (not error, not error)
    assert error in result.stdout
