"""The stage in which a VM's logical volumes are lost, and come back from a backup."""

from __future__ import annotations

import secrets

from tests.lab.cloud.cloud import Cloud
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import RUNNING, UNDEPLOYED, Vm


def restore_volumes(cloud: Cloud, vm: Vm) -> None:
    content = secrets.token_hex(16)
    image = cloud.create_image("restored", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    with vm.attached(image) as device:
        vm.shell(f"dd of={device} bs=1M seek=8 conv=fsync", content)
        with vm.writing():
            vm.await_records()
        vm.act("undeploy-hard", UNDEPLOYED)
        report = cloud.backup()
        assert "not saved" not in report
        _lose_and_restore(cloud, vm, image)
        vm.act("resume", RUNNING)
        vm.await_login()
        assert vm.lost_records() == []
        # The disk may have another name after a boot.
        assert vm.shell("cat /dev/vd[b-z] | tr -d '\\0' | head -c 100") == content
    cloud.delete_image(image)


def _lose_and_restore(cloud: Cloud, vm: Vm, image: int) -> None:
    assert cloud.model.san is not None
    group = cloud.model.san.volume_group
    before = cloud.disks_on_san()
    prefixes = (f"vm-one-{vm.id}-", f"lv-one-{vm.id}-", f"img-one-{image}-")
    # The image's pool stays, so that one thin volume returns to an old pool and one to a new pool.
    own = [name for name in before if f"{name}-".startswith(prefixes)]
    lost = [name for name in own if name != f"img-one-{image}-pool"]
    assert len(lost) >= 2
    # A host that has rebooted may have activated them.
    for host in HOSTS:
        cloud.said(host, "lvchange -an " + " ".join(f"{group}/{name}" for name in own))
    # In this order, a pool comes after its volumes.
    for name in sorted(lost):
        cloud.said(HOSTS[0], f"lvremove --yes {group}/{name}")
    assert set(cloud.disks_on_san()) == set(before) - set(lost)
    report = cloud.b2ct("restore", "--only", "volumes")
    assert "were not restored" not in report
    assert cloud.disks_on_san() == before
    pool_devices = tuple(f"{name.replace('-', '--')}_tmeta" for name in own)
    for host in HOSTS:
        devices = cloud.said(host, "ls /dev/mapper").split()
        assert [device for device in devices if device.endswith(pool_devices)] == []
    cloud.await_hosts()
