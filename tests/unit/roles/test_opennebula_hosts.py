"""Tests of how roles handle hypervisors that are unreachable or cannot be monitored."""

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

REACHABLE = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
#: Nothing listens on that port.
UNREACHABLE = {"ansible_host": "127.0.0.1", "ansible_port": 9}


def run_role(
    folder: Path,
    hosts: dict[str, Any],
    role: dict[str, Any],
    *command_prefix: str,
    on: str = "front",
) -> str:
    """Run a role on the hosts ``on``, assert success, and return Ansible's output."""
    group = {
        "hosts": {"front": REACHABLE, **hosts},
        "vars": {"b2ct_fqdn": "{{ inventory_hostname }}"},
    }
    (folder / "hosts.yml").write_text(yaml.safe_dump({"all": group}))
    play = {"hosts": on, "gather_facts": False, "roles": [role]}
    (folder / "play.yml").write_text(yaml.safe_dump([play]))
    result = subprocess.run(
        [
            *command_prefix,
            sys.executable,
            "-m",
            "ansible",
            "playbook",
            "-i",
            "hosts.yml",
            "play.yml",
        ],
        cwd=folder,
        env=os.environ | {"ANSIBLE_NOCOLOR": "1", "ANSIBLE_PIPELINING": "true"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "UNREACHABLE" not in result.stdout
    return result.stdout


def test_unreachable_node_keeps_its_known_hosts_entry(tmp_path: Path) -> None:
    """Both peers read the same host key file, so kvm10 shows the key that a run has fetched."""
    (tmp_path / "ssh").mkdir()
    known_hosts_file = tmp_path / "ssh/ssh_known_hosts"
    host_key_file = tmp_path / "ssh/ssh_host_ed25519_key.pub"
    private_etc_ssh = ("unshare", "-rm", "sh", "-c", 'mount --bind ssh /etc/ssh && exec "$@"', "sh")
    role = {"role": "b2ct.cloud.known_hosts", "known_hosts_peers": ["kvm1", "kvm10"]}

    def known_hosts_after_run(host_key: str, kvm1_vars: dict[str, Any]) -> list[str]:
        host_key_file.write_text(f"ssh-ed25519 {host_key} root\n")
        run_role(tmp_path, {"kvm1": kvm1_vars, "kvm10": REACHABLE}, role, *private_etc_ssh)
        return [
            line for line in known_hosts_file.read_text().splitlines() if not line.startswith("#")
        ]

    assert known_hosts_after_run("AAAA", UNREACHABLE) == ["kvm10 ssh-ed25519 AAAA"]
    assert known_hosts_after_run("AAAA", REACHABLE) == [
        "kvm1 ssh-ed25519 AAAA",
        "kvm10 ssh-ed25519 AAAA",
    ]
    assert known_hosts_after_run("BBBB", UNREACHABLE) == [
        "kvm1 ssh-ed25519 AAAA",
        "kvm10 ssh-ed25519 BBBB",
    ]


def test_host_keys_are_fetched_once_and_each_node_gets_only_its_peers(tmp_path: Path) -> None:
    """a and b list each other, and c only itself. The diffs show how many nodes get each key."""
    (tmp_path / "ssh").mkdir()
    (tmp_path / "ssh/ssh_host_ed25519_key.pub").write_text("ssh-ed25519 AAAA root\n")
    private_etc_ssh = ("unshare", "-rm", "sh", "-c", 'mount --bind ssh /etc/ssh && exec "$@"', "sh")
    hosts = {name: REACHABLE | {"peers": ["a", "b"]} for name in "ab"} | {
        "c": REACHABLE | {"peers": ["c"]}
    }
    role = {"role": "b2ct.cloud.known_hosts", "known_hosts_peers": "{{ peers }}"}
    output = run_role(
        tmp_path, hosts, role | {"check_mode": True, "diff": True}, *private_etc_ssh, on="a,b,c"
    )
    assert output.count("(item=") == 3
    assert [output.count(f"+{name} ssh-ed25519 AAAA") for name in "abc"] == [2, 2, 1]


def test_unreachable_or_failed_hosts_do_not_block_other_objects(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    """``new`` and ``old`` are unreachable, and only ``old`` is already registered in oned.

    The simulated oned fails to monitor ``broken1``. The role registers ``new`` once it is
    reachable.
    """
    cloud.run_ok("host", name="old")
    hosts = {"new": UNREACHABLE, "old": UNREACHABLE, "broken1": REACHABLE, "good": REACHABLE}
    role = {
        "role": "b2ct.cloud.opennebula_objects",
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(cloud.auth_file.parent),
        # If the role waited for a broken host, this timeout would hang the test.
        "opennebula_objects_host_timeout": 86400,
        "opennebula_objects_hosts": [
            {"name": name, **({"status": "offline"} if name == "old" else {})} for name in hosts
        ],
        "opennebula_objects_groups": [{"name": "physics"}],
    }
    output = run_role(tmp_path, hosts, role)
    assert "new: it becomes a host of OpenNebula when it has been deployed" in output
    assert "broken1: host 'broken1' has failed: " in output
    assert "good: " not in output
    assert [name for name in hosts if cloud.find_object("host", name)] == ["old", "broken1", "good"]
    assert not cloud.run_ok("host", name="old", status="offline")["changed"]
    assert cloud.find_object("group", "physics")
    output = run_role(tmp_path, hosts | {"new": REACHABLE}, role)
    assert cloud.find_object("host", "new")
    # Only the new host is contacted, because each host would cost an SSH login.
    assert [name for name in hosts if f"(item={name})" in output] == ["new"]
