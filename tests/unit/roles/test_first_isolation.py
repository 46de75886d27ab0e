"""The port filter's first installation with plain Ansible, on nodes that are folders."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from b2ct.declarations.stages import is_guard
from tests.support.deploy.folder_node import Node
from tests.support.opennebula.node_role import ROOT, node_folder, run_node_tasks

__all__ = ["node_folder"]

pytestmark = pytest.mark.integration

LATER_PLAY = {"hosts": "all", "gather_facts": False, "tasks": [{"debug": {"msg": "went on"}}]}


def run_guards(folder: Path, stage: str, *options: str) -> str:
    """Run a stage's guard plays and one more, where only the second hypervisor has a VM."""
    hosts = {}
    for name in ("node1", "node2"):
        node = Node(folder / name)
        hosts[name] = {"ansible_python_interpreter": node.python}
    node.write("sys/class/net/br0/brif/one-7-0")
    variables = {"ansible_connection": "local", "ansible_become": False}
    inventory = {"hypervisor": {"hosts": hosts, "vars": variables}}
    (folder / "hosts.yml").write_text(json.dumps(inventory))
    plays = yaml.safe_load((ROOT / f"playbooks/{stage}.yml").read_text())
    (folder / "play.yml").write_text(json.dumps([*filter(is_guard, plays), LATER_PLAY]))
    program = Path(sys.executable).with_name("ansible-playbook")
    argv = [program, "-i", folder / "hosts.yml", folder / "play.yml", *options]
    environment = os.environ | {"ANSIBLE_CONFIG": str(ROOT / "ansible.cfg")}
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)
    assert bool(result.returncode) != ("went on" in result.stdout), result.stdout + result.stderr
    return " ".join(result.stdout.split())


@pytest.mark.parametrize(("stage", "limit"), [("base", "all"), ("opennebula", "node1")])
def test_one_hypervisor_with_vms_stops_all(tmp_path: Path, stage: str, limit: str) -> None:
    output = run_guards(tmp_path, stage, f"--limit={limit}")
    assert "set opennebula_node_isolate_vms to always or never" in output
    assert "set opennebula_node_may_drop_vlan_tags to true" in output
    assert "went on" not in output


def test_run_goes_on_once_the_admin_has_chosen(tmp_path: Path) -> None:
    choices = {"opennebula_node_isolate_vms": "always", "base_firewall_guest_ports": []}
    output = run_guards(tmp_path, "opennebula", "--limit=node1", "-e", json.dumps(choices))
    assert "went on" in output


def test_hypervisors_that_do_not_answer_do_not_end_the_run(tmp_path: Path) -> None:
    ssh = tmp_path / "ssh"
    ssh.write_text("#!/bin/sh\nexit 255\n")
    ssh.chmod(0o755)
    variables = {"ansible_connection": "ssh", "ansible_ssh_executable": str(ssh)}
    assert "went on" in run_guards(tmp_path, "base", "-e", json.dumps(variables))


@pytest.mark.parametrize(
    ("resolved", "closed"),
    [("127.0.1.1", ["192.0.2.21", "192.0.2.99"]), ("192.0.2.21", ["192.0.2.21"])],
)
def test_host_closes_its_address_although_its_name_is_a_loopback_one(node_folder, resolved, closed):
    (node_folder / "etc/b2ct").mkdir()
    for name, output in (("getent", f"{resolved} STREAM"), ("hostname", "192.0.2.21 192.0.2.99 ")):
        (node_folder / "bin" / name).write_text(f"#!/bin/sh\necho '{output}'\n")
        (node_folder / "bin" / name).chmod(0o755)
    run_node_tasks(
        node_folder, "port_settings", opennebula_node_peers=["node1"], ansible_managed=""
    )
    assert json.loads((node_folder / "etc/b2ct/port-filter.json").read_text())["nodes"] == closed
