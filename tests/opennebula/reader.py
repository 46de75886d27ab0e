"""Somebody who follows a tutorial at the workstation of a scenario."""

from __future__ import annotations

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import ADMIN
from tests.opennebula.first_site import FOLDER, FRONT, SETTINGS, attempt, run
from tests.support.waiting import until

#: What the reader has seen; it outlives the session.
TERMINAL = ROOT / "build/molecule/terminal.log"
_KNOWN_HOSTS = FOLDER / "known_hosts"
#: What the pages ask their reader to replace.
_OWN = {"10.20.0.": "10.89.0.", "/home/ada": str(FOLDER)}


class Reader:
    """One numbered step of a page, with the blocks of code that are not yet taken."""

    def __init__(self, page: str, step: int) -> None:
        text = (ROOT / "docs/tutorial" / page).read_text()
        for theirs, own in _OWN.items():
            text = text.replace(theirs, own)
        (self.text,) = (one for one in text.split("\n## ") if one.startswith(f"{step}. "))
        self.blocks: list[str] = re.findall(r"(?ms)^```\w+\n(.*?)^```$", self.text)

    def take(self) -> str:
        return self.blocks.pop(0)

    def enter(self) -> str:
        """Run the next block, and return what it has printed."""
        return enter(self.take())

    def quotes(self, code: str) -> str:
        """Return code that stands in a sentence of the step."""
        assert f"`{code}`" in self.text
        return code


def begin(commands: str, output: Path) -> subprocess.Popen[bytes]:
    """Start commands as in a terminal of their own, without molecule's settings for Ansible."""
    environment = {key: one for key, one in os.environ.items() if not key.startswith("ANSIBLE_")}
    environment |= SETTINGS | {"ANSIBLE_HOME": str(FOLDER / "ansible"), "ANSIBLE_TIMEOUT": "120"}
    with output.open("w") as file:
        return subprocess.Popen(
            ["bash", "-ec", commands], cwd=FOLDER, env=environment,
            stdin=subprocess.DEVNULL, stdout=file, stderr=file,
        )  # fmt: skip


def enter(commands: str, exit_code: int = 0) -> str:
    """Run commands until one fails, assert the exit code, and return what they have printed."""
    output = FOLDER / "output"
    code = begin(commands, output).wait()
    said = output.read_text()
    TERMINAL.parent.mkdir(parents=True, exist_ok=True)
    with TERMINAL.open("a") as file:
        file.write(f"$ {commands.strip()}\n{said}\n")
    assert code == exit_code, f"exit code {code}: {said[-6000:]}"
    return said


def enter_and_follow(commands: str, container_code: int, *action: str) -> str:
    """Run commands, and let podman act on each container that ends with this exit code."""
    ended = "--filter=status=exited", f"--filter=exited={container_code}"
    with ThreadPoolExecutor() as pool:
        entered = pool.submit(enter, commands)
        while not wait([entered], timeout=2).done:
            for node in run("podman", "ps", "--all", "--quiet", *ended).split():
                run("podman", *action, node)
        return entered.result()


def use_ssh() -> None:
    """Let ssh refuse unknown host keys. The mount is the session's own."""
    file = FOLDER / "ssh_config"
    file.write_text(
        f"User {ADMIN}\nIdentityFile {os.environ['ANSIBLE_PRIVATE_KEY_FILE']}\nBatchMode yes\n"
        f"UserKnownHostsFile {_KNOWN_HOSTS}\nGlobalKnownHostsFile /dev/null\n"
    )
    _KNOWN_HOSTS.touch()
    run("mount", "--bind", file, "/etc/ssh/ssh_config")


def accept_host_key(address: str) -> None:
    run("ssh-keygen", "-f", _KNOWN_HOSTS, "-R", address)

    def is_known() -> bool:
        attempt("ssh", "-oStrictHostKeyChecking=accept-new", address, "true")
        return attempt("ssh-keygen", "-f", _KNOWN_HOSTS, "-F", address).returncode == 0

    until(f"{address} shows its host key", is_known, pause_s=3)


def lose_the_control_node(scenario_name: str) -> None:
    """Make its container anew, as the install key would leave its server."""
    node = "control1"
    scenario = SCENARIOS / scenario_name
    run("podman", "rm", "--force", "--time=0", "--volumes", node)
    play = ("ansible-playbook", "--inventory", scenario / "inventory", "--limit")
    run(*play, node, SCENARIOS / "shared/create.yml")
    # The new container has another MAC address.
    run("ip", "neighbour", "flush", "all")
    run(*play, f"{node},localhost", scenario / "prepare.yml")
    accept_host_key(FRONT)
