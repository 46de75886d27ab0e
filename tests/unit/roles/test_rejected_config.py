"""The standby node of an HA pair drops a configuration that the active node has rejected."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import yaml

from tests.support.ansible.inventory import ansible

pytestmark = pytest.mark.integration

#: It reads its program, or Ansible could find the pipe closed.
FAKE_PYTHON = "#!/bin/sh\n/bin/cat >/dev/null\n"


@pytest.mark.parametrize(("role", "code", "action"), [
    ("opennebula_frontend", 3, "restore"), ("mariadb", 3, "restore"), ("mariadb", 0, "forget")
])  # fmt: skip
def test_standby_follows_the_active_node(role: str, code: int, action: str, tmp_path: Path) -> None:
    """``code`` is the exit code of the restart on the active node; the fake python3 only logs."""
    (tmp_path / "python3").write_text(f'{FAKE_PYTHON}echo "$NODE $3 $4" >>{tmp_path}/log\n')
    (tmp_path / "python3").chmod(0o755)
    restart = {
        "shell": f"exit {code}",
        "register": f"__{role}_restarted",
        "when": "inventory_hostname == 'active'",
    }
    settle = {"name": f"b2ct.cloud.{role}", "tasks_from": "settle_config.yml"}
    play = {
        "hosts": "all",
        "gather_facts": False,
        "environment": {"PATH": str(tmp_path), "NODE": "{{ inventory_hostname }}"},
        "vars": {"ansible_python_interpreter": sys.executable},
        "tasks": [restart, {"include_role": settle}],
    }
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    options = ("-i", "active,standby", "-c", "local", "-e", "opennebula_frontend_version=7.4")
    result = ansible("ansible-playbook", *options, "play.yml", cwd=tmp_path)
    unit = "mariadb" if role == "mariadb" else "opennebula"
    assert f"standby {action} {unit}" in (tmp_path / "log").read_text(), result.stdout
    assert ("has its former one back, too" in result.stdout) == (action == "restore")


@pytest.mark.parametrize(("version", "address"), [("7.4", ""), ("6.10", "10.0.0.5")])
def test_frontend_keeps_the_files_of_each_service(
    version: str, address: str, tmp_path: Path
) -> None:
    (tmp_path / "python3").write_text(f'{FAKE_PYTHON}printf "%s\\n" "$@" >{tmp_path}/log\n')
    (tmp_path / "python3").chmod(0o755)
    keep = {"name": "b2ct.cloud.opennebula_frontend", "tasks_from": "keep_config.yml"}
    variables = {
        "ansible_python_interpreter": sys.executable,
        "opennebula_frontend_version": version,
        "opennebula_frontend_failover_address": address,
    }
    play = {"hosts": "all", "gather_facts": False, "environment": {"PATH": str(tmp_path)}}
    play |= {"vars": variables, "tasks": [{"include_role": keep}]}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    result = ansible("ansible-playbook", "-i", "a,", "-c", "local", "play.yml", cwd=tmp_path)
    assert result.returncode == 0, result.stdout
    words = (tmp_path / "log").read_text().split()
    assert ("--pair" in words) == bool(address)
    assert words[words.index("keep") + 1].startswith("opennebula=/etc/one/oned.conf,")
    assert "opennebula-gate=/etc/one/onegate-server.conf" in words
