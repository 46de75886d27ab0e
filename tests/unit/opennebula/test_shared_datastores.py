"""The check that the hosts of a shared datastore really share its folder.

Each simulated host has its own mount namespace.
"""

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
NAS_DATASTORE = SharedDatastore(
    "nas", "/mnt/100", ("front", "kvm1", "kvm2", "foreign"), on_demand=False
)


class NamespaceHosts(RemoteHosts):
    """Simulated hosts: each has its own folder at /mnt, and oneadmin's UID from ``uids``."""

    def __init__(self, folder: Path, **uids: int) -> None:
        super().__init__(None, dict.fromkeys(NAS_DATASTORE.nodes[:3]), folder)  # type: ignore[arg-type]
        for name in self.connections:
            passwd_text = (
                f"root:x:0:0::/:/bin/sh\noneadmin:x:{uids.get(name, 9869)}:9869::/:/bin/sh\n"
            )
            (folder / f"{name}.passwd").write_text(passwd_text)

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S
    ) -> dict[str, CommandResult]:
        results = {}
        for name, command in commands.items():
            script = f"mount --bind {name} /mnt && mount --bind {name}.passwd /etc/passwd && cd /"
            argv = ["unshare", "--mount", "sh", "-c", f"{script} && {command}"]
            result = subprocess.run(
                argv, cwd=self.sockets, capture_output=True, text=True, check=False
            )
            results[name] = CommandResult(
                result.returncode, (result.stdout + result.stderr).strip()
            )
        return results


@pytest.fixture
def host_disks(tmp_path: Path) -> Path:
    """Return a folder with the hosts' disks: front and kvm1 share one, and kvm2 has its own."""
    for name in ("front", "kvm2"):
        (tmp_path / name).mkdir(mode=0o755)
        os.chown(tmp_path / name, 9869, 9869)
    (tmp_path / "kvm1").symlink_to("front")
    return tmp_path


@needs_root
def test_host_with_a_local_disk_instead_of_the_share_is_reported(host_disks: Path) -> None:
    assert sharing_problems(NamespaceHosts(host_disks), NAS_DATASTORE) == {
        "kvm2": "nas (/mnt/100): kvm2 does not see a file that front wrote there"
    }
    assert list((host_disks / "front").iterdir()) == []


@needs_root
def test_shared_folder_passes_only_if_oneadmin_has_one_uid_and_can_write(host_disks: Path) -> None:
    """All hosts share the folder. Then kvm2 gets another UID, and then root owns the folder."""
    (host_disks / "kvm2").rmdir()
    (host_disks / "kvm2").symlink_to("front")
    assert sharing_problems(NamespaceHosts(host_disks), NAS_DATASTORE) == {}
    (problem,) = sharing_problems(NamespaceHosts(host_disks, kvm2=1234), NAS_DATASTORE).values()
    assert "kvm2 sees oneadmin's file as one of UNKNOWN (9869)" in problem
    (host_disks / "front/100").mkdir()
    (problem,) = sharing_problems(NamespaceHosts(host_disks), NAS_DATASTORE).values()
    assert "oneadmin cannot write there on front: " in problem


@needs_root
def test_on_demand_datastore_that_is_not_mounted_yet_is_no_problem(host_disks: Path) -> None:
    store = SharedDatastore("nas", "/mnt/100", NAS_DATASTORE.nodes, on_demand=True)
    assert sharing_problems(NamespaceHosts(host_disks), store) == {}


def test_hosts_of_each_shared_datastore_are_read_from_oned(cloud: ModuleCloud) -> None:  # noqa: F811
    """Offline hosts, other clusters and ``ssh`` datastores are left out.

    The front-end needs only an image datastore without a ``BRIDGE_LIST``.
    """
    cloud.run_ok("cluster", name="san")
    for name, host_options in {"kvm1": {}, "kvm2": {}, "off": {"status": "offline"}}.items():
        cloud.run_ok("host", name=name, cluster="san", **host_options)
    cloud.run_ok("host", name="other")
    image_options = {"type": "image", "ds_mad": "fs", "clusters": ["san"]}
    cloud.run_ok("datastore", name="copied", tm_mad="ssh", **image_options)
    cloud.run_ok("datastore", name="nas", tm_mad="shared", **image_options)
    cloud.run_ok(
        "datastore", name="gfs", tm_mad="qcow2", template={"BRIDGE_LIST": "kvm2"}, **image_options
    )
    cloud.run_ok("datastore", name="running", type="system", tm_mad="qcow2", clusters=["san"])
    argv = [sys.executable, "-c", DATASTORES_SCRIPT, cloud.oned.endpoint, str(cloud.auth_file), ""]
    datastores = list(select_shared(json.loads(subprocess.check_output(argv)), "front"))
    assert {store.name: store.nodes for store in datastores} == {
        "nas": ("front", "kvm1", "kvm2"),
        "gfs": ("kvm2", "kvm1"),
        "running": ("kvm1", "kvm2"),
    }
    assert {store.name: store.folder for store in datastores}[
        "nas"
    ] == "/var/lib/one/datastores/101"


def test_volume_group_is_named_after_the_id_of_the_system_datastore(cloud: ModuleCloud) -> None:  # noqa: F811 - a fixture
    cloud.run_ok("host", name="kvm1")
    cloud.run_ok("datastore", name="images", type="image", ds_mad="fs", tm_mad="fs_lvm_ssh")
    cloud.run_ok("datastore", name="running", type="system", tm_mad="fs_lvm_ssh")
    argv = [sys.executable, "-c", DATASTORES_SCRIPT, cloud.oned.endpoint, str(cloud.auth_file), ""]
    assert volume_groups(json.loads(subprocess.check_output(argv))) == {"vg-one-101": ["kvm1"]}


@needs_root
def test_host_without_the_volume_group_or_disk_group_is_reported(host_disks: Path) -> None:
    """``foreign`` is a host of oned that is not a node of the site, so it is skipped."""
    assert lvm_problems(NamespaceHosts(host_disks), "vg-one-101", ["kvm1", "foreign"]) == {
        "kvm1": "kvm1 does not show oneadmin the volume group vg-one-101\n"
        "kvm1 does not have oneadmin in the group disk"
    }
