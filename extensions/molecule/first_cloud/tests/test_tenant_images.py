"""An ordinary user's image is only its own bytes, and a backup only its owner's."""

from __future__ import annotations

import base64
import contextlib
import http.client
import ssl
from pathlib import Path

import pytest

from b2ct.shared.node.client import RefusedError
from b2ct.shared.node.vms import MINE, POWEROFF
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, run, run_on
from tests.opennebula.tenant import (
    FILES_DS,
    IMAGE_READY,
    IMAGES_DS,
    MARKER_FILE,
    NAMED_URL,
    SERVED_FOLDER,
    SERVER,
    UNTRUSTED_URL,
    Tenant,
    unique,
)

#: Each of the files but the first refers to the marker file, or holds other files.
MAKE_IMAGES = f"""
qemu-img create -q -f qcow2 plain.qcow2 1M
qemu-img create -q -f qcow2 -u -F raw -b {MARKER_FILE} backed.qcow2 1M
gzip --keep backed.qcow2
qemu-img create -q -f qcow2 -o data_file=data split.qcow2 1M
qemu-img amend -o data_file={MARKER_FILE} split.qcow2
qemu-img create -q -f vmdk -o subformat=monolithicFlat flat.vmdk 1M
sed -i 's|flat-flat.vmdk|{MARKER_FILE}|' flat.vmdk
tar --create --gzip --file archive.tar.gz plain.qcow2 backed.qcow2
"""
LOOPBACK_URL = "http://127.0.0.1:8080/named"


@pytest.fixture(scope="module")
def served(admin: Tenant, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Put the images on both web servers, and return the folder with their originals."""
    folder = tmp_path_factory.mktemp("images")
    run("sh", "-ec", f"cd {folder}; {MAKE_IMAGES}")
    for node in ("packages", "control1"):
        run("podman", "cp", f"{folder}/.", f"{node}:{SERVED_FOLDER}/named/")
    run_on("packages", f"cp {SERVED_FOLDER}/named/plain.qcow2 {SERVED_FOLDER}/")
    return folder


@pytest.fixture
def no_requests(served: Path) -> None:
    for node in ("packages", "control1"):
        run_on(node, f": >{SERVED_FOLDER}/requests")


def requests_to(node: str) -> list[str]:
    return run_on(node, f"cat {SERVED_FOLDER}/requests").split()


def back_up(tenant: Tenant, vm: Guest) -> int:
    """Back a VM up with the real rsync driver, and return the backup's image ID."""
    tenant.call("one.vm.backup", vm.id, tenant.id_of("datastore", "backups"), False)
    tenant.wait_for_vm(vm.id)
    return int(tenant.vm(vm.id).findtext("BACKUPS/BACKUP_IDS/ID[last()]"))


def test_plain_image_is_imported_from_a_named_source(carl: Tenant, no_requests: None) -> None:
    assert carl.import_error(f"{NAMED_URL}/plain.qcow2") == ""
    assert "/named/plain.qcow2" in requests_to("packages")


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("backed.qcow2", "other file"),
        ("backed.qcow2.gz", "other file"),
        ("split.qcow2", "other file"),
        ("flat.vmdk", "other file"),
        ("archive.tar.gz", "archive"),
    ],
)
def test_image_that_is_more_than_its_own_bytes_is_refused(
    carl: Tenant, served: Path, name: str, reason: str
) -> None:
    assert reason in carl.import_error(f"{NAMED_URL}/{name}")


@pytest.mark.parametrize(
    "path", [MARKER_FILE, f"file://{MARKER_FILE}", f"ssh://node1:{MARKER_FILE}", f"{NAMED_URL}/a'b"]
)
def test_path_is_only_a_plain_web_address(carl: Tenant, path: str) -> None:
    template = f'NAME={unique("path")}\nTYPE=OS\nPATH="{path}"'
    carl.assert_guard_refuses("PATH", "one.image.allocate", template, IMAGES_DS, False)


@pytest.mark.parametrize(
    "url",
    [
        f"{LOOPBACK_URL}/plain.qcow2",
        "http://localhost:8080/named/plain.qcow2",
        f"{NAMED_URL}/moved?to={LOOPBACK_URL}/plain.qcow2",
        f"http://{SERVER}:8080/plain.qcow2",
    ],
    ids=["loopback", "its name", "redirect", "the nodes' network"],
)
def test_download_reaches_no_private_server_that_the_site_does_not_name(
    carl: Tenant, no_requests: None, url: str
) -> None:
    assert "image_sources" in carl.import_error(url)
    assert requests_to("control1") == []
    assert "/plain.qcow2" not in requests_to("packages")


def test_download_verifies_the_certificate(carl: Tenant, no_requests: None) -> None:
    assert "certificate" in carl.import_error(f"{UNTRUSTED_URL}/plain.qcow2")
    assert requests_to("packages") == []


def test_upload_beyond_the_limit_is_refused_before_it_is_sent(carl: Tenant) -> None:
    """The request only announces a tebibyte."""
    context = ssl.create_default_context(cafile=FOLDER / "ca.pem")
    connection = http.client.HTTPSConnection(FRONTEND_IP, timeout=60, context=context)
    headers = {"Content-Type": "multipart/form-data; boundary=a", "Content-Length": str(1 << 40)}
    connection.request("POST", "/fireedge/api/image/upload", headers=headers)
    assert connection.getresponse().status == 403
    connection.close()


def test_name_of_a_context_file_is_one_word(carl: Tenant, served: Path) -> None:
    source = f'PATH="{NAMED_URL}/plain.qcow2"'
    spaced = f"{unique('two')} words"
    template = f'NAME="{spaced}"\nTYPE=CONTEXT\n{source}'
    carl.assert_guard_refuses("name", "one.image.allocate", template, FILES_DS, False)
    file = carl.new_image(f"TYPE=CONTEXT\n{source}", FILES_DS)
    assert file.findtext("STATE") == IMAGE_READY
    file_id = int(file.findtext("ID"))
    carl.assert_guard_refuses("name", "one.image.rename", file_id, spaced)
    assert "cannot be cloned" in carl.refusal("one.image.clone", file_id, spaced, -1)


def test_raw_disk_stays_raw_whatever_its_guest_writes(
    carl: Tenant, carls_vm: Guest, served: Path
) -> None:
    """The guest writes a qcow2's header. Its disk is then enlarged, saved and cloned."""
    image_id = carl.new_image("TYPE=DATABLOCK\nFORMAT=raw\nSIZE=2").findtext("ID")
    carl.power_off(carls_vm.id)
    carl.call("one.vm.attach", carls_vm.id, f"DISK=[IMAGE_ID={image_id},TARGET=vdz]")
    carl.wait_for_vm(carls_vm.id, POWEROFF)
    carl.resume(carls_vm.id)
    disk_id = int(carl.vm(carls_vm.id).findtext(f"TEMPLATE/DISK[IMAGE_ID='{image_id}']/DISK_ID"))
    content = base64.b64encode((served / "backed.qcow2.gz").read_bytes()).decode()
    write = f'echo {content} | base64 -d | gunzip >"$(ls /dev/vd? | tail -n 1)" && sync'
    assert carls_vm.ssh(write).returncode == 0
    carl.power_off(carls_vm.id)

    carl.call("one.vm.diskresize", carls_vm.id, disk_id, "4")
    carl.wait_for_vm(carls_vm.id, POWEROFF)
    saved_id = carl.call("one.vm.disksaveas", carls_vm.id, disk_id, unique("saved"), "", -1)
    carl.wait_for_vm(carls_vm.id, POWEROFF)
    carl.settled_image(saved_id)
    clone_id = carl.call("one.image.clone", saved_id, unique("clone"), -1)

    header = (served / "backed.qcow2").read_bytes()
    expected = header.ljust(4 << 20, b"\0")
    for copy_id in (clone_id, saved_id):
        image = carl.settled_image(copy_id)
        assert (image.findtext("STATE"), image.findtext("FORMAT")) == (IMAGE_READY, "raw")
        stored = base64.b64decode(run_on("control1", f"base64 {image.findtext('SOURCE')}"))
        is_unchanged = stored == expected
        assert is_unchanged
    carl.resume(carls_vm.id)


def test_backup_job_cannot_name_the_neighbours_vm(carl: Tenant, beas_vm: Guest) -> None:
    job = f"NAME={unique('job')}\nBACKUP_VMS={beas_vm.id}"
    assert "Refused by b2ct-guard" in carl.refusal("one.backupjob.allocate", job)


def test_only_its_owner_restores_a_backup(
    admin: Tenant, bea: Tenant, carl: Tenant, beas_vm: Guest
) -> None:
    """Making a backup takes an admin, but the backup belongs to the VM's owner."""
    backup_id = back_up(admin, beas_vm)
    restored = bea.call(
        "one.image.restore", backup_id, IMAGES_DS, f"NAME={unique('back')} NO_IP=YES"
    )
    template_id, image_id = map(int, restored.split())
    image = bea.settled_image(image_id)
    assert (image.findtext("STATE"), image.findtext("UNAME")) == (IMAGE_READY, "bea")
    assert image.find("TEMPLATE/FROM_BACKUP_DS") is not None
    copy_id = bea.call("one.template.instantiate", template_id, "", False, "", False)
    bea.wait_for_guest(copy_id)
    bea.call("one.vm.action", "terminate-hard", copy_id)

    # OpenNebula 7.4.0 answers an unauthorised restore with success, but does nothing.
    with contextlib.suppress(RefusedError):
        carl.call("one.image.restore", backup_id, IMAGES_DS, "")
    assert carl.info("one.imagepool.info", MINE, -1, -1).find("*/TEMPLATE/FROM_BACKUP_DS") is None
    datastore_id = admin.id_of("datastore", "backups")
    template = (
        f'NAME={unique("hers")}\nPATH="{image.findtext("PATH")}"\nFROM_BACKUP_DS={datastore_id}'
    )
    assert "Refused by b2ct-guard" in carl.refusal("one.image.allocate", template, IMAGES_DS, False)
