"""Run the role ``opennebula_objects``."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.support.ansible.fast_ansible import FAST
from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "inventories" / "example"
BELLE_PASSWORD = "example-belle-k8w2nd5v"
PLAY = """
- hosts: control
  gather_facts: false
  roles: [b2ct.cloud.opennebula_objects]
"""

#: The example's control nodes are an HA pair, and this host plays both. Without the pair's virtual
#: IP, only the first front-end talks to oned.
WITHOUT_HA_PAIR = {
    "opennebula_objects_failover_address": "",
    "opennebula_objects_here": "{{ inventory_hostname == 'control1' }}",
}


def run_objects_role(
    cloud: ModuleCloud,
    folder: Path,
    *options: str,
    extra_variables: dict[str, str] = WITHOUT_HA_PAIR,
    site: Path = EXAMPLE,
    strategy: Mapping[str, str] = FAST,
    other_secrets: tuple[str, ...] = (),
    expected_output: str = "",
    code: int = 0,
) -> dict[str, Any]:
    """Run the role locally for the control nodes; return the PLAY RECAP counters by host.

    Assert the exit code, that the output has ``expected_output``, and that it has no password.
    """
    play = folder / "play.yml"
    play.write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(cloud.auth_file.parent),
        **extra_variables,
    }
    environment = os.environ | {
        "ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default",
        "ANSIBLE_FORCE_COLOR": "0",
        "ANSIBLE_NOCOLOR": "1",
        "ANSIBLE_LOCAL_TEMP": str(folder / "local"),
        "ANSIBLE_REMOTE_TEMP": str(folder / "remote"),
        **strategy,
    }
    result = subprocess.run(
        [
            str(Path(sys.executable).with_name("ansible-playbook")),
            *("-i", str(site / "site.yml"), "-e", json.dumps(variables)),
            *("--vault-password-file", str(EXAMPLE / "vault-password.example")),
            *(str(play), "-vvv", "--diff"),
            *options,
        ],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == code, result.stdout[-5000:] + result.stderr[-2000:]
    assert expected_output in result.stdout
    for secret in (BELLE_PASSWORD, PASSWORD, *other_secrets):
        assert secret not in result.stdout + result.stderr, "a password is in the output"
    recap = result.stdout.rpartition("PLAY RECAP")[2]
    stats_by_host = {}
    for line in recap.splitlines():
        host, colon, counters = line.partition(" : ")
        if colon:
            stats_by_host[host.strip()] = {
                key: int(count)
                for key, _, count in (counter.partition("=") for counter in counters.split())
            }
    return stats_by_host
