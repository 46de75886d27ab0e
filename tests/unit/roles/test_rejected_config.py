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


@pytest.mark.parametrize(
    ("role", "result_name", "code", "expected"),
    [
        ("opennebula_frontend", "restarted", 3, "restore opennebula"),
        ("opennebula_frontend", "gate_restarted", 3, "restore opennebula-gate"),
        ("opennebula_frontend", "restarted", 0, "forget opennebula"),
        ("opennebula_frontend", "transfers", 1, ""),
        ("mariadb", "restarted", 3, "restore mariadb"),
        ("mariadb", "restarted", 0, "forget mariadb"),
    ],
)
def test_standby_follows_the_active_node(role, result_name, code, expected, tmp_path) -> None:
    """``code`` is the exit code of a handler on the active node; the fake python3 only logs."""
    (tmp_path / "standby").touch()
    (tmp_path / "python3").write_text(f'{FAKE_PYTHON}echo "$3 $4" >>{tmp_path}/$NODE\n')
    (tmp_path / "python3").chmod(0o755)
    restart = {
        "shell": f"exit {code}",
        "register": f"__{role}_{result_name}",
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
    assert (tmp_path / "standby").read_text().strip() == expected, result.stdout
    assert ("has its former one back, too" in result.stdout) == (code == 3)


@pytest.mark.parametrize(("version", "address"), [("7.4", ""), ("6.10", "10.0.0.5")])
def test_frontend_keeps_the_files_of_each_service(
    version: str, address: str, tmp_path: Path
) -> None:
    script = f"""{FAKE_PYTHON}printf "%s\\n" "$@" >{tmp_path}/log; echo '{{"unit": "token"}}'\n"""
    (tmp_path / "python3").write_text(script)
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
    words = (tmp_path / "log").read_text().splitlines()
    assert ('--active={"unit": "token"}' in words) == bool(address)
    assert words[words.index("keep") + 1].startswith("opennebula=/etc/one/oned.conf,")
    assert "opennebula-gate=/etc/one/onegate-server.conf" in words


def test_mariadbs_standby_gets_the_active_nodes_token(tmp_path: Path) -> None:
    answer = """[ $NODE = active ] && echo '{"mariadb": "token"}' || echo '{}'"""
    (tmp_path / "python3").write_text(f'{FAKE_PYTHON}echo "$3" >{tmp_path}/$NODE; {answer}\n')
    (tmp_path / "python3").chmod(0o755)
    variables = {
        "ansible_python_interpreter": sys.executable,
        "mariadb_failover": True,
        "__mariadb_configuration": "/etc/my.cnf",
    }
    play = {
        "hosts": "all",
        "gather_facts": False,
        "environment": {"PATH": str(tmp_path), "NODE": "{{ inventory_hostname }}"},
        "vars": variables,
        "tasks": [{"include_role": {"name": "b2ct.cloud.mariadb", "tasks_from": "keep_config"}}],
    }
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    options = ("-i", "active,standby", "-c", "local")
    result = ansible("ansible-playbook", *options, "play.yml", cwd=tmp_path)
    assert result.returncode == 0, result.stdout
    assert (tmp_path / "standby").read_text() == '--active={"mariadb": "token"}\n'
