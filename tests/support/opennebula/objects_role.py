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
from tests.support.opennebula.fixtures import PASSWORD, Cloud

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "inventories" / "example"
BELLE = "example-belle-k8w2nd5v"
PLAY = """
- hosts: control
  gather_facts: false
  roles: [b2ct.cloud.opennebula_objects]
"""

#: The example's control nodes are a failover pair, of which this machine plays both nodes: without
#: the pair's address it is a site where the first front-end speaks to oned.
NO_PAIR = {
    "opennebula_objects_failover_address": "",
    "opennebula_objects_here": "{{ inventory_hostname == 'control1' }}",
}


def played(
    cloud: Cloud,
    folder: Path,
    *options: str,
    more: dict[str, str] = NO_PAIR,
    site: Path = EXAMPLE,
    strategy: Mapping[str, str] = FAST,
    hidden: tuple[str, ...] = (),
    says: str = "",
    code: int = 0,
) -> dict[str, Any]:
    """Run the role on this machine in the name of the control nodes; give the statistics."""
    play = folder / "play.yml"
    play.write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(cloud.auth_file.parent),
        **more,
    }
    environment = os.environ | {
        "ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default",
        "ANSIBLE_FORCE_COLOR": "0",
        "ANSIBLE_NOCOLOR": "1",
        "ANSIBLE_LOCAL_TEMP": str(folder / "local"),
        "ANSIBLE_REMOTE_TEMP": str(folder / "remote"),
        **strategy,
    }
    done = subprocess.run(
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
    assert done.returncode == code, done.stdout[-5000:] + done.stderr[-2000:]
    assert says in done.stdout
    for secret in (BELLE, PASSWORD, *hidden):
        assert secret not in done.stdout + done.stderr, "a password is in the output"
    recap = done.stdout.rpartition("PLAY RECAP")[2]
    found = {}
    for line in recap.splitlines():
        host, colon, rest = line.partition(" : ")
        if colon:
            found[host.strip()] = {
                key: int(number) for key, _, number in (p.partition("=") for p in rest.split())
            }
    return found
