"""Start the lab of a site from a copy of its folder, and run Ansible and b2ct against it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.lab.lab import Lab
from b2ct.lab.open import create, lab_folder
from b2ct.load import read_site
from b2ct.system.workstation import ansible_locale
from iso_builder.progress import silent
from tests.lab.marker import fill_disks
from tests.support import waiting
from tests.support.ansible.fast_ansible import FAST

ROOT = Path(__file__).resolve().parents[2]
SITES = Path(__file__).with_name("sites")
FIREWALL_PLAYBOOK = Path(__file__).with_name("firewall.yml")
_B2CT = Path(sys.executable).with_name("b2ct")
ANSIBLE_ENV = {
    "ANSIBLE_NOCOLOR": "1",
    "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
    # Even with these settings, a task takes several seconds on an emulated guest.
    "ANSIBLE_PIPELINING": "1",
    "ANSIBLE_SSH_ARGS": "-o ControlMaster=auto -o ControlPersist=600",
    "ANSIBLE_TIMEOUT": "90",
}
#: Prints an ID that changes at every boot.
READ_BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


@contextmanager
def running_lab(site: Path, folder: Path) -> Iterator[Lab]:
    """Copy a site into ``folder`` and yield its running lab; stop the lab afterwards."""
    site_copy = folder / site.name
    shutil.copytree(site, site_copy)
    loaded = read_site(site_copy)
    lab = create(loaded, lab_folder(loaded.path, loaded.site.site.name), log_progress)
    try:
        fill_disks(lab)
        lab.start_supervisor()
        lab.start_guests(silent)
        yield lab
    finally:
        lab.down()


def play(inventory: Path, playbook: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a playbook on the folder of a site, or on an inventory file."""
    file = inventory / "site.yml" if inventory.is_dir() else inventory
    argv = [sys.executable, "-m", "ansible", "playbook", "-i", str(file)]
    settings = ANSIBLE_ENV if os.environ.get("B2CT_LAB_PLAIN") == "1" else ANSIBLE_ENV | FAST
    return subprocess.run(
        [*argv, str(playbook), *arguments],
        cwd=ROOT, env=os.environ | settings, capture_output=True, text=True, check=False,
    )  # fmt: skip


def play_checked(inventory: Path, playbook: Path, *arguments: str) -> str:
    """Run a playbook, assert that it succeeds, and return Ansible's output."""
    result = play(inventory, playbook, *arguments)
    assert result.returncode == 0, result.stdout[-6000:] + result.stderr[-2000:]
    return result.stdout


def b2ct(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a b2ct command, with a longer connection timeout for the emulated guests."""
    return subprocess.run(
        [_B2CT, *arguments],
        cwd=ROOT,
        env=os.environ | {"ANSIBLE_TIMEOUT": ANSIBLE_ENV["ANSIBLE_TIMEOUT"]},
        capture_output=True,
        text=True,
        check=False,
    )


@contextmanager
def with_vault(site: Path, folder: Path, content: str) -> Iterator[None]:
    """Give a site an encrypted vault.yml, and set its password file for the block.

    :param folder: holds the password of the vault.
    """
    password = folder / "password"
    password.write_text("of-the-vault\n")
    vault = site / "vault.yml"
    vault.write_text(content)
    program = str(Path(sys.executable).with_name("ansible-vault"))
    argv = [program, "encrypt", "--vault-password-file", str(password), str(vault)]
    subprocess.run(argv, env=os.environ | ansible_locale(), check=True, capture_output=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("ANSIBLE_VAULT_PASSWORD_FILE", str(password))
        yield


def log_progress(message: str) -> None:
    """Print a progress or timing message to stderr."""
    sys.stderr.write(f"\nlab: {message}")


#: Poll slowly: each query costs an emulated node about a second.
until = partial(waiting.until, pause_s=1.0)


@contextmanager
def unplugged(lab: Lab, node: str, *nics: str) -> Iterator[None]:
    """Pull a node's network cables for the block, and plug them in again even on failure."""
    try:
        for nic in nics:
            lab.pull(node, nic)
        yield
    finally:
        for nic in nics:
            lab.plug(node, nic)


def changes_by_host(ansible_output: str) -> dict[str, int]:
    """Return the change count of each host that ran a task, from Ansible's play recap."""
    return {
        name: int(count)
        for name, count in re.findall(r"^(\S+)\s+: ok=[1-9].*?changed=(\d+)", ansible_output, re.M)
    }


@dataclass(frozen=True)
class StorageLab:
    """A lab site whose nodes share disks."""

    lab: Lab

    @property
    def site(self) -> Path:
        return self.lab.folder / INVENTORY_FOLDER

    @property
    def log(self) -> Path:
        """The file with Ansible's output from the last run of the storage stage."""
        return self.lab.folder / "storage.log"

    def play(self, *arguments: str) -> tuple[int, str]:
        """Run the storage stage; return Ansible's exit code and output."""
        started_at = time.monotonic()
        result = play(self.site, ROOT / "playbooks" / "storage.yml", *arguments)
        log_progress(f"storage {' '.join(arguments)}: {time.monotonic() - started_at:.0f} s")
        self.log.write_text(result.stdout + result.stderr)
        return result.returncode, result.stdout + result.stderr

    def consent_to_erase(self, anchor_line: str) -> None:
        """Consent to erasing disks, by copying the ``erase:`` line that the last run suggested.

        The storage stage prints that line when it refuses to overwrite a disk. It is inserted into
        site.yml above ``anchor_line``, with the same indentation.
        """
        match = re.search(r"in site\.yml: (erase: \{[^}]*\})", self.log.read_text())
        assert match is not None, self.log.read_text()
        indent = " " * (len(anchor_line) - len(anchor_line.lstrip()))
        self.edit_site(anchor_line, f"{indent}{match[1]}\n{anchor_line}")

    def edit_site(self, old: str, new: str) -> None:
        """Replace a text that occurs exactly once in the lab's copy of site.yml."""
        file = self.site / "site.yml"
        text = file.read_text()
        assert text.count(old) == 1
        file.write_text(text.replace(old, new))

    def output_of(self, node: str, command: str) -> str:
        """Run a command on a node, assert that it succeeds, and return its output."""
        result = self.lab.run(node, command, limit_s=300)
        assert result.returncode == 0, f"{node}: {command}: {result.stderr}"
        return result.stdout.strip()

    def answer(self, node: str, command: str, limit_s: float = 60) -> str | None:
        """Return a command's output, or None if it fails or the node is unreachable."""
        try:
            result = self.lab.run(node, command, limit_s=limit_s)
        except B2ctError:  # a stale connection from before a reboot
            return None
        return result.stdout.strip() if result.returncode == 0 else None

    def boot_id(self, node: str) -> str:
        """Return the node's boot ID, which changes at every boot."""
        return self.output_of(node, READ_BOOT_ID)
