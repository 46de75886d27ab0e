"""The commands of the README and of the how-to for plain inventories run word for word.

They run in a copy of the files that git tracks, with these exceptions:

- The copy reuses this Python environment, so `make` only prints its recipes.
- Nothing is downloaded: Debian's system image and AlmaLinux's ISO are the tests' own.
- What needs a container does not run, and playbooks are only loaded.

tests/boot/test_four_steps.py and `make real-test` follow the four steps, which need servers.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.downloads.checksums import sha256_of
from b2ct.model import ReleaseId
from tests.support.ansible import plain
from tests.support.media.bases import cached_base
from tests.support.media.image_key import store, store_fake_image  # noqa: F401 - a fixture
from tests.support.project.readme import first_cloud_block, first_cloud_commands, readme_commands
from tests.support.sites.site_texts import SSH_KEY

pytestmark = pytest.mark.slow

README = (plain.ROOT / "README.md").read_text()
_, DEMO = re.findall(r"(?s)```sh\n(.*?)```", README)
(SETUP,) = re.findall(r"`(make setup .*?)`", README)
NEEDS_SERVER = ("molecule test ",)


class Terminal:
    """A new user's shell, which keeps exported variables from one command to the next."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch

    def run(self, *lines: str) -> None:
        """Run command lines from the docs, skipping those that need a server."""
        for line in lines:
            if line.startswith(NEEDS_SERVER):
                continue
            if line.startswith("b2ct "):
                self._run_b2ct(shlex.split(line, comments=True)[1:])
            else:
                self._run_shell(as_dry_run(line))

    def _run_b2ct(self, arguments: list[str]) -> None:
        """Run b2ct in this process, with test media in place of downloads."""
        if arguments[:2] == ["iso", "build"]:
            iso = cached_base("el9")
            self.run(f"b2ct base add {iso} --sha256 {sha256_of(iso)} --id almalinux-9")
        if arguments[:2] == ["usb", "image"]:
            store_fake_image(ReleaseId.DEBIAN_13, Path("inventories", arguments[2]))
        result = CliRunner().invoke(main, arguments)
        assert result.exit_code == 0, result.output

    def _run_shell(self, script: str) -> None:
        """Run a line in bash, and copy its resulting environment into this process."""
        result = subprocess.run(
            ["bash", "-ec", f"{{ {script}\n}} >&2 || exit; env --null"],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert result.returncode == 0, f"{script}\n{result.stderr}"
        for variable in result.stdout.split("\0")[:-1]:
            self._monkeypatch.setenv(*variable.split("=", 1))


def as_dry_run(script: str) -> str:
    """Rewrite a make or ansible-playbook command so that it only lists what it would do."""
    script = re.sub(r"^make ", "make --dry-run ", script)
    return re.sub(r"^ansible-playbook ", "ansible-playbook --list-hosts ", script)


@pytest.fixture
def terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Terminal:
    """Return a shell in a fresh clone, after the README's set-up."""
    clone = tmp_path / "my b2ct"
    home = tmp_path / "home"
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=plain.ROOT, text=True)
    for name in tracked.split("\0")[:-1]:
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(plain.ROOT / name, clone / name, follow_symlinks=False)
    (clone / ".venv").symlink_to(sys.prefix)
    (home / ".ssh").mkdir(parents=True)
    (home / ".ssh/id_ed25519.pub").write_text(f"{SSH_KEY}\n")
    monkeypatch.chdir(clone)
    monkeypatch.setattr(socket, "gethostname", lambda: "desk.example.org")
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("USER", "ada")
    for name in ("SUDO_USER", "MAKEFLAGS"):
        monkeypatch.delenv(name, raising=False)
    terminal = Terminal(monkeypatch)
    terminal.run(SETUP)
    return terminal


def test_readme_make_targets_exist(terminal: Terminal) -> None:
    """The terminal runs make with ``--dry-run``, and fails the test if a command fails."""
    terminal.run(*DEMO.splitlines(), *readme_commands("check roles"))


@pytest.mark.parametrize(
    ("lines", "image_name"),
    [
        pytest.param(readme_commands("build USB installers"), "torino.img", id="USB"),
        pytest.param(readme_commands("build kickstarts"), "torino.iso", id="ISO"),
    ],
)
def test_readme_commands_produce_an_installer_image(
    terminal: Terminal, lines: list[str], image_name: str
) -> None:
    terminal.run(*lines)
    assert Path(image_name).stat().st_size


def test_readme_first_cloud_on_el_produces_an_iso(terminal: Terminal) -> None:
    """Take the first two steps with the README's list, AlmaLinux and no USB key."""
    Path("servers.csv").write_text(first_cloud_block("text"))
    (release_option,) = re.findall(r"\*\*EL:\*\* add `(.*?)`", README)
    (build_iso,) = re.findall(r"\*\*No USB key:\*\* `(.*?)`", README)
    answers = "--subnet 10.20.0.0/24 --gateway 10.20.0.1"
    terminal.run(f"{first_cloud_commands()[0]} {release_option} {answers}", build_iso)
    assert Path("torino.iso").stat().st_size


def test_plain_inventory_commands_work_with_b2ct_installed(terminal: Terminal) -> None:
    """Run the documented commands for a hosts.ini inventory; Ansible then decrypts its vault."""
    terminal.run(*readme_commands("start a plain"), plain.PASSWORD)
    terminal.run(*readme_commands("run playbooks"), plain.ROLE_DOC)
    inventory = ["-i", "mycloud/hosts.ini", "--vault-password-file", "vault-password"]
    output = subprocess.check_output(
        ["ansible-inventory", *inventory, "--host", "control1"], stdin=subprocess.DEVNULL
    )
    assert json.loads(output)["vault_oneadmin_password"]


def test_plain_inventory_commands_work_without_b2ct_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ANSIBLE_REMOTE_USER", "ada")
    monkeypatch.setenv("ANSIBLE_PRIVATE_KEY_FILE", os.devnull)
    workstation = plain.Workstation(tmp_path / "my home")
    assert "No module named 'b2ct'" in workstation.attempt("python -c 'import b2ct'").stdout
    workstation.run(plain.PASSWORD)
    hosts = workstation.run(as_dry_run(plain.DEPLOY)).split()
    assert {"control1", "node1", "node2", "cache1"} <= set(hosts)
