"""Tests of when an HA pair's DRBD volumes are formatted, with real Ansible and DRBD metadata.

A fake ssh runs each node's commands locally. The DRBD kernel module is simulated: the real drbdmeta
reads the generation identifiers and the disk state of each replica.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
NODES = ("control1", "control2")
#: No real system uses minors this high. drbdmeta keeps a lock file and a stored size for each
#: minor.
FIRST_MINOR = 983000
#: Generation identifiers during a sync, or after an aborted one: the source's UUID, marked
#: inconsistent.
HALF_SYNCED_GI = "8A3BC1D2E4F50616:0000000000000000:5F3BC1D2E4F50614:0000000000000000:0:0:0:0:0:0:0"
#: Generation identifiers of both replicas after the first was declared consistent and the second
#: was synced.
CONSISTENT_GI = "8A3BC1D2E4F50616:0000000000000000:0000000000000000:0000000000000000:1:1:0:0:0:0:0"
VOLUME = {"name": "database", "minor": 0, "filesystem": "ext4", "mount": "/var/lib/mysql"}
FAKE_PROGRAMS = {
    "ssh": 'for last; do :; done; exec env "NODE=$B2CT_NODE" sh -c "$last"',
    "drbdadm": """
        meta() { drbdmeta $(cat "{folder}/disk-$1") internal "$2"; }
        other=control1; [ "$NODE" = control2 ] || other=control2
        case $1 in
            # The kernel calls a whole copy up to date once it has seen the other one.
            dstate) echo "$(meta "$NODE" dstate)/$(meta $other dstate)" |
                sed s/Consistent/UpToDate/g ;;
            get-gi) meta "$NODE" get-gi ;;
            *) echo "$NODE: drbdadm $*" >> calls ;;
        esac
    """,
    "blkid": "[ -e formatted ] || exit 2",
    "mkfs.ext4": """
        echo "$NODE: mkfs.ext4 $*" >> calls
        [ ! -e stop ] || exit 137
        touch formatted
    """,
    "selinuxenabled": "[ -e selinux ]",
    "mount": """
        [ "$(readlink /proc/self/ns/mnt)" != "$(cat namespace)" ] || exit 1
        echo "$NODE: mount $*" >> calls
    """,
    "restorecon": 'echo "$NODE: restorecon $*" >> calls; [ ! -e stop-labelling ] || exit 137',
    "umount": 'echo "$NODE: umount $*" >> calls',
}
PLAY = """
- hosts: ha
  gather_facts: false
  tasks:
    - ansible.builtin.include_role: {name: b2ct.cloud.drbd, tasks_from: initialize.yml}
      when: inventory_hostname == 'control1'
"""
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]


@dataclass(frozen=True)
class DrbdPair:
    """Two simulated nodes with one DRBD volume; each replica is on its own loop device."""

    folder: Path

    @property
    def unformatted_markers(self) -> Path:
        """Return the folder in which the role marks volumes that have no file system yet."""
        return self.folder / "unformatted"

    def drbdmeta(self, node: str, *command: str) -> str:
        """Run a drbdmeta command on a node's replica and return its output."""
        disk = (self.folder / f"disk-{node}").read_text().split()
        return subprocess.run(
            ["drbdmeta", "--force", *disk, "internal", *command],
            check=True, capture_output=True, text=True,
        ).stdout  # fmt: skip

    def mark_consistent(self) -> None:
        for node in NODES:
            self.drbdmeta(node, "set-gi", CONSISTENT_GI)

    def run_initialize(self) -> tuple[int, str, list[str]]:
        """Run initialize.yml; return the exit code, the output and the logged commands."""
        hosts = {
            node: {
                "ansible_ssh_executable": str(self.folder / f"ssh-{node}"),
                "ansible_python_interpreter": sys.executable,
                "drbd_nodes": [
                    {"host": peer, "name": peer, "address": "127.0.0.1"} for peer in NODES
                ],
                "drbd_resources": [VOLUME],
            }
            for node in NODES
        }
        inventory = self.folder / "inventory.json"
        inventory.write_text(json.dumps({"ha": {"hosts": hosts}}))
        (self.folder / "play.yml").write_text(PLAY)
        result = subprocess.run(
            [
                str(Path(sys.executable).with_name("ansible-playbook")),
                *("-i", str(inventory), str(self.folder / "play.yml")),
                *("-e", f"__drbd_unformatted={self.unformatted_markers}"),
            ],
            env=os.environ
            | {
                "PATH": f"{self.folder}:{os.environ['PATH']}:/usr/sbin:/sbin",
                "ANSIBLE_NOCOLOR": "1",
                "ANSIBLE_PIPELINING": "1",
                "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
                "ANSIBLE_HOME": str(self.folder / "ansible"),
            },
            cwd=self.folder,
            capture_output=True,
            text=True,
            check=False,
        )
        calls_file = self.folder / "calls"
        calls = calls_file.read_text().splitlines() if calls_file.exists() else []
        return result.returncode, " ".join((result.stdout + result.stderr).split()), calls


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[DrbdPair]:
    for name, text in FAKE_PROGRAMS.items():
        file = tmp_path / name
        file.write_text(f"#!/bin/sh\n{text.replace('{folder}', str(tmp_path))}\n")
        file.chmod(0o755)
    drbd_pair = DrbdPair(tmp_path)
    with ExitStack() as cleanup:
        for node in NODES:
            file = tmp_path / f"ssh-{node}"
            file.write_text(f'#!/bin/sh\nB2CT_NODE={node} exec {tmp_path}/ssh "$@"\n')
            file.chmod(0o755)
            image = tmp_path / f"{node}.img"
            image.touch()
            os.truncate(image, 4 << 20)
            losetup_output = subprocess.check_output(
                ["losetup", "--find", "--show", image], text=True
            )
            disk = losetup_output.strip()
            cleanup.callback(subprocess.run, ["losetup", "--detach", disk], check=True)
            minor = FIRST_MINOR + int(disk.removeprefix("/dev/loop"))
            for drbdmeta_file in (
                f"/var/lib/drbd/drbd-minor-{minor}.lkbd",
                f"/var/lock/drbd-147-{minor}",
            ):
                cleanup.callback(Path(drbdmeta_file).unlink, missing_ok=True)
            (tmp_path / f"disk-{node}").write_text(f"{minor} v08 {disk}")
            drbd_pair.drbdmeta(node, "create-md")
        yield drbd_pair


def test_volume_that_is_new_on_both_nodes_is_formatted(pair: DrbdPair) -> None:
    exit_code, output, calls = pair.run_initialize()
    assert exit_code == 0, output
    assert calls == [
        "control1: drbdadm primary --force database",
        "control1: mkfs.ext4 -q /dev/drbd0",
        "control1: drbdadm secondary database",
    ]


def test_rerun_formats_volume_after_run_was_killed_during_mkfs(pair: DrbdPair) -> None:
    """DRBD already considers the replica consistent, so nothing else would format it.

    The file ``stop`` makes the fake mkfs exit as if killed. A third run does nothing.
    """
    (pair.folder / "stop").touch()
    exit_code, output, _ = pair.run_initialize()
    assert exit_code == 2, output
    (pair.folder / "stop").unlink()
    pair.mark_consistent()
    (pair.folder / "calls").unlink()
    exit_code, output, calls = pair.run_initialize()
    assert exit_code == 0, output
    assert calls == [
        "control1: drbdadm primary database",
        "control1: mkfs.ext4 -q /dev/drbd0",
        "control1: drbdadm secondary database",
    ]
    assert not list(pair.unformatted_markers.iterdir())
    (pair.folder / "calls").unlink()
    assert pair.run_initialize()[2] == []


def test_new_volume_gets_selinux_labels_even_after_killed_run(pair: DrbdPair) -> None:
    """The file ``stop-labelling`` kills the first run in restorecon. The rerun labels again.

    The fake ``mount`` fails in the test's own namespace, where a mount would persist.
    """
    (pair.folder / "selinux").touch()
    (pair.folder / "namespace").write_text(str(Path("/proc/self/ns/mnt").readlink()))
    (pair.folder / "stop-labelling").touch()
    exit_code, output, calls = pair.run_initialize()
    assert (exit_code, calls[-1]) == (2, "control1: restorecon -R /var/lib/mysql/"), output
    (pair.folder / "stop-labelling").unlink()
    (pair.folder / "calls").unlink()
    pair.mark_consistent()
    exit_code, output, calls = pair.run_initialize()
    assert exit_code == 0, output
    assert calls == [
        "control1: drbdadm primary database",
        "control1: mount -o X-mount.mkdir /dev/drbd0 /var/lib/mysql",
        "control1: restorecon -R /var/lib/mysql/",
        "control1: umount /var/lib/mysql",
        "control1: drbdadm secondary database",
    ]


def test_volume_formatted_by_killed_run_is_not_formatted_again(pair: DrbdPair) -> None:
    """The run was killed after mkfs, but before it removed the volume's "unformatted" marker."""
    pair.unformatted_markers.mkdir()
    (pair.unformatted_markers / "database").touch()
    (pair.folder / "formatted").touch()
    pair.mark_consistent()
    exit_code, output, calls = pair.run_initialize()
    assert exit_code == 0, output
    assert not [call for call in calls if "mkfs" in call]
    assert not list(pair.unformatted_markers.iterdir())


@pytest.mark.parametrize("node", NODES)
def test_only_replica_with_data_is_not_formatted_even_if_inconsistent(
    pair: DrbdPair, node: str
) -> None:
    """The peer from which the replica was syncing has been replaced by a new node.

    An "unformatted" marker left by a run that was killed long ago must be ignored.
    """
    pair.unformatted_markers.mkdir()
    (pair.unformatted_markers / "database").touch()
    pair.drbdmeta(node, "set-gi", HALF_SYNCED_GI)
    exit_code, output, calls = pair.run_initialize()
    assert calls == []
    assert exit_code == 2, output
    assert f"Neither copy of database is whole, and the one of {node} has held data" in output
    assert "See docs/guides/repair-the-ha-pair.md, Neither copy is whole" in output
    # The runbook's command for giving up the data (create-md) makes the replica look new.
    new_node = "control2" if node == "control1" else "control1"
    pair.drbdmeta(node, "create-md")
    assert pair.drbdmeta(node, "get-gi") == pair.drbdmeta(new_node, "get-gi")
