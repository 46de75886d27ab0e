"""The stage opennebula sets up the repository and the packages once on each node."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

from b2ct.collection.stages import restricted_playbook
from tests.support.deploy.fixtures import ROOT

PACKAGES = """\
- ansible.builtin.shell: echo {{ inventory_hostname }} >>{{ log }}
- {ansible.builtin.stat: {path: /}, register: __ROLE_installed}
"""
HOSTS = """\
[control]
front
[hypervisor]
kvm
[all:vars]
ansible_connection=local
opennebula_frontend_failover_address=''
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("account", "later_checks"), [("b2ct-nobody", 2), ("root", 0)], ids=["new", "installed before"]
)
def test_the_real_plays_install_once_and_check_a_new_release(tmp_path, account, later_checks):
    for role in ("opennebula_frontend", "opennebula_node"):
        folder = tmp_path / "ansible_collections/b2ct/cloud/roles" / role
        shutil.copytree(ROOT / "roles" / role / "tasks", folder / "tasks")
        shutil.copytree(ROOT / "roles" / role / "vars", folder / "vars")
        (folder / "tasks/main.yml").write_text("- ansible.builtin.import_tasks: install.yml\n")
        (folder / "tasks/validate.yml").write_text("[]\n")
        (folder / "tasks/packages.yml").write_text(PACKAGES.replace("ROLE", role))
    line = tmp_path / "ansible_collections/b2ct/cloud/roles/opennebula_repository/tasks/line.yml"
    line.parent.mkdir(parents=True)
    line.write_text("- ansible.builtin.shell: echo line >>{{ log }}\n")
    due = {"opennebula_frontend": ["front"], "opennebula_node": ["kvm"]}
    plays = restricted_playbook("opennebula", (), due).replace("- oneadmin", f"- {account}")
    (tmp_path / "play.yml").write_text(plays.replace("become: true", "become: false"))
    log = tmp_path / "log"
    (tmp_path / "hosts").write_text(
        f"{HOSTS}log={log}\nansible_python_interpreter={sys.executable}\n"
    )
    subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "play.yml"],
        cwd=tmp_path,
        env=os.environ | {"ANSIBLE_COLLECTIONS_PATH": str(tmp_path), "ANSIBLE_STRATEGY": "linear"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=True,
    )
    assert sorted(log.read_text().split()) == ["front", "kvm", *["line"] * later_checks]
