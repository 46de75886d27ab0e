"""A reinstalled control node is not deployed with a new CA while other nodes trust the old one."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.ansible.inventory import ROOT, ansible

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("folders", "is_refused"),
    [([], False), (["node1/tls/ca.pem"], True), (["node1/tls/ca.pem", "ca"], False)],
    ids=["new site", "reinstalled", "replaced on purpose"],
)
def test_new_ca_is_refused_while_a_node_trusts_a_lost_one(
    tmp_path: Path, folders: list[str], is_refused: bool
) -> None:
    """The run is limited to the control node, so it must ask the hypervisor itself."""
    for folder in folders:
        (tmp_path / folder).mkdir(parents=True)
    shutil.copytree(ROOT / "roles/tls", tmp_path / "roles/tls")
    tasks = tmp_path / "roles/tls/tasks/lost_authority.yml"
    tasks.write_text(tasks.read_text().replace("/etc/b2ct", f"{tmp_path}/{{{{ item }}}}"))
    (tmp_path / "hosts").write_text("[control]\ncontrol1\n[hypervisor]\nnode1\n")
    variables = {
        "ansible_python_interpreter": sys.executable,
        "tls_authority": "control1",
        "__tls_key_file": f"{tmp_path}/ca/key.pem",
    }
    protect = {"name": "tls", "tasks_from": "protect.yml", "rolespec_validate": False}
    task = {"include_role": protect, "vars": variables}
    play = {"hosts": "control", "gather_facts": False, "tasks": [task]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    result = ansible("ansible-playbook", "-i", "hosts", "-c", "local", "play.yml", cwd=tmp_path)
    assert bool(result.returncode) == is_refused, result.stdout
    assert ("node1 was deployed with one" in result.stdout) == is_refused
