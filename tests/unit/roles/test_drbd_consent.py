"""The consent to erase a volume for DRBD names its contents, as the real wipefs reads them."""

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


def deploy(folder: Path, *consents: str) -> tuple[int, str]:
    """Prepare the volume ``database``, which is the file ``disk``; return exit code and output."""
    (folder / "play.yml").write_text(PLAY)
    (folder / "drbdadm").write_text("#!/bin/sh\n")
    (folder / "drbdadm").chmod(0o755)
    volume = {"name": "database", "disk": f"{folder}/disk", "mount": f"{folder}/m", "minor": 0}
    variables = {
        "ansible_python_interpreter": sys.executable,
        "drbd_resources": [volume],
        "drbd_erase": consents,
    }
    done = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", "control1,", "-c", "local",
         "-e", json.dumps(variables), folder / "play.yml"],
        env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    return done.returncode, " ".join((done.stdout + done.stderr).replace("\\", "").split())


def signatures(disk: Path) -> str:
    return subprocess.check_output(["wipefs", "--noheadings", "-O", "TYPE", disk], text=True)


def format_disk(disk: Path) -> None:
    subprocess.run(["mkfs.ext4", "-q", "-F", disk, "8M"], check=True)


def test_a_consent_erases_what_it_names_and_nothing_later(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    format_disk(disk)
    code, output = deploy(tmp_path, "database")
    assert code == 2 and "ext4" in signatures(disk)
    assert "The name of a volume alone is no consent" in output
    (consent,) = set(re.findall(r'"drbd_erase": \["(database ext4 [0-9a-f-]{36})"\]', output))

    code, output = deploy(tmp_path, consent)
    assert (code, signatures(disk)) == (0, ""), output

    format_disk(disk)
    code, output = deploy(tmp_path, consent)
    assert code == 2 and "ext4" in signatures(disk)


def test_contents_without_a_uuid_are_told_apart(tmp_path: Path) -> None:
    consents = set()
    for filling in (b"a", b"b"):
        table = filling * 400 + bytes(110) + b"\x55\xaa"
        (tmp_path / "disk").write_bytes(table + bytes(4 << 20))
        consents |= set(re.findall(r'\["(database dos \w+)"\]', deploy(tmp_path)[1]))
    assert len(consents) == 2


def test_a_new_volume_hides_no_files_and_needs_no_mount_point(tmp_path):
    (tmp_path / "disk").write_bytes(bytes(1 << 20))
    code, said = deploy(tmp_path)
    assert code == 0 and "Skipped '" not in said, said
    (tmp_path / "m").mkdir()
    (tmp_path / "m/ibdata1").touch()
    code, said = deploy(tmp_path)
    assert code == 2 and "would hide" in said
