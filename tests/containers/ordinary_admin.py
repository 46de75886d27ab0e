"""Run b2ct against a scenario's containers from an ordinary workstation.

The workstation is that of tests/support/ordinary.py.

Usage, in a scenario: python -m tests.containers.ordinary_admin COMMAND [OPTION ...]
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.containers.engine import in_session
from tests.containers.session import ADMIN
from tests.support import ordinary

_SSH_CONFIG = """\
Host 10.89.0.22
  ProxyJump 10.89.0.5
Host 10.89.0.5
  User {user}
  IdentityFile "{key}"
  IdentitiesOnly yes
  StrictHostKeyChecking no
  UserKnownHostsFile /dev/null
Host *
  SendEnv LANG LC_*
  StrictHostKeyChecking {checking}
  UserKnownHostsFile "{known_hosts}"
  LogLevel ERROR
"""


def ssh_config(known_hosts: Path | None = None) -> str:
    """Return the admin's ssh configuration. Without ``known_hosts``, it accepts any host key."""
    key = os.environ["ANSIBLE_PRIVATE_KEY_FILE"]
    config = _SSH_CONFIG.format(
        user=ADMIN,
        key=key,
        checking="ask" if known_hosts else "no",
        known_hosts=known_hosts or os.devnull,
    )
    if in_session():
        return config
    # Plain Molecule reaches each container through a relay, which replaces the jump host.
    return f'Include "{Path(key).with_name("relay_config")}"\n{config}'


def b2ct(
    *args: str | Path, cwd: Path | None = None, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run b2ct as an admin with a jump host and a sudo password.

    ``variables`` are added to its environment.
    """
    program = Path(sys.executable).with_name("b2ct")
    with ordinary.workstation(ssh_config()) as environment:
        return ordinary.run_with_sudo_password(
            [program, *args], environment | variables, cwd=cwd, capture_output=True
        )


def site_folder() -> Path:
    """Copy the scenario's site to the admin's folder, with sudo passwords on; return the copy."""
    inventory = Path(os.environ["MOLECULE_SCENARIO_DIRECTORY"]) / "inventory"
    folder = Path(os.environ["B2CT_SESSION_FOLDER"]) / "my sites" / "scenario"
    shutil.copytree(inventory, folder, dirs_exist_ok=True)
    with (folder / "group_vars/all.yml").open("a") as variables:
        variables.write("base_sudo_nopasswd: false\n")
    return folder


def main(command: str, *options: str) -> int:
    """Run a b2ct command on the admin's copy of the site, and return its exit code."""
    result = b2ct(command, site_folder(), *options)
    sys.stdout.write(result.stdout)
    sys.stderr.write(result.stderr)
    return result.returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
