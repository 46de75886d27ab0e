"""Tests of the checks, named in the upgrade guide, for VMs and images that are at risk."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct import verify
from tests.support.doubles.oned.stage import OnedStage
from tests.support.doubles.ssh_vms import find_or_unpack_sshd, small_cloud
from tests.support.opennebula.client import Client
from tests.support.verify.vm_report import verify_with_template

pytestmark = pytest.mark.slow


def test_the_report_names_a_vm_with_a_local_disk_on_shared_storage(tmp_path: Path) -> None:
    """Both VMs are on a shared datastore (qcow2), but VM 1's disk has the driver ``local``.

    A live migration would damage that disk, so the report names VM 1.
    """
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as cloud:
        cloud.call("one.datastore.update", 0, "TM_MAD=qcow2", 1)
        stage = OnedStage(cloud.oned, "node2")
        for vm_id, driver in enumerate(("qcow2", "local")):
            stage.add_vm("node2", extra_template="DISK=[IMAGE_ID=0]")
            vm = cloud.oned.world.get("vm", vm_id)
            vm["history"][-1] |= {"DS_ID": 0, "TM_MAD": "qcow2"}
            dict(vm["machine"])["DISK"]["TM_MAD"] = driver
        result, _ = verify_with_template(cloud, None, "storage_contents")
    text = " ".join(verify.text(result).split())
    assert "a disk with the driver local on a shared file system: 1 (see" in text, text


def test_the_report_names_a_users_image_whose_file_it_cannot_check(tmp_path: Path) -> None:
    """The fake oned stores no files; test_dependent_images.py reads real ones."""
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as cloud:
        oned = Client(cloud.oned, cloud.auth_file.read_text().strip())
        ada = oned("one.user.allocate", "ada", "her-own", "core", [1])
        image = oned("one.image.allocate", "NAME=own TYPE=DATABLOCK SIZE=1 FORMAT=qcow2", 1)
        oned("one.image.chown", image, ada, -1)
        result, _ = verify_with_template(cloud, None, "storage_contents")
    text = " ".join(verify.text(result).split())
    assert f"images {image}: no node can read its file" in text, text
