"""The stage that deletes a VM's logical volumes and restores them from a backup."""

from __future__ import annotations

import secrets

from tests.lab.cloud.cloud import LabCloud
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import RUNNING, UNDEPLOYED, Vm


def restore_volumes(cloud: LabCloud, vm: Vm) -> None:
    """After its volumes are lost and restored, a VM has the same data on both of its disks."""
    content = secrets.token_hex(16)
    image_id = cloud.create_image("restored", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    with vm.attached(image_id) as device:
        vm.shell(f"dd of={device} bs=1M seek=8 conv=fsync", content)
        with vm.writing():
            vm.await_records()
        vm.act("undeploy-hard", UNDEPLOYED)
        report = cloud.backup()
        assert "not saved" not in report
        _lose_and_restore(cloud, vm, image_id)
        vm.act("resume", RUNNING)
        vm.await_login()
        assert vm.lost_records() == []
        # The disk may have another name after a boot.
        assert vm.shell("cat /dev/vd[b-z] | tr -d '\\0' | head -c 100") == content
    cloud.delete_image(image_id)


def _lose_and_restore(cloud: LabCloud, vm: Vm, image_id: int) -> None:
    """Remove the logical volumes of a VM and an image, and restore them with b2ct.

    Afterwards, no host may have one of their thin pools active, which its ``_tmeta`` device would
    show.
    """
    assert cloud.model.san is not None
    volume_group = cloud.model.san.volume_group
    volumes_before = cloud.disks_on_san()
    prefixes = (f"vm-one-{vm.id}-", f"lv-one-{vm.id}-", f"img-one-{image_id}-")
    # Keep the image's pool, so that one thin volume is restored into an existing pool and one into
    # a new pool.
    vm_volumes = [name for name in volumes_before if f"{name}-".startswith(prefixes)]
    removed = [name for name in vm_volumes if name != f"img-one-{image_id}-pool"]
    assert len(removed) >= 2
    # A host that has rebooted may have activated the volumes.
    for host in HOSTS:
        cloud.output_of(
            host, "lvchange -an " + " ".join(f"{volume_group}/{name}" for name in vm_volumes)
        )
    # Sorting by name puts each pool after its thin volumes.
    for name in sorted(removed):
        cloud.output_of(HOSTS[0], f"lvremove --yes {volume_group}/{name}")
    assert set(cloud.disks_on_san()) == set(volumes_before) - set(removed)
    report = cloud.b2ct("restore", "--only", "volumes")
    assert "were not restored" not in report
    assert cloud.disks_on_san() == volumes_before
    pool_devices = tuple(f"{name.replace('-', '--')}_tmeta" for name in vm_volumes)
    for host in HOSTS:
        devices = cloud.output_of(host, "ls /dev/mapper").split()
        assert [device for device in devices if device.endswith(pool_devices)] == []
    cloud.await_hosts()
