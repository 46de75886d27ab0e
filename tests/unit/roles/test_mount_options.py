"""Tests that the base role adds mount options to the fstab of an installed server."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ansible.fast_ansible import FAST

pytestmark = pytest.mark.slow

PLAY = """\
- hosts: all
  gather_facts: false
  tasks: [import_role: {name: b2ct.cloud.base, tasks_from: mount_options}]
"""
FSTAB = (
    "# /dev/old /srv xfs defaults 0 0\n/dev/a /srv/x xfs defaults 0 0\n/dev/b\t/srv xfs nodev 0 0\n"
)


def test_mount_options_are_written_to_fstab_only_if_remount_succeeds(tmp_path):
    """The fake mount accepts only ``noatime``, so the misspelt ``noatmie`` fails."""
    (tmp_path / "play.yml").write_text(PLAY)
    fstab = tmp_path / "fstab"
    fake_mount = tmp_path / "mount"
    fstab.write_text(FSTAB)
    fake_mount.write_text('#!/bin/sh\n[ "$*" = "--options remount,noatime /srv" ]\n')
    fake_mount.chmod(0o755)

    def run_role(*options):
        variables = {
            "__base_mount": {"key": "/srv", "value": options},
            "__base_fstab": str(fstab),
            "ansible_python_interpreter": sys.executable,
        }
        path = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        return subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", "node1,", "-c", "local",
             "-e", json.dumps(variables), tmp_path / "play.yml"],
            env=os.environ | FAST | path | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
            capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
        ).stdout  # fmt: skip

    assert "failed=1" in run_role("noatmie") and fstab.read_text() == FSTAB
    assert "changed=2 " in run_role("nodev", "noatime")
    assert fstab.read_text() == FSTAB.replace("nodev", "nodev,noatime")
    assert "changed=0 " in run_role("nodev", "noatime")
