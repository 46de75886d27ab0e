"""Helpers that run a tutorial's commands on a scenario's workstation, as its reader would."""

from __future__ import annotations

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import ADMIN
from tests.opennebula.first_site import ENVIRONMENT, FOLDER, FRONTEND_IP, run, run_unchecked
from tests.support.waiting import until

#: A log of all commands and their output; it is kept after the session.
TERMINAL_LOG = ROOT / "build/molecule/terminal.log"
_KNOWN_HOSTS = FOLDER / "known_hosts"
#: The example values that the tutorials ask the reader to replace, and their replacements.
_REPLACEMENTS = {"10.20.0.": "10.89.0.", "/home/ada": str(FOLDER)}


class TutorialStep:
    """One numbered step of a tutorial page, with the code blocks that are not yet used."""

    def __init__(self, page: str, step: int) -> None:
        text = (ROOT / "docs/tutorial" / page).read_text()
        for example, replacement in _REPLACEMENTS.items():
            text = text.replace(example, replacement)
        (self.text,) = (
            section for section in text.split("\n## ") if section.startswith(f"{step}. ")
        )
        self.blocks: list[str] = re.findall(r"(?ms)^```\w+\n(.*?)^```$", self.text)

    def next_block(self) -> str:
        return self.blocks.pop(0)

    def run_next_block(self) -> str:
        """Run the next code block, and return its output."""
        return run_commands(self.next_block())

    def inline_code(self, code: str) -> str:
        """Assert that the step's text has ``code`` as inline code, and return ``code``."""
        assert f"`{code}`" in self.text
        return code


def start_commands(commands: str, output_file: Path) -> subprocess.Popen[bytes]:
    """Start commands as in a new terminal, without molecule's Ansible settings."""
    environment = {
        key: value for key, value in os.environ.items() if not key.startswith("ANSIBLE_")
    }
    environment |= ENVIRONMENT | {"ANSIBLE_HOME": str(FOLDER / "ansible"), "ANSIBLE_TIMEOUT": "120"}
    with output_file.open("w") as file:
        return subprocess.Popen(
            ["bash", "-ec", commands], cwd=FOLDER, env=environment,
            stdin=subprocess.DEVNULL, stdout=file, stderr=file,
        )  # fmt: skip


def run_commands(commands: str, exit_code: int = 0) -> str:
    """Run commands under ``bash -e``, log them, assert the exit code, and return the output."""
    output_file = FOLDER / "output"
    actual_code = start_commands(commands, output_file).wait()
    output = output_file.read_text()
    TERMINAL_LOG.parent.mkdir(parents=True, exist_ok=True)
    with TERMINAL_LOG.open("a") as file:
        file.write(f"$ {commands.strip()}\n{output}\n")
    assert actual_code == exit_code, f"exit code {actual_code}: {output[-6000:]}"
    return output


def run_watching_containers(commands: str, container_exit_code: int, *action: str) -> str:
    """Run commands as ``run_commands`` does, while watching for containers that exit.

    Every two seconds, ``podman ACTION`` is applied to each container that has exited with
    ``container_exit_code``.
    """
    exit_filters = "--filter=status=exited", f"--filter=exited={container_exit_code}"
    with ThreadPoolExecutor() as pool:
        future = pool.submit(run_commands, commands)
        while not wait([future], timeout=2).done:
            for node in run("podman", "ps", "--all", "--quiet", *exit_filters).split():
                run("podman", *action, node)
        return future.result()


def configure_ssh() -> None:
    """Make ssh log in as the admin and refuse unknown host keys.

    The configuration is bind-mounted in the session's own mount namespace, so the host's ssh is not
    affected.
    """
    file = FOLDER / "ssh_config"
    file.write_text(
        f"User {ADMIN}\nIdentityFile {os.environ['ANSIBLE_PRIVATE_KEY_FILE']}\nBatchMode yes\n"
        f'IdentitiesOnly yes\nUserKnownHostsFile "{_KNOWN_HOSTS}"\nGlobalKnownHostsFile /dev/null\n'
    )
    _KNOWN_HOSTS.touch()
    run("mount", "--bind", file, "/etc/ssh/ssh_config")


def accept_host_key(address: str) -> None:
    """Forget the old ssh host key of an address, and wait until its current key is stored."""
    run("ssh-keygen", "-f", _KNOWN_HOSTS, "-R", address)

    def is_known() -> bool:
        run_unchecked("ssh", "-oStrictHostKeyChecking=accept-new", address, "true")
        return run_unchecked("ssh-keygen", "-f", _KNOWN_HOSTS, "-F", address).returncode == 0

    until(f"{address} shows its host key", is_known, pause_s=3)


def recreate_control_node(scenario_name: str) -> None:
    """Replace control1 by a new container, like a server reinstalled from the USB key."""
    node = "control1"
    scenario = SCENARIOS / scenario_name
    run("podman", "rm", "--force", "--time=0", "--volumes", node)
    playbook_command = ("ansible-playbook", "--inventory", scenario / "inventory", "--limit")
    run(*playbook_command, node, SCENARIOS / "shared/create.yml")
    # The new container has another MAC address.
    run("ip", "neighbour", "flush", "all")
    run(*playbook_command, f"{node},localhost", scenario / "prepare.yml")
    accept_host_key(FRONTEND_IP)
