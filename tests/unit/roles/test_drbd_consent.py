"""Tests that consent to erase a DRBD volume names its contents, as the real wipefs sees them."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ansible.fast_ansible import FAST

pytestmark = pytest.mark.slow

PLAY = """\
- hosts: all
  gather_facts: false
  environment: {PATH: "{{ playbook_dir }}:/usr/sbin:/usr/bin"}
  tasks: [import_role: {name: b2ct.cloud.drbd, tasks_from: metadata}]
"""


def run_metadata_tasks(folder: Path, *consents: str) -> tuple[int, str]:
    """Prepare the volume ``database`` on the file ``disk``; return exit code and output."""
    (folder / "play.yml").write_text(PLAY)
    (folder / "drbdadm").write_text("#!/bin/sh\n")
    (folder / "drbdadm").chmod(0o755)
    volume = {"name": "database", "disk": f"{folder}/disk", "mount": f"{folder}/m", "minor": 0}
    variables = {
        "ansible_python_interpreter": sys.executable,
        "drbd_resources": [volume],
        "drbd_erase": consents,
    }
    result = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", "control1,", "-c", "local",
         "-e", json.dumps(variables), folder / "play.yml"],
        env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    return result.returncode, " ".join((result.stdout + result.stderr).replace("\\", "").split())


def signatures(disk: Path) -> str:
    return subprocess.check_output(["wipefs", "--noheadings", "-O", "TYPE", disk], text=True)


def format_disk(disk: Path) -> None:
    subprocess.run(["mkfs.ext4", "-q", "-F", disk, "8M"], check=True)


def test_consent_erases_the_named_file_system_but_not_a_later_one(tmp_path: Path) -> None:
    """A consent in ``drbd_erase`` is "VOLUME TYPE UUID", as the refusal prints it."""
    disk = tmp_path / "disk"
    format_disk(disk)
    exit_code, output = run_metadata_tasks(tmp_path, "database")
    assert exit_code == 2 and "ext4" in signatures(disk)
    assert "The name of a volume alone is no consent" in output
    (consent,) = set(re.findall(r'"drbd_erase": \["(database ext4 [0-9a-f-]{36})"\]', output))

    exit_code, output = run_metadata_tasks(tmp_path, consent)
    assert (exit_code, signatures(disk)) == (0, ""), output

    format_disk(disk)
    exit_code, output = run_metadata_tasks(tmp_path, consent)
    assert exit_code == 2 and "ext4" in signatures(disk)


def test_different_contents_without_uuid_need_different_consents(tmp_path: Path) -> None:
    """Two MBRs differ only in their boot code. Each refusal prints the consent that it needs."""
    consents = set()
    for boot_code_byte in (b"a", b"b"):
        mbr = boot_code_byte * 400 + bytes(110) + b"\x55\xaa"
        (tmp_path / "disk").write_bytes(mbr + bytes(4 << 20))
        consents |= set(re.findall(r'\["(database dos \w+)"\]', run_metadata_tasks(tmp_path)[1]))
    assert len(consents) == 2


def test_mount_point_of_new_volume_may_be_missing_but_not_contain_files(tmp_path):
    """The mount point is the folder ``m``. Mounting the volume would hide the files in it."""
    (tmp_path / "disk").write_bytes(bytes(1 << 20))
    exit_code, output = run_metadata_tasks(tmp_path)
    assert exit_code == 0 and "Skipped '" not in output, output
    (tmp_path / "m").mkdir()
    (tmp_path / "m/ibdata1").touch()
    exit_code, output = run_metadata_tasks(tmp_path)
    assert exit_code == 2 and "would hide" in output
