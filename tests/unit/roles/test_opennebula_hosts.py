"""Hypervisors that do not answer or cannot be monitored, in the roles that need them."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.opennebula.fixtures import ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.slow

HERE = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
#: Nothing listens on that port.
DEAD = {"ansible_host": "127.0.0.1", "ansible_port": 9}


def played(
    folder: Path, hosts: dict[str, Any], role: dict[str, Any], *before: str, on: str = "front"
) -> str:
    """Run a role on ``front`` alone, or on other hosts; return Ansible's output."""
    group = {"hosts": {"front": HERE, **hosts}, "vars": {"b2ct_fqdn": "{{ inventory_hostname }}"}}
    (folder / "hosts.yml").write_text(yaml.safe_dump({"all": group}))
    play = {"hosts": on, "gather_facts": False, "roles": [role]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    done = subprocess.run(
        [*before, sys.executable, "-m", "ansible", "playbook", "-i", "hosts.yml", "play.yml"],
        cwd=folder,
        env=os.environ | {"ANSIBLE_NOCOLOR": "1", "ANSIBLE_PIPELINING": "true"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "UNREACHABLE" not in done.stdout
    return done.stdout


def test_a_node_that_does_not_answer_keeps_its_known_keys(tmp_path: Path) -> None:
    (tmp_path / "ssh").mkdir()
    file = tmp_path / "ssh/ssh_known_hosts"
    key = tmp_path / "ssh/ssh_host_ed25519_key.pub"
    inside = ("unshare", "-rm", "sh", "-c", 'mount --bind ssh /etc/ssh && exec "$@"', "sh")
    role = {"role": "b2ct.cloud.known_hosts", "known_hosts_peers": ["kvm1", "kvm10"]}

    def known(text: str, kvm1: dict[str, Any]) -> list[str]:
        key.write_text(f"ssh-ed25519 {text} root\n")
        played(tmp_path, {"kvm1": kvm1, "kvm10": HERE}, role, *inside)
        return [line for line in file.read_text().splitlines() if not line.startswith("#")]

    assert known("AAAA", DEAD) == ["kvm10 ssh-ed25519 AAAA"]
    assert known("AAAA", HERE) == ["kvm1 ssh-ed25519 AAAA", "kvm10 ssh-ed25519 AAAA"]
    assert known("BBBB", DEAD) == ["kvm1 ssh-ed25519 AAAA", "kvm10 ssh-ed25519 BBBB"]


def test_known_keys_are_found_once_but_each_node_gets_its_own_peers(tmp_path: Path) -> None:
    (tmp_path / "ssh").mkdir()
    (tmp_path / "ssh/ssh_host_ed25519_key.pub").write_text("ssh-ed25519 AAAA root\n")
    inside = ("unshare", "-rm", "sh", "-c", 'mount --bind ssh /etc/ssh && exec "$@"', "sh")
    hosts = {name: HERE | {"peers": ["a", "b"]} for name in "ab"} | {"c": HERE | {"peers": ["c"]}}
    role = {"role": "b2ct.cloud.known_hosts", "known_hosts_peers": "{{ peers }}"}
    said = played(tmp_path, hosts, role | {"check_mode": True, "diff": True}, *inside, on="a,b,c")
    assert said.count("(item=") == 3
    assert [said.count(f"+{name} ssh-ed25519 AAAA") for name in "abc"] == [2, 2, 1]


def test_such_hosts_do_not_keep_the_other_objects_from_being_made(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    cloud.run_ok("host", name="old")
    hosts = {"new": DEAD, "old": DEAD, "broken1": HERE, "good": HERE}
    role = {
        "role": "b2ct.cloud.opennebula_objects",
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(cloud.auth_file.parent),
        # Waiting for it would outlast the test.
        "opennebula_objects_host_timeout": 86400,
        "opennebula_objects_hosts": [
            {"name": name, **({"status": "offline"} if name == "old" else {})} for name in hosts
        ],
        "opennebula_objects_groups": [{"name": "physics"}],
    }
    output = played(tmp_path, hosts, role)
    assert "new: it becomes a host of OpenNebula when it has been deployed" in output
    assert "broken1: host 'broken1' has failed: " in output
    assert "good: " not in output
    assert [name for name in hosts if cloud.find_object("host", name)] == ["old", "broken1", "good"]
    assert not cloud.run_ok("host", name="old", status="offline")["changed"]
    assert cloud.find_object("group", "physics")
    output = played(tmp_path, hosts | {"new": HERE}, role)
    assert cloud.find_object("host", "new")
    # Each would cost a login.
    assert [name for name in hosts if f"(item={name})" in output] == ["new"]
