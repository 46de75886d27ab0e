"""A VM's lifecycle on one kind of datastore: no write is lost, and no file is left behind."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from b2ct.derived.datastores import BUILT_IN_DATASTORES
from b2ct.model.paths import DATASTORES
from b2ct.shared.node.storage_drivers import LIVE_MIGRATION_REFUSED
from tests.lab.cloud.ceph_server import CephServer
from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.stages import migrate_while_writing
from tests.lab.cloud.vm import DONE, RUNNING, UNDEPLOYED, Vm

_STOPPED = ("4", "0")
_RECOVER_DELETE = 3
_IMPORTED_TEXT = "imported"
_IMPORT_FILE = "/var/tmp/lifecycle.raw"
_LIST_DATASTORES = (
    f"cd / && runuser -u oneadmin -- find {DATASTORES}/ -maxdepth 2"
    f" -path '{DATASTORES}/[0-9]*/[!.]*' -o -name '.b2ct-import*'"
)


@dataclass(frozen=True)
class AttachedDisk:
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


def instantiate(cloud: LabCloud, command: str, driver: str) -> Vm:
    """Create a VM by a CLI command, wait for its login, and assert its datastore's driver."""
    vm = Vm(cloud, int(cloud.cli(command).split()[-1]))
    vm.await_login()
    assert vm.info_text("HISTORY_RECORDS/HISTORY[last()]/TM_MAD") == driver
    return vm


def reset_cloud(cloud: LabCloud) -> None:
    """Delete all VMs, and the images, templates and datastores that are not in site.yml."""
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


def check_lifecycle(
    cloud: LabCloud, template: str, driver: str, unsafe: Collection[str] = ()
) -> None:
    """Attach disks to a VM, then migrate, save, stop, undeploy and terminate it.

    Assert that no write is lost, and that nothing is left on the datastores. ``driver`` is the
    TM_MAD of the system datastore that the scheduler must choose. While a disk with one of the
    ``unsafe`` drivers is attached, a live migration must be refused.
    """
    contents_before = _datastore_contents(cloud)
    image_ids = _import_everywhere(cloud)
    vm = instantiate(cloud, f"onetemplate instantiate {template}", driver)
    disks = [_attach(vm, image_id, _IMPORTED_TEXT) for image_id in image_ids]
    assert _datastore_contents(cloud) > contents_before
    source = vm.host()
    if unsafe:
        migrate_while_writing(cloud, vm, "--live")
        assert vm.host() == source
        assert LIVE_MIGRATION_REFUSED in vm.info_text("USER_TEMPLATE/ERROR")
        _assert_intact(vm, disks)
        for disk in [disk for disk in disks if disk.driver in unsafe]:
            cloud.call("vm.detach", vm.id, disk.id)
            vm.await_state(RUNNING)
            disks.remove(disk)
    migrate_while_writing(cloud, vm, "--live")
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")

    original = next(disk for disk in disks if disk.driver == driver)
    saved_image_id = cloud.call("vm.disksaveas", vm.id, original.id, "saved", "", -1)
    cloud.await_image(saved_image_id)
    vm.await_state(RUNNING)
    disks.append(_attach(vm, saved_image_id, original.text))

    for action, state in (("stop", _STOPPED), ("undeploy-hard", UNDEPLOYED)):
        vm.act(action, state)
        vm.act("resume", RUNNING)
        vm.await_login()
        _assert_intact(vm, disks)
    # A stopped VM also has a checkpoint, and oned deletes it from the front-end.
    vm.act("stop", _STOPPED)
    vm.act("terminate-hard", DONE)
    reset_cloud(cloud)
    assert _datastore_contents(cloud) - contents_before == set()


def _datastore_contents(cloud: LabCloud) -> set[tuple[str, str]]:
    """Return (node or "ceph", name) for each stored image, VM folder and volume."""
    contents = {
        (node, name)
        for node in cloud.model.nodes
        for name in cloud.output_of(node, _LIST_DATASTORES).split()
    }
    if cloud.model.ceph:
        contents |= {("ceph", name) for name in CephServer(cloud.folder / "ceph").images()}
    return contents


def _import_everywhere(cloud: LabCloud) -> list[int]:
    """Import a small data image into every image datastore, and return the image IDs."""
    cloud.output_of(
        cloud.front_end(),
        f"echo {_IMPORTED_TEXT} >{_IMPORT_FILE}; truncate -s 4M {_IMPORT_FILE}; chmod 644"
        f" {_IMPORT_FILE}",
    )
    image_ids = []
    for datastore in cloud.read("datastorepool.info").findall("*[TYPE='0']"):
        datastore_id = int(datastore.findtext("ID", ""))
        template = f"NAME=in-{datastore_id}\nTYPE=DATABLOCK\nDEV_PREFIX=vd\nPATH={_IMPORT_FILE}"
        image_ids.append(cloud.call("image.allocate", template, datastore_id))
    for image_id in image_ids:
        cloud.await_image(image_id)
    return image_ids


def _data_devices(vm: Vm) -> set[str]:
    """Return the guest's virtio disks other than its system disk."""
    return set(vm.shell("ls /dev/vd?").split()) - {"/dev/vda"}


def _attach(vm: Vm, image_id: int, expected: str) -> AttachedDisk:
    """Attach an image, check its first sector, and overwrite the sector with random text."""
    devices_before = _data_devices(vm)
    vm.cloud.call("vm.attach", vm.id, f"DISK=[IMAGE_ID={image_id},DEV_PREFIX=vd]")
    vm.await_state(RUNNING)
    disk_xml = vm.info().find(f"TEMPLATE/DISK[IMAGE_ID='{image_id}']")
    assert disk_xml is not None, vm.info_text("USER_TEMPLATE/ERROR")
    until("the guest sees the disk", lambda: _data_devices(vm) > devices_before)
    (device,) = _data_devices(vm) - devices_before
    assert read_sector(vm, device) == expected
    text = secrets.token_hex(16)
    write_sector(vm, device, text)
    return AttachedDisk(
        int(disk_xml.findtext("DISK_ID", "")), disk_xml.findtext("TM_MAD", ""), text
    )


def _assert_intact(vm: Vm, disks: Sequence[AttachedDisk]) -> None:
    """Assert that each attached disk still has its text, and that no write was lost."""
    assert {read_sector(vm, device) for device in _data_devices(vm)} == {
        disk.text for disk in disks
    }
    assert vm.lost_records() == []
