"""The life of a VM on one kind of datastore: no write is lost, and nothing is left behind."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from b2ct.derived.datastores import BUILT_IN_DATASTORES
from b2ct.model.paths import DATASTORES
from b2ct.node.storage_drivers import LIVE_MIGRATION_REFUSED
from tests.lab.cloud.ceph_server import CephServer
from tests.lab.cloud.cloud import Cloud, until
from tests.lab.cloud.stages import migrate
from tests.lab.cloud.vm import DONE, RUNNING, UNDEPLOYED, Vm

_STOPPED = ("4", "0")
_RECOVER_DELETE = 3
_IMPORTED = "imported"
_FILE = "/var/tmp/lifecycle.raw"
_LIST = (
    f"cd / && runuser -u oneadmin -- find {DATASTORES}/ -maxdepth 2"
    f" -path '{DATASTORES}/[0-9]*/[!.]*' -o -name '.b2ct-import*'"
)


@dataclass(frozen=True)
class Disk:
    """An attached disk, and the line that its first sector holds."""

    id: int
    driver: str
    text: str


def write_sector(vm: Vm, device: str, text: str, sector: int = 0) -> None:
    vm.shell(
        f"echo {text} | dd of={device} bs=512 seek={sector} oflag=direct conv=sync,fsync,notrunc"
    )


def read_sector(vm: Vm, device: str, sector: int = 0) -> str:
    return vm.shell(f"dd if={device} bs=512 skip={sector} count=1 iflag=direct | tr -d '\\0'")


def instantiate(cloud: Cloud, command: str, driver: str) -> Vm:
    """Create a VM with a command, and wait until it runs on a system datastore with a driver."""
    vm = Vm(cloud, int(cloud.cli(command).split()[-1]))
    vm.await_login()
    assert vm.shown("HISTORY_RECORDS/HISTORY[last()]/TM_MAD") == driver
    return vm


def clear(cloud: Cloud) -> None:
    """Delete all VMs, and the images, templates and datastores that the site does not have."""
    cloud.await_hosts()
    for vm in Vm.all(cloud):
        cloud.call("vm.recover", vm.id, _RECOVER_DELETE)
    until("the VMs are gone", lambda: not Vm.all(cloud))
    declared = cloud.model.opennebula
    for image in cloud.read("imagepool.info", -2, -1, -1):
        if image.findtext("NAME") not in declared.images:
            cloud.delete_image(int(image.findtext("ID", "")))
    for template in cloud.read("templatepool.info", -2, -1, -1):
        if template.findtext("NAME") not in declared.templates:
            cloud.call("template.delete", int(template.findtext("ID", "")), False)
    for store in cloud.read("datastorepool.info"):
        if store.findtext("NAME") not in (*BUILT_IN_DATASTORES, *declared.datastores):
            cloud.call("datastore.delete", int(store.findtext("ID", "")))


def run(cloud: Cloud, template: str, driver: str, unsafe: Collection[str] = ()) -> None:
    """Lead a VM through its life.

    :param driver: that of the system datastore which the scheduler must choose.
    :param unsafe: the drivers of the disks with which a live migration must be refused.
    """
    before = _stored(cloud)
    images = _import_everywhere(cloud)
    vm = instantiate(cloud, f"onetemplate instantiate {template}", driver)
    disks = [_attach(vm, image, _IMPORTED) for image in images]
    assert _stored(cloud) > before
    source = vm.host()
    if unsafe:
        migrate(cloud, vm, "--live")
        assert vm.host() == source
        assert LIVE_MIGRATION_REFUSED in vm.shown("USER_TEMPLATE/ERROR")
        _assert_intact(vm, disks)
        for disk in [disk for disk in disks if disk.driver in unsafe]:
            cloud.call("vm.detach", vm.id, disk.id)
            vm.await_state(RUNNING)
            disks.remove(disk)
    migrate(cloud, vm, "--live")
    assert vm.host() != source, vm.shown("USER_TEMPLATE/ERROR")

    original = next(disk for disk in disks if disk.driver == driver)
    saved = cloud.call("vm.disksaveas", vm.id, original.id, "saved", "", -1)
    cloud.await_image(saved)
    vm.await_state(RUNNING)
    disks.append(_attach(vm, saved, original.text))

    for action, state in (("stop", _STOPPED), ("undeploy-hard", UNDEPLOYED)):
        vm.act(action, state)
        vm.act("resume", RUNNING)
        vm.await_login()
        _assert_intact(vm, disks)
    # A stopped VM also has a checkpoint, and oned deletes it from the front-end.
    vm.act("stop", _STOPPED)
    vm.act("terminate-hard", DONE)
    clear(cloud)
    assert _stored(cloud) - before == set()


def _stored(cloud: Cloud) -> set[tuple[str, str]]:
    """Return the images and the VMs' folders or volumes, each with its place."""
    stored = {
        (node, name) for node in cloud.model.nodes for name in cloud.said(node, _LIST).split()
    }
    if cloud.model.ceph:
        stored |= {("ceph", name) for name in CephServer(cloud.folder / "ceph").images()}
    return stored


def _import_everywhere(cloud: Cloud) -> list[int]:
    cloud.said(
        cloud.front_end(), f"echo {_IMPORTED} >{_FILE}; truncate -s 4M {_FILE}; chmod 644 {_FILE}"
    )
    images = []
    for store in cloud.read("datastorepool.info").findall("*[TYPE='0']"):
        number = int(store.findtext("ID", ""))
        template = f"NAME=in-{number}\nTYPE=DATABLOCK\nDEV_PREFIX=vd\nPATH={_FILE}"
        images.append(cloud.call("image.allocate", template, number))
    for image in images:
        cloud.await_image(image)
    return images


def _devices(vm: Vm) -> set[str]:
    return set(vm.shell("ls /dev/vd?").split()) - {"/dev/vda"}


def _attach(vm: Vm, image: int, expected: str) -> Disk:
    """Attach an image, check its first sector, and overwrite that."""
    known = _devices(vm)
    vm.cloud.call("vm.attach", vm.id, f"DISK=[IMAGE_ID={image},DEV_PREFIX=vd]")
    vm.await_state(RUNNING)
    entry = vm.info().find(f"TEMPLATE/DISK[IMAGE_ID='{image}']")
    assert entry is not None, vm.shown("USER_TEMPLATE/ERROR")
    until("the guest sees the disk", lambda: _devices(vm) > known)
    (device,) = _devices(vm) - known
    assert read_sector(vm, device) == expected
    text = secrets.token_hex(16)
    write_sector(vm, device, text)
    return Disk(int(entry.findtext("DISK_ID", "")), entry.findtext("TM_MAD", ""), text)


def _assert_intact(vm: Vm, disks: Sequence[Disk]) -> None:
    assert {read_sector(vm, device) for device in _devices(vm)} == {disk.text for disk in disks}
    assert vm.lost_records() == []
