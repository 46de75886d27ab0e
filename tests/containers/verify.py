"""Run a scenario's checks: those of `b2ct verify` for its roles, and its own tests.

Usage, from Molecule or in a session: python -m tests.containers.verify extensions/molecule/NAME
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.containers.engine import ScenarioError, chosen_engine, in_session
from tests.containers.places import ROOT
from tests.containers.session import ADMIN

CHECKS_FOLDER = ROOT / "b2ct" / "verify" / "checks"
#: pytest's exit code for "no tests".
_EXIT_NO_TESTS = 5


def roles(scenario: Path) -> list[str]:
    """Return the roles that a scenario's converge.yml lists, or imports from playbooks/.

    A scenario that runs ``b2ct deploy`` has the roles of the whole site. One that lists no role is
    taken to test the role with its own name.
    """
    converge = scenario / "converge.yml"
    if runs_b2ct_deploy(converge):
        return _roles_in_playbook(ROOT / "playbooks/site.yml")
    return _roles_in_playbook(converge) or [scenario.name]


def runs_b2ct_deploy(playbook: Path) -> bool:
    """Return whether a playbook runs `b2ct deploy`, directly or through ordinary_admin."""
    return re.search(r"(b2ct|ordinary_admin), deploy,", playbook.read_text()) is not None


def _roles_in_playbook(playbook: Path) -> list[str]:
    """Return the short names of the roles in a playbook and its imports, without duplicates."""
    names: list[str] = []
    for play in yaml.safe_load(playbook.read_text()) or ():
        if imported := play.get("ansible.builtin.import_playbook"):
            name = imported.rpartition(".")[2] if imported.startswith("b2ct.cloud.") else ""
            file = ROOT / "playbooks" / f"{name}.yml" if name else playbook.parent / imported
            names += _roles_in_playbook(file)
        for role in play.get("roles", ()):
            name = role if isinstance(role, str) else role.get("role") or role["name"]
            names.append(name.rpartition(".")[2])
    return list(dict.fromkeys(names))


def main(scenario: Path) -> int:
    """Run `b2ct verify` and the scenario's own tests, and return the highest exit code.

    A scenario with neither checks nor tests fails.
    """
    folder = Path(os.environ["B2CT_SESSION_FOLDER"])
    for report in folder.glob("verify-*.xml"):
        report.unlink()
    checked_roles = [
        name for name in roles(scenario) if (CHECKS_FOLDER / f"test_{name}.py").exists()
    ]
    tests_folder = scenario / "tests"
    exit_codes = []
    # Molecule turns colours on, but the tests parse the output of playbooks.
    os.environ |= {"ANSIBLE_FORCE_COLOR": "0", "ANSIBLE_NOCOLOR": "1"}
    # A scenario that runs b2ct deploy runs b2ct verify in its own tests, with the sudo password.
    if checked_roles and not runs_b2ct_deploy(scenario / "converge.yml"):
        only_options = [argument for name in checked_roles for argument in ("--only", name)]
        exit_codes.append(
            _run(
                ["b2ct", "verify", str(scenario / "inventory"), *only_options,
                 "--junit", str(folder / "verify-checks.xml")]
            )
        )  # fmt: skip
    if tests_folder.is_dir():
        hosts = _write_ssh_config(scenario, folder / "ssh_config")
        if not in_session():
            use_engine(hosts, folder)
        os.environ["B2CT_TEST_HOSTS"] = " ".join(f"ssh://{host}" for host in hosts)
        exit_codes.append(
            _run(
                [sys.executable, "-m", "pytest", "-q", "--import-mode=importlib",
                 "-p", "no:cacheprovider", "-p", "tests.containers.plugin", "--sudo",
                 f"--rootdir={ROOT}", f"--ssh-config={folder / 'ssh_config'}",
                 # A container on a busy host may need more than testinfra's 10 seconds.
                 "--ssh-extra-args=-o ConnectTimeout=120",
                 f"--junitxml={folder / 'verify-own.xml'}", str(tests_folder)]
            )
        )  # fmt: skip
    if not exit_codes:
        print(
            f"no checks in {CHECKS_FOLDER} for {', '.join(roles(scenario))}, and no tests in"
            f" {tests_folder}"
        )
        return _EXIT_NO_TESTS
    return max(exit_codes)


def use_engine(hosts: Sequence[str], folder: Path) -> None:
    """Make sure that the tests' `podman exec NAME` reaches the scenario's own containers.

    It fails if a host has no container with the scenario's label. With Docker, a link named
    `podman` to `docker` is put first in PATH.
    """
    engine = chosen_engine()
    if missing := sorted(set(hosts) - set(engine.own_containers())):
        raise ScenarioError(
            f"The scenario has no container {', '.join(missing)} in {engine.program};"
            " run `molecule destroy`, then `molecule converge`."
        )
    if engine.program == "docker":
        os.environ["B2CT_ENGINE"] = "docker"  # for tests that run create.yml
        link = folder / "bin/podman"
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(shutil.which("docker"))
        os.environ["PATH"] = f"{link.parent}{os.pathsep}{os.environ['PATH']}"


def _write_ssh_config(scenario: Path, file: Path) -> list[str]:
    """Write an ssh config that maps the inventory's hosts to addresses; return their names."""
    listing = subprocess.run(
        ["ansible-inventory", "--inventory", str(scenario / "inventory"), "--list"],
        check=True, cwd=ROOT, capture_output=True, text=True,
    ).stdout  # fmt: skip
    hosts = json.loads(listing)["_meta"]["hostvars"]
    lines = [
        f"Host {name}\n  HostName {variables['ansible_host']}\n"
        for name, variables in hosts.items()
    ]
    lines.append(
        "Host *\n  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n  LogLevel ERROR\n"
        f"  User {ADMIN}\n  IdentityFile {os.environ['ANSIBLE_PRIVATE_KEY_FILE']}\n"
    )
    if not in_session():
        lines.append(f'Include "{file.with_name("relay_config")}"\n')
    file.write_text("".join(lines))
    return list(hosts)


def _run(argv: Sequence[str]) -> int:
    return subprocess.run(argv, check=False, cwd=ROOT).returncode


if __name__ == "__main__":
    try:
        sys.exit(main(Path(sys.argv[1]).resolve()))
    except ScenarioError as error:
        sys.exit(str(error))
