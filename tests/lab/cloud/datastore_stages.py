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
from tests.lab.cloud import nodes as lab_nodes
from tests.lab.cloud.ceph_server import CephServer
from tests.lab.cloud.cloud import LabCloud
from tests.lab.cloud.datastore_variants import (
    CEPH_IMAGE_NAME,
    EXPORT,
    NFS_ADDRESS,
    NFS_NODE,
    VARIANT_AFTER_MOVE,
    VARIANTS,
)
from tests.lab.cloud.variants import TEMPLATE
from tests.lab.cloud.vm import DONE, POWEROFF
from tests.support.pages import section

HOW_TO = section("optional/use-nfs-or-ceph.md", "NFS")
_TEXT_BEFORE_MOVE = "written-on-a-local-disk"
#: This sector lies after the guest's own files and before the records of writer.sh.
_SPARE_SECTOR = 131000

vm = stages.vm
test_boot = stages.test_boot
test_live_migration = stages.test_live_migration
test_persistent_disk = stages.test_persistent_disk
test_terminate_undeployed = stages.test_terminate_undeployed
test_no_old_data = stages.test_no_old_data
test_restore_volumes = stages.test_restore_volumes
test_no_leftovers = stages.test_no_leftovers


@pytest.fixture
def cloud() -> Iterator[LabCloud]:
    """Return the running cloud in the folder B2CT_TEST_CLOUD, with its storage servers up.

    Once the stage ``copy_to_nfs`` has passed, the site is rewritten to use NFS datastores.
    """
    folder = Path(os.environ["B2CT_TEST_CLOUD"])
    is_moved = "copy_to_nfs" in lab_nodes.passed(folder)
    variant = VARIANTS[VARIANT_AFTER_MOVE[folder.name] if is_moved else folder.name]
    lab = Lab.at(folder / "lab")
    assert lab is not None
    site = lab_nodes.write_site(variant, folder)
    (site / "host_vars").mkdir(exist_ok=True)
    (site / f"host_vars/{NFS_NODE}.yml").write_text(yaml.safe_dump(nfs_server.FIREWALL))
    with real.repository(folder) as packages:
        lab_nodes.write_lab_site(lab, *packages)
        lab_cloud = LabCloud(lab, variant)
        if lab_cloud.model.ceph:
            ceph = CephServer(folder / "ceph")
            ceph.start()
            _store_ceph_key(site / "vault.yml", ceph.key())
        for mount in lab_cloud.model.nfs.values():
            nfs_server.set_up(lab_cloud)
            nfs_server.mount_on_front_end(lab_cloud, mount.source, mount.mount or DATASTORES)
        yield lab_cloud


def _store_ceph_key(vault: Path, key: str) -> None:
    """Put the Ceph key into the site's vault, unless it is already there."""
    decrypt = ["ansible-vault", "decrypt", "--output", "-", str(vault)]
    secrets = yaml.safe_load(subprocess.check_output(decrypt))
    if secrets.get("vault_ceph_key") != key:
        text = yaml.safe_dump(secrets | {"vault_ceph_key": key})
        encrypt = ["ansible-vault", "encrypt", "--output", str(vault), "-"]
        subprocess.run(encrypt, input=text, text=True, check=True)


def documented_command(prefix: str) -> str:
    """Return the only command in the NFS guide that starts with ``prefix``."""
    lines = map(str.strip, HOW_TO.splitlines())
    (command,) = (line for line in lines if line.startswith(prefix))
    return command


def test_deploy(cloud: LabCloud) -> None:
    """The site deploys, and the image in Ceph, if any, becomes ready."""
    stages.test_deploy(cloud)
    if cloud.model.ceph:
        cloud.await_image(cloud.id_of("imagepool", CEPH_IMAGE_NAME, -2, -1, -1))


def test_verify(cloud: LabCloud) -> None:
    """The deployed site passes `b2ct verify`."""
    stages.test_verify(cloud)


def test_local(cloud: LabCloud) -> None:
    """A VM on a local datastore goes through its lifecycle without losing data.

    If the site has Ceph, a live migration with a Ceph disk attached must be refused.
    """
    lifecycle.reset_cloud(cloud)
    lifecycle.check_lifecycle(cloud, TEMPLATE, "local", unsafe=["ceph"] if cloud.model.ceph else [])


def test_ceph(cloud: LabCloud) -> None:
    """A VM on Ceph keeps its data, and cannot live-migrate with a local disk attached."""
    lifecycle.reset_cloud(cloud)
    lifecycle.check_lifecycle(cloud, CEPH_IMAGE_NAME, "ceph", unsafe=["local"])


def test_nfs(cloud: LabCloud) -> None:
    """A VM on NFS keeps its data, and cannot live-migrate with a local disk attached."""
    lifecycle.reset_cloud(cloud)
    assert cloud.read("datastorepool.info").findtext("*[NAME='data']/TM_MAD") == "qcow2"
    # Create the local datastore through the API, as `b2ct check` would reject it in site.yml.
    local_datastore = "NAME=by_hand\nDS_MAD=fs\nTM_MAD=local\nDATASTORE_CAPACITY_CHECK=NO"
    cloud.call("datastore.allocate", local_datastore, 0)
    lifecycle.check_lifecycle(cloud, TEMPLATE, "qcow2", unsafe=["local"])


def test_ceph_beside_nfs(cloud: LabCloud) -> None:
    """A VM on Ceph keeps its data, and cannot live-migrate with an NFS disk attached."""
    lifecycle.reset_cloud(cloud)
    lifecycle.check_lifecycle(cloud, CEPH_IMAGE_NAME, "ceph", unsafe=["qcow2"])


def test_save_vm(cloud: LabCloud) -> None:
    """Save a VM from a local datastore as a template, then terminate the VM.

    This stage and the next three follow "On a running site" in the NFS guide.
    """
    lifecycle.reset_cloud(cloud)
    vm = lifecycle.instantiate(cloud, f"onetemplate instantiate {TEMPLATE} --name web", "local")
    lifecycle.write_sector(vm, "/dev/vda", _TEXT_BEFORE_MOVE, _SPARE_SECTOR)
    # The minimal guest ignores the ACPI power button.
    cloud.cli(documented_command("onevm poweroff") + " --hard")
    vm.await_state(POWEROFF)
    cloud.cli(documented_command("onevm save"))
    cloud.await_image(cloud.id_of("imagepool", "web-saved-disk-0", -2, -1, -1))
    vm.await_state(POWEROFF)
    cloud.cli(documented_command("onevm terminate"))
    vm.await_state(DONE)


def test_copy_to_nfs(cloud: LabCloud) -> None:
    """Copy the datastores to NFS and move the local folders aside, as the guide says."""
    nfs_server.set_up(cloud)
    nfs_server.mount_on_front_end(cloud, f"{NFS_ADDRESS}:{EXPORT}", "/mnt")
    cloud.cli(documented_command("rsync"))
    cloud.output_of(nfs_server.FRONT_END, "umount /mnt")
    for node in cloud.model.nodes:
        cloud.output_of(
            node, documented_command("mv") + " && " + documented_command("install -d -o oneadmin")
        )


def test_deploy_nfs(cloud: LabCloud) -> None:
    """The site deploys after the previous stage has moved its local datastores to NFS."""
    cloud.b2ct("deploy")


def test_recreate_vm(cloud: LabCloud) -> None:
    """The VM of ``test_save_vm`` starts on NFS, live-migrates and still has its earlier data."""
    cloud.await_hosts()
    for node in cloud.model.nodes:
        cloud.output_of(node, f"rm -rf {DATASTORES}.local")
    vm = lifecycle.instantiate(cloud, documented_command("onetemplate instantiate"), "qcow2")
    stages.test_live_migration(cloud, vm)
    assert lifecycle.read_sector(vm, "/dev/vda", _SPARE_SECTOR) == _TEXT_BEFORE_MOVE
    vm.act("terminate-hard", DONE)
