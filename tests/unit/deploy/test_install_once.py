"""The opennebula stage sets up the repository and the packages once on each node."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

from b2ct.declarations.stages import restricted_playbook
from tests.support.deploy.fixtures import ROOT

FAKE_PACKAGE_TASKS = """\
- ansible.builtin.shell: echo {{ inventory_hostname }} >>{{ log }}
- {ansible.builtin.stat: {path: /}, register: __ROLE_installed}
"""
INVENTORY = """\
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
    ("account", "release_checks"),
    [("b2ct-nobody", 2), ("root", 0)],
    ids=["new", "installed before"],
)
def test_plays_install_once_and_check_release_only_after_new_install(
    tmp_path, account, release_checks
):
    """``account`` replaces oneadmin: if it exists, OpenNebula counts as already installed.

    The stub tasks log the host's name for each package installation, and "line" for each check of
    the OpenNebula release line.
    """
    for role in ("opennebula_frontend", "opennebula_node"):
        folder = tmp_path / "ansible_collections/b2ct/cloud/roles" / role
        shutil.copytree(ROOT / "roles" / role / "tasks", folder / "tasks")
        shutil.copytree(ROOT / "roles" / role / "vars", folder / "vars")
        (folder / "tasks/main.yml").write_text("- ansible.builtin.import_tasks: install.yml\n")
        (folder / "tasks/validate.yml").write_text("[]\n")
        (folder / "tasks/packages.yml").write_text(FAKE_PACKAGE_TASKS.replace("ROLE", role))
    release_check = (
        tmp_path / "ansible_collections/b2ct/cloud/roles/opennebula_repository/tasks/line.yml"
    )
    release_check.parent.mkdir(parents=True)
    release_check.write_text("- ansible.builtin.shell: echo line >>{{ log }}\n")
    hosts_by_role = {"opennebula_frontend": ["front"], "opennebula_node": ["kvm"]}
    plays = restricted_playbook("opennebula", (), hosts_by_role).replace(
        "- oneadmin", f"- {account}"
    )
    (tmp_path / "play.yml").write_text(plays.replace("become: true", "become: false"))
    log = tmp_path / "log"
    (tmp_path / "hosts").write_text(
        f"{INVENTORY}log={log}\nansible_python_interpreter={sys.executable}\n"
    )
    subprocess.run(
        [sys.executable, "-m", "ansible", "playbook", "-i", "hosts", "play.yml"],
        cwd=tmp_path,
        env=os.environ | {"ANSIBLE_COLLECTIONS_PATH": str(tmp_path), "ANSIBLE_STRATEGY": "linear"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=True,
    )
    assert sorted(log.read_text().split()) == ["front", "kvm", *["line"] * release_checks]
