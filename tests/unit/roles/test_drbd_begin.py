"""When the volumes of a failover pair are formatted, by Ansible itself with DRBD's own metadata.

ssh is a stand-in that runs each machine's commands on this one. DRBD's kernel module is played:
the generations of the data, and what they say of the copy, are read by its program drbdmeta.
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
#: Minors from here on are no machine's: drbdmeta has a lock and remembers a size for each.
FIRST_MINOR = 983000
#: What a copy has while it is filled, and after it broke off: the source's number, not consistent.
HALF_FILLED = "8A3BC1D2E4F50616:0000000000000000:5F3BC1D2E4F50614:0000000000000000:0:0:0:0:0:0:0"
#: What both copies have once the first one was declared whole and the other one filled.
WHOLE = "8A3BC1D2E4F50616:0000000000000000:0000000000000000:0000000000000000:1:1:0:0:0:0:0"
VOLUME = {"name": "database", "minor": 0, "filesystem": "ext4", "mount": "/var/lib/mysql"}
PROGRAMS = {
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
class Pair:
    """Two machines with one replicated volume, each on a disk of its own."""

    folder: Path

    @property
    def unformatted(self) -> Path:
        """Return where the role notes which volumes have no file system yet."""
        return self.folder / "unformatted"

    def metadata(self, node: str, *command: str) -> str:
        """Run a command of drbdmeta on a machine's copy; return what it prints."""
        disk = (self.folder / f"disk-{node}").read_text().split()
        return subprocess.run(
            ["drbdmeta", "--force", *disk, "internal", *command],
            check=True, capture_output=True, text=True,
        ).stdout  # fmt: skip

    def declare_whole(self) -> None:
        for node in NODES:
            self.metadata(node, "set-gi", WHOLE)

    def begin(self) -> tuple[int, str, list[str]]:
        """Run the role's part that formats; give its exit code, its words, and what was called."""
        hosts = {
            node: {
                "ansible_ssh_executable": str(self.folder / f"ssh-{node}"),
                "ansible_python_interpreter": sys.executable,
                "drbd_nodes": [{"host": one, "name": one, "address": "127.0.0.1"} for one in NODES],
                "drbd_resources": [VOLUME],
            }
            for node in NODES
        }
        inventory = self.folder / "inventory.json"
        inventory.write_text(json.dumps({"ha": {"hosts": hosts}}))
        (self.folder / "play.yml").write_text(PLAY)
        done = subprocess.run(
            [
                str(Path(sys.executable).with_name("ansible-playbook")),
                *("-i", str(inventory), str(self.folder / "play.yml")),
                *("-e", f"__drbd_unformatted={self.unformatted}"),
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
        calls = self.folder / "calls"
        called = calls.read_text().splitlines() if calls.exists() else []
        return done.returncode, " ".join((done.stdout + done.stderr).split()), called


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    for name, text in PROGRAMS.items():
        file = tmp_path / name
        file.write_text(f"#!/bin/sh\n{text.replace('{folder}', str(tmp_path))}\n")
        file.chmod(0o755)
    found = Pair(tmp_path)
    with ExitStack() as end:
        for node in NODES:
            file = tmp_path / f"ssh-{node}"
            file.write_text(f'#!/bin/sh\nB2CT_NODE={node} exec {tmp_path}/ssh "$@"\n')
            file.chmod(0o755)
            image = tmp_path / f"{node}.img"
            image.touch()
            os.truncate(image, 4 << 20)
            done = subprocess.check_output(["losetup", "--find", "--show", image], text=True)
            disk = done.strip()
            end.callback(subprocess.run, ["losetup", "--detach", disk], check=True)
            minor = FIRST_MINOR + int(disk.removeprefix("/dev/loop"))
            for left in (f"/var/lib/drbd/drbd-minor-{minor}.lkbd", f"/var/lock/drbd-147-{minor}"):
                end.callback(Path(left).unlink, missing_ok=True)
            (tmp_path / f"disk-{node}").write_text(f"{minor} v08 {disk}")
            found.metadata(node, "create-md")
        yield found


def test_a_volume_that_is_new_on_both_machines_is_formatted(pair: Pair) -> None:
    code, words, called = pair.begin()
    assert code == 0, words
    assert called == [
        "control1: drbdadm primary --force database",
        "control1: mkfs.ext4 -q /dev/drbd0",
        "control1: drbdadm secondary database",
    ]


def test_a_run_that_was_killed_before_it_formatted_is_made_good(pair: Pair) -> None:
    """DRBD takes the first copy for whole from then on, and nothing would ever format it."""
    (pair.folder / "stop").touch()
    code, words, _ = pair.begin()
    assert code == 2, words
    (pair.folder / "stop").unlink()
    pair.declare_whole()
    (pair.folder / "calls").unlink()
    code, words, called = pair.begin()
    assert code == 0, words
    assert called == [
        "control1: drbdadm primary database",
        "control1: mkfs.ext4 -q /dev/drbd0",
        "control1: drbdadm secondary database",
    ]
    assert not list(pair.unformatted.iterdir())
    (pair.folder / "calls").unlink()
    assert pair.begin()[2] == []


def test_with_selinux_a_volume_has_labels_before_the_pair_gets_it(pair: Pair) -> None:
    """Even if a run is killed meanwhile. `mount` refuses this namespace, where that would last."""
    (pair.folder / "selinux").touch()
    (pair.folder / "namespace").write_text(str(Path("/proc/self/ns/mnt").readlink()))
    (pair.folder / "stop-labelling").touch()
    code, words, called = pair.begin()
    assert (code, called[-1]) == (2, "control1: restorecon -R /var/lib/mysql/"), words
    (pair.folder / "stop-labelling").unlink()
    (pair.folder / "calls").unlink()
    pair.declare_whole()
    code, words, called = pair.begin()
    assert code == 0, words
    assert called == [
        "control1: drbdadm primary database",
        "control1: mount -o X-mount.mkdir /dev/drbd0 /var/lib/mysql",
        "control1: restorecon -R /var/lib/mysql/",
        "control1: umount /var/lib/mysql",
        "control1: drbdadm secondary database",
    ]


def test_what_a_killed_run_has_formatted_is_not_formatted_again(pair: Pair) -> None:
    pair.unformatted.mkdir()
    (pair.unformatted / "database").touch()
    (pair.folder / "formatted").touch()
    pair.declare_whole()
    code, words, called = pair.begin()
    assert code == 0, words
    assert not [call for call in called if "mkfs" in call]
    assert not list(pair.unformatted.iterdir())


@pytest.mark.parametrize("node", NODES)
def test_the_last_copy_is_not_formatted_though_it_is_not_whole(pair: Pair, node: str) -> None:
    """The other machine, from which it was being filled, was replaced by a new one.

    What a run that was killed long ago has noted does not count.
    """
    pair.unformatted.mkdir()
    (pair.unformatted / "database").touch()
    pair.metadata(node, "set-gi", HALF_FILLED)
    code, words, called = pair.begin()
    assert called == []
    assert code == 2, words
    assert f"Neither copy of database is whole, and the one of {node} has held data" in words
    assert "See docs/guides/repair-the-ha-pair.md, Neither copy is whole" in words
    # What the runbook says for data that are given up makes the copy a new one.
    new = "control2" if node == "control1" else "control1"
    pair.metadata(node, "create-md")
    assert pair.metadata(node, "get-gi") == pair.metadata(new, "get-gi")
