"""Whether the machines of a datastore share its folder: each has a mount namespace of its own."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from b2ct.opennebula.shared_datastores import (
    DATASTORES_SCRIPT,
    SharedDatastore,
    lvm_problems,
    select_shared,
    sharing_problems,
    volume_groups,
)
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from tests.support.opennebula.fixtures import ModuleCloud, cloud  # noqa: F401 - a fixture

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="other accounts need root")
STORE = SharedDatastore("nas", "/mnt/100", ("front", "kvm1", "kvm2", "foreign"), on_demand=False)


class Machines(RemoteHosts):
    """Machines that have the folder of their name at /mnt, and oneadmin's ID from ``ids``."""

    def __init__(self, folder: Path, **ids: int) -> None:
        super().__init__(None, dict.fromkeys(STORE.nodes[:3]), folder)  # type: ignore[arg-type]
        for name in self.connections:
            account = f"root:x:0:0::/:/bin/sh\noneadmin:x:{ids.get(name, 9869)}:9869::/:/bin/sh\n"
            (folder / f"{name}.passwd").write_text(account)

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S
    ) -> dict[str, CommandResult]:
        results = {}
        for name, command in commands.items():
            script = f"mount --bind {name} /mnt && mount --bind {name}.passwd /etc/passwd && cd /"
            argv = ["unshare", "--mount", "sh", "-c", f"{script} && {command}"]
            done = subprocess.run(
                argv, cwd=self.sockets, capture_output=True, text=True, check=False
            )
            results[name] = CommandResult(done.returncode, (done.stdout + done.stderr).strip())
        return results


@pytest.fixture
def disks(tmp_path: Path) -> Path:
    """Let front and kvm1 share a disk; kvm2 has its own."""
    for name in ("front", "kvm2"):
        (tmp_path / name).mkdir(mode=0o755)
        os.chown(tmp_path / name, 9869, 9869)
    (tmp_path / "kvm1").symlink_to("front")
    return tmp_path


@needs_root
def test_a_host_with_its_own_disk_is_named(disks: Path) -> None:
    assert sharing_problems(Machines(disks), STORE) == [
        "nas (/mnt/100): kvm2 does not see a file that front wrote there"
    ]
    assert list((disks / "front").iterdir()) == []


@needs_root
def test_a_shared_folder_passes_if_oneadmin_is_the_same_everywhere(disks: Path) -> None:
    (disks / "kvm2").rmdir()
    (disks / "kvm2").symlink_to("front")
    assert sharing_problems(Machines(disks), STORE) == []
    (line,) = sharing_problems(Machines(disks, kvm2=1234), STORE)
    assert "kvm2 sees oneadmin's file as one of UNKNOWN (9869)" in line
    (disks / "front/100").mkdir()
    (line,) = sharing_problems(Machines(disks), STORE)
    assert "oneadmin cannot write there on front: " in line


@needs_root
def test_a_folder_that_opennebula_has_not_mounted_yet_is_no_problem(disks: Path) -> None:
    store = SharedDatastore("nas", "/mnt/100", STORE.nodes, on_demand=True)
    assert sharing_problems(Machines(disks), store) == []


def test_the_machines_of_each_shared_datastore_come_from_oned(cloud: ModuleCloud) -> None:  # noqa: F811
    cloud.run_ok("cluster", name="san")
    for name, more in {"kvm1": {}, "kvm2": {}, "off": {"status": "offline"}}.items():
        cloud.run_ok("host", name=name, cluster="san", **more)
    cloud.run_ok("host", name="other")
    images = {"type": "image", "ds_mad": "fs", "clusters": ["san"]}
    cloud.run_ok("datastore", name="copied", tm_mad="ssh", **images)
    cloud.run_ok("datastore", name="nas", tm_mad="shared", **images)
    cloud.run_ok(
        "datastore", name="gfs", tm_mad="qcow2", template={"BRIDGE_LIST": "kvm2"}, **images
    )
    cloud.run_ok("datastore", name="running", type="system", tm_mad="qcow2", clusters=["san"])
    argv = [sys.executable, "-c", DATASTORES_SCRIPT, cloud.oned.endpoint, str(cloud.auth_file), ""]
    found = list(select_shared(json.loads(subprocess.check_output(argv)), "front"))
    assert {store.name: store.nodes for store in found} == {
        "nas": ("front", "kvm1", "kvm2"),
        "gfs": ("kvm2", "kvm1"),
        "running": ("kvm1", "kvm2"),
    }
    assert {store.name: store.folder for store in found}["nas"] == "/var/lib/one/datastores/101"


def test_volume_groups_follow_the_ids_that_oned_gave(cloud: ModuleCloud) -> None:  # noqa: F811 - a fixture
    cloud.run_ok("host", name="kvm1")
    cloud.run_ok("datastore", name="images", type="image", ds_mad="fs", tm_mad="fs_lvm_ssh")
    cloud.run_ok("datastore", name="running", type="system", tm_mad="fs_lvm_ssh")
    argv = [sys.executable, "-c", DATASTORES_SCRIPT, cloud.oned.endpoint, str(cloud.auth_file), ""]
    assert volume_groups(json.loads(subprocess.check_output(argv))) == {"vg-one-101": ["kvm1"]}


@needs_root
def test_a_host_without_the_volume_group_is_named(disks: Path) -> None:
    assert lvm_problems(Machines(disks), "vg-one-101", ["kvm1", "foreign"]) == [
        "kvm1 does not show oneadmin the volume group vg-one-101",
        "kvm1 does not have oneadmin in the group disk",
    ]
