"""The stages of the sites in datastore_variants.py."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from b2ct.lab.lab import Lab
from b2ct.model.paths import DATASTORES
from tests.lab import real
from tests.lab.cloud import lifecycle, nfs_server, stages
from tests.lab.cloud import nodes as machines
from tests.lab.cloud.ceph_server import CephServer
from tests.lab.cloud.cloud import Cloud
from tests.lab.cloud.datastore_variants import (
    EXPORT,
    MOVED,
    NFS_ADDRESS,
    NFS_NODE,
    ON_CEPH,
    VARIANTS,
)
from tests.lab.cloud.variants import TEMPLATE
from tests.lab.cloud.vm import DONE, POWEROFF
from tests.support.pages import section

HOW_TO = section("optional/use-nfs-or-ceph.md", "NFS")
_BEFORE_THE_MOVE = "written-on-a-local-disk"
#: It is behind the guest's own files, and before the records of writer.sh.
_SECTOR = 131000

vm = stages.vm
test_boot = stages.test_boot
test_live_migration = stages.test_live_migration
test_persistent_disk = stages.test_persistent_disk
test_terminate_undeployed = stages.test_terminate_undeployed
test_no_old_data = stages.test_no_old_data
test_restore_volumes = stages.test_restore_volumes
test_no_leftovers = stages.test_no_leftovers


@pytest.fixture
def cloud() -> Iterator[Cloud]:
    """Return the cloud, with its storage servers running."""
    folder = Path(os.environ["B2CT_TEST_CLOUD"])
    is_moved = "copy_to_nfs" in machines.passed(folder)
    variant = VARIANTS[MOVED[folder.name] if is_moved else folder.name]
    lab = Lab.at(folder / "lab")
    assert lab is not None
    site = machines.write_site(variant, folder)
    (site / "host_vars").mkdir(exist_ok=True)
    (site / f"host_vars/{NFS_NODE}.yml").write_text(yaml.safe_dump(nfs_server.FIREWALL))
    with real.repository(folder) as packages:
        machines.write_lab_site(lab, *packages)
        running = Cloud(lab, variant)
        if running.model.ceph:
            ceph = CephServer(folder / "ceph")
            ceph.start()
            _store_ceph_key(site / "vault.yml", ceph.key())
        for mount in running.model.nfs.values():
            nfs_server.set_up(running)
            nfs_server.mount_on_front_end(running, mount.source, mount.mount or DATASTORES)
        yield running


def _store_ceph_key(vault: Path, key: str) -> None:
    decrypt = ["ansible-vault", "decrypt", "--output", "-", str(vault)]
    stored = yaml.safe_load(subprocess.check_output(decrypt))
    if stored.get("vault_ceph_key") != key:
        text = yaml.safe_dump(stored | {"vault_ceph_key": key})
        encrypt = ["ansible-vault", "encrypt", "--output", str(vault), "-"]
        subprocess.run(encrypt, input=text, text=True, check=True)


def documented(start: str) -> str:
    """Return the command of the how-to page that starts with some words."""
    lines = map(str.strip, HOW_TO.splitlines())
    (command,) = (line for line in lines if line.startswith(start))
    return command


def test_deploy(cloud: Cloud) -> None:
    stages.test_deploy(cloud)
    if cloud.model.ceph:
        cloud.await_image(cloud.id_of("imagepool", ON_CEPH, -2, -1, -1))


def test_verify(cloud: Cloud) -> None:
    stages.test_verify(cloud)


def test_local(cloud: Cloud) -> None:
    lifecycle.clear(cloud)
    lifecycle.run(cloud, TEMPLATE, "local", unsafe=["ceph"] if cloud.model.ceph else [])


def test_ceph(cloud: Cloud) -> None:
    lifecycle.clear(cloud)
    lifecycle.run(cloud, ON_CEPH, "ceph", unsafe=["local"])


def test_nfs(cloud: Cloud) -> None:
    lifecycle.clear(cloud)
    assert cloud.read("datastorepool.info").findtext("*[NAME='data']/TM_MAD") == "qcow2"
    # `b2ct check` would refuse it.
    by_hand = "NAME=by_hand\nDS_MAD=fs\nTM_MAD=local\nDATASTORE_CAPACITY_CHECK=NO"
    cloud.call("datastore.allocate", by_hand, 0)
    lifecycle.run(cloud, TEMPLATE, "qcow2", unsafe=["local"])


def test_ceph_beside_nfs(cloud: Cloud) -> None:
    lifecycle.clear(cloud)
    lifecycle.run(cloud, ON_CEPH, "ceph", unsafe=["qcow2"])


def test_save_vm(cloud: Cloud) -> None:
    """This stage and the next three follow "On a running site" of the how-to page."""
    lifecycle.clear(cloud)
    vm = lifecycle.instantiate(cloud, f"onetemplate instantiate {TEMPLATE} --name web", "local")
    lifecycle.write_sector(vm, "/dev/vda", _BEFORE_THE_MOVE, _SECTOR)
    # The small guest ignores its power button.
    cloud.cli(documented("onevm poweroff") + " --hard")
    vm.await_state(POWEROFF)
    cloud.cli(documented("onevm save"))
    cloud.await_image(cloud.id_of("imagepool", "web-saved-disk-0", -2, -1, -1))
    vm.await_state(POWEROFF)
    cloud.cli(documented("onevm terminate"))
    vm.await_state(DONE)


def test_copy_to_nfs(cloud: Cloud) -> None:
    nfs_server.set_up(cloud)
    nfs_server.mount_on_front_end(cloud, f"{NFS_ADDRESS}:{EXPORT}", "/mnt")
    cloud.cli(documented("rsync"))
    cloud.said(nfs_server.FRONT_END, "umount /mnt")
    for node in cloud.model.nodes:
        cloud.said(node, documented("mv") + " && " + documented("install -d -o oneadmin"))


def test_deploy_nfs(cloud: Cloud) -> None:
    cloud.b2ct("deploy")


def test_recreate_vm(cloud: Cloud) -> None:
    cloud.await_hosts()
    for node in cloud.model.nodes:
        cloud.said(node, f"rm -rf {DATASTORES}.local")
    vm = lifecycle.instantiate(cloud, documented("onetemplate instantiate"), "qcow2")
    stages.test_live_migration(cloud, vm)
    assert lifecycle.read_sector(vm, "/dev/vda", _SECTOR) == _BEFORE_THE_MOVE
    vm.act("terminate-hard", DONE)
