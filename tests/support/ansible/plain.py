"""Helpers for tests of plain inventories: role examples, and an Ansible without b2ct."""

from __future__ import annotations

import functools
import os
import re
import shlex
import subprocess
import sys
import venv
from importlib.metadata import distribution
from pathlib import Path

import yaml
from packaging.requirements import Requirement

from tests.support.pages import section

ROOT = Path(__file__).resolve().parents[3]
ROLES = sorted(path.name for path in (ROOT / "roles").iterdir())
HOW_TO = section("guides/use-plain-ansible.md", "Use a plain inventory")
_BLOCKS = re.findall(r"(?s)```sh\n(.*?)```", HOW_TO)
COPY, INSTALL, PASSWORD, DEPLOY, START_VM, VERIFY, ROLE_DOC, CHECK_VARIABLES = _BLOCKS
#: Starts the Ansible program named by its first argument, as if b2ct were not installed.
WITHOUT_B2CT = (
    "import sys, importlib; sys.modules.update(b2ct=None, iso_builder=None, pydantic=None);"
    " importlib.import_module(f'ansible.cli.{sys.argv[1]}').main(sys.argv[1:])"
)


@functools.cache
def specification(role: str) -> dict:
    """Return the argument specification of a role's main entry point."""
    text = (ROOT / "roles" / role / "meta/argument_specs.yml").read_text()
    return yaml.load(text, yaml.CSafeLoader)["argument_specs"]["main"]


def example(role: str) -> dict:
    """Return the example play from a role's argument specification."""
    (play,) = yaml.safe_load(specification(role)["examples"])
    return play


def _link_package(name: str, site_packages: Path) -> None:
    """Symlink an installed Python package and its dependencies into ``site_packages``."""
    package = distribution(name)
    for top_level_name in {file.parts[0] for file in package.files} - {"..", "__pycache__"}:
        if not (site_packages / top_level_name).exists():
            (site_packages / top_level_name).symlink_to(package.locate_file(top_level_name))
    for requirement in map(Requirement, package.requires or ()):
        if not requirement.marker or requirement.marker.evaluate({"extra": ""}):
            _link_package(requirement.name, site_packages)


class Workstation:
    """A home directory with ansible-core, its dependencies, and the built collection."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.programs = home / "venv/bin"
        if not (home / "mycloud").exists():
            self._install_ansible()
            subprocess.run([sys.executable, ROOT / "tools/collection", home], check=True)
            self.run(INSTALL)

    def _install_ansible(self) -> None:
        venv.create(self.programs.parent, symlinks=True)
        _link_package("ansible-core", next(self.home.glob("venv/lib/*/site-packages")))
        for name in ("ansible-doc", "ansible-galaxy", "ansible-playbook", "ansible-vault"):
            command = [str(self.programs / "python"), str(Path(sys.executable).with_name(name))]
            (self.programs / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
            (self.programs / name).chmod(0o755)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run a shell script in the home directory; stderr is merged, and failure is allowed."""
        environment = {
            "HOME": str(self.home),
            "PATH": f"{self.programs}:{os.environ['PATH']}",
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_CONFIG": str(ROOT / "extensions/molecule/ansible.cfg"),
            "ANSIBLE_REMOTE_USER": os.environ["ANSIBLE_REMOTE_USER"],
            "ANSIBLE_PRIVATE_KEY_FILE": os.environ["ANSIBLE_PRIVATE_KEY_FILE"],
        }
        return subprocess.run(
            ["sh", "-ec", script],
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    def run(self, script: str) -> str:
        """Run a shell script that must succeed, and return its output."""
        result = self.attempt(script)
        assert result.returncode == 0, result.stdout[-8000:]
        return result.stdout
