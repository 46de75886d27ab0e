"""An ordinary user's images, with the real oned, its real drivers and the real qemu-img.

A marker file stands for another user's disk. All servers are in the test's network namespace.
"""

from __future__ import annotations

import contextlib
import functools
import gzip
import hashlib
import http.server
import io
import json
import lzma
import os
import secrets
import shutil
import ssl
import subprocess
import sys
import tarfile
import threading
from pathlib import Path

import pytest

from b2ct.shared.node import appliances
from b2ct.shared.node.client import OneError
from b2ct.shared.node.programs.recorded_format import PROGRAM
from b2ct.shared.node.programs.storage_step.download_rules import SETTINGS_FILE
from b2ct.shared.node.upload_folder import TMPDIR_LINK, UPLOAD_FOLDER
from tests.containers.places import ROOT
from tests.opennebula.alone import isolate, sh
from tests.opennebula.user_cloud import FILES_DS, ON_DISK_DS, SYSTEM_DS, UserCloud
from tests.support.node.node_programs import install_program
from tests.support.waiting import until

MIB = 1 << 20
MARKER = b"the disk of another user"
OWN_BYTES = b"the user's own bytes".ljust(MIB, b"\0")
#: An address that the rules take for public. It exists only in the test's namespace.
PUBLIC = "11.0.0.1"
READY = "1"
ERROR = "5"


class Handler(http.server.BaseHTTPRequestHandler):
    """Answers each path with the next of its ``answers``: a body, or a URL to redirect to."""

    def do_GET(self):
        self.server.reached.append(self.connection.getsockname()[0])
        answers = self.server.answers[self.path]
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        is_redirect = isinstance(answer, str)
        self.send_response(302 if is_redirect else 200)
        self.send_header(
            *(("Location", answer) if is_redirect else ("Content-Length", len(answer)))
        )
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(b"" if is_redirect else answer)

    def log_message(self, *_arguments):
        pass


def install_storage_guard(folder):
    """Install storage_step and b2ct's qemu-img as the roles do, and route oned's drivers."""
    shutil.copytree(ROOT / "roles/opennebula_frontend/files", folder / "libexec")
    settings = folder / "downloads.json"
    settings.write_text(json.dumps({"networks": ["12.0.0.0/24"], "sources": ["node2"]}))
    qemu_img = install_program("recorded_format", folder / "b2ct-qemu-img")
    replacements = {
        str(SETTINGS_FILE): str(settings),
        PROGRAM: str(qemu_img),
        appliances.FOLDER: str(folder / "public"),
    }
    install_program("storage_step", folder / "libexec/storage_step", replacements)
    sh(f"mount -t tmpfs none /usr/local/bin; ln -s {qemu_img} /usr/local/bin/qemu-img")
    os.environ["RUBYOPT"] = f"-r{folder}/libexec/route_steps.rb -r{folder}/libexec/user_input.rb"


def use_real_vm_driver(cloud):
    """Replace the dummy VM driver, which only pretends to back up. Its VMs still do not run."""
    scripts = cloud.one_location / "var/remotes/vmm/idle"
    scripts.mkdir()
    for name in ("deploy", "shutdown"):
        (scripts / name).write_text("#!/bin/sh\ncat >/dev/null; echo one-0\n")
        (scripts / name).chmod(0o755)
    # A hypervisor's packages would put OpenNebula's libraries on Ruby's path.
    ruby = Path("/usr/local/bin/ruby")
    ruby.write_text(f'#!/bin/sh\nRUBYLIB={cloud.one_location}/lib/ruby exec /usr/bin/ruby "$@"\n')
    ruby.chmod(0o755)
    file = cloud.one_location / "etc/oned.conf"
    file.write_text(file.read_text().replace('"one_vmm_dummy"', '"one_vmm_exec", ARGUMENTS="idle"'))


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    folder = tmp_path_factory.mktemp("images")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    install_storage_guard(folder)
    (folder / "marker").write_bytes(MARKER.ljust(MIB, b"\0"))
    os.environ["SSL_CERT_FILE"] = str(folder / "trusted.pem")
    with UserCloud(folder, hardened=True) as cloud:
        use_real_vm_driver(cloud)
        cloud.open()
        (cloud.datastores / UPLOAD_FOLDER).mkdir()
        TMPDIR_LINK.parent.mkdir()
        TMPDIR_LINK.symlink_to(cloud.datastores / UPLOAD_FOLDER)
        yield cloud


@pytest.fixture(scope="module")
def web(cloud):
    """Serve HTTP on port 80, trusted HTTPS on 443, and HTTPS with an unknown certificate on 444."""
    # A route, because the front-end's own addresses are closed.
    sh(f"ip route add local {PUBLIC} dev lo; ip route add local 12.0.0.1 dev lo")
    servers = []
    for port, certificate in ((80, ""), (443, "trusted.pem"), (444, "unknown.pem")):
        server = http.server.ThreadingHTTPServer(("", port), Handler)
        server.answers = servers[0].answers if servers else {}
        server.reached = servers[0].reached if servers else []
        if certificate:
            file = cloud.folder / certificate
            sh(
                f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={port} -keyout {file}.key"
                f" -addext subjectAltName=IP:{PUBLIC} -out {file} 2>/dev/null"
            )
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(file, f"{file}.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        servers.append(server)
    yield servers[0]
    for server in servers:
        server.shutdown()


def disk(cloud, disk_format, content=OWN_BYTES):
    """Return the bytes of a disk file with this content."""
    (cloud.folder / "content").write_bytes(content)
    sh(f"cd {cloud.folder}; qemu-img convert -f raw -O {disk_format} content disk")
    return (cloud.folder / "disk").read_bytes()


def overlay(cloud, options="-b marker -F raw"):
    """Return the bytes of a qcow2 file that refers to the marker file."""
    options = options.replace("marker", str(cloud.folder / "marker"))
    sh(f"cd {cloud.folder}; qemu-img create -q -f qcow2 {options} disk 1M")
    return (cloud.folder / "disk").read_bytes()


def upload(content):
    file = TMPDIR_LINK / secrets.token_hex(16)
    file.write_bytes(content)
    return str(file)


def settled(cloud, image_id):
    cloud.wait("image", image_id, "STATE", lambda state: state in (READY, ERROR))
    return cloud.info("image", image_id)


def imported(cloud, path="", datastore=ON_DISK_DS, **attributes):
    """Import an image as the user, and return its XML. A refusal raises ``OneError``."""
    template = {"NAME": secrets.token_hex(4), **({"PATH": path} if path else {}), **attributes}
    image = settled(cloud, cloud.call("image.allocate", template, datastore, False))
    if image.findtext("STATE") == ERROR:
        raise OneError(image.findtext("TEMPLATE/ERROR"), "")
    return image


def content_of(cloud, image):
    """Return what a guest reads from an image."""
    copy = cloud.folder / "read"
    sh(f"qemu-img convert -f {image.findtext('FORMAT')} -O raw {image.findtext('SOURCE')} {copy}")
    return copy.read_bytes()


@functools.cache
def datastore_with(cloud, driver):
    template = f"NAME={driver} DS_MAD=fs TM_MAD=local DRIVER={driver}"
    datastore_id = cloud.oned.call("one.datastore.allocate", template, -1)
    cloud.wait("datastore", datastore_id, "TOTAL_MB", lambda size: size != "0")
    return datastore_id


@pytest.mark.parametrize("disk_format", ["raw", "qcow2", "vmdk", "vdi", "vhdx", "vpc"])
def test_upload_of_each_known_format_is_imported_once(cloud, disk_format):
    path = upload(lzma.compress(disk(cloud, disk_format), preset=0))
    image = imported(cloud, path)
    assert content_of(cloud, image)[:MIB] == OWN_BYTES
    assert image.findtext("FORMAT") == ("raw" if disk_format == "raw" else "qcow2")
    assert not Path(path).exists()
    assert not list(TMPDIR_LINK.glob("import.*"))


def test_context_file_is_stored_as_it_is(cloud):
    content = gzip.compress(overlay(cloud))
    image = imported(cloud, upload(content), FILES_DS, TYPE="CONTEXT")
    assert Path(image.findtext("SOURCE")).read_bytes() == content


def tar_archive():
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(tarfile.TarInfo("disk"))
    return archive.getvalue()


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_file_that_refers_to_others_is_refused(cloud, web, pack):
    """The server first shows a harmless disk, so that only ``cp`` can refuse the download."""
    descriptor = f'version=1\ncreateType="monolithicFlat"\nRW 2048 FLAT "{cloud.folder}/marker" 0\n'
    files = [
        overlay(cloud),
        overlay(cloud, "-o data_file=marker.data"),
        descriptor.encode(),
        tar_archive(),
    ]
    for content in files:
        web.answers["/disk"] = [disk(cloud, "qcow2"), pack(content)]
        for path in (upload(pack(content)), f"http://{PUBLIC}/disk"):
            with pytest.raises(OneError, match=r"refers to other files|tar archive"):
                imported(cloud, path)


def test_disk_inside_a_disk_stays_data_in_a_datastore_that_converts(cloud):
    inner = overlay(cloud).ljust(MIB, b"\0")
    image = imported(cloud, upload(disk(cloud, "qcow2", inner)), datastore_with(cloud, "raw"))
    assert (image.findtext("FORMAT"), content_of(cloud, image)) == ("raw", inner)


def test_user_names_no_file_but_an_upload(cloud):
    others = cloud.info("image", 0).findtext("SOURCE")
    link = TMPDIR_LINK / secrets.token_hex(16)
    link.symlink_to(cloud.folder / "marker")
    for path in (str(cloud.folder / "marker"), others, str(link), "ssh://front:/etc/hostname"):
        with pytest.raises(OneError):
            imported(cloud, path)


def test_download_needs_a_trusted_certificate_and_the_right_checksum(cloud, web):
    web.answers["/disk"] = [OWN_BYTES]
    checksum = hashlib.md5(OWN_BYTES, usedforsecurity=False).hexdigest()
    assert content_of(cloud, imported(cloud, f"https://{PUBLIC}/disk", MD5=checksum)) == OWN_BYTES
    with pytest.raises(OneError, match="checksum"):
        imported(cloud, f"https://{PUBLIC}/disk", MD5="0" * 32)
    with pytest.raises(OneError, match="CERTIFICATE_VERIFY_FAILED"):
        cloud.oned.call("one.image.allocate", f'NAME=a PATH="https://{PUBLIC}:444/disk"', 1, False)


@pytest.mark.parametrize("host", ["localhost", "front", "12.0.0.1"])
def test_download_does_not_reach_the_site(cloud, web, host):
    web.reached.clear()
    web.answers["/inside"] = [MARKER]
    web.answers["/disk"] = [OWN_BYTES, f"http://{host}/inside"]
    for url in (f"http://{host}/inside", f"http://{PUBLIC}/disk", f"http://{PUBLIC}/disk"):
        with pytest.raises(OneError, match=r"opennebula\.image_sources"):
            imported(cloud, url)
    assert set(web.reached) == {PUBLIC}


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_source_cannot_grow_after_the_quota_was_charged(cloud, web, pack):
    web.answers["/disk"] = [OWN_BYTES, pack(bytes(40 * MIB))]
    with pytest.raises(OneError, match="larger than the image's SIZE"):
        imported(cloud, f"http://{PUBLIC}/disk")


def written_by_guest(cloud, datastore=ON_DISK_DS):
    """Return a raw image and its content, which looks like an overlay of the marker file."""
    image = imported(cloud, upload(OWN_BYTES), datastore)
    content = overlay(cloud).ljust(MIB, b"\0")
    Path(image.findtext("SOURCE")).write_bytes(content)
    return image, content


def test_clone_keeps_the_bytes_of_a_raw_disk(cloud):
    image, content = written_by_guest(cloud, datastore_with(cloud, "raw"))
    target = datastore_with(cloud, "qcow2")
    clone = settled(cloud, cloud.call("image.clone", int(image.findtext("ID")), "clone", target))
    assert content_of(cloud, clone) == content


def test_dependent_image_from_before_the_check_is_not_cloned(cloud):
    image = imported(cloud, upload(disk(cloud, "qcow2")))
    Path(image.findtext("SOURCE")).write_bytes(overlay(cloud))
    target = datastore_with(cloud, "raw")
    clone = settled(cloud, cloud.call("image.clone", int(image.findtext("ID")), "old", target))
    assert "refers to other files" in clone.findtext("TEMPLATE/ERROR")


def test_own_appliance_keeps_the_bytes_of_a_raw_disk(cloud):
    image, content = written_by_guest(cloud)
    template = {"NAME": "own", "TYPE": "IMAGE", "ORIGIN_ID": image.findtext("ID")}
    appliance = cloud.call("marketapp.allocate", template, cloud.market)
    cloud.wait("marketapp", appliance, "STATE", READY)
    copy = imported(cloud, datastore=datastore_with(cloud, "qcow2"), FROM_APP=str(appliance))
    assert content_of(cloud, copy) == content


@pytest.fixture(scope="module")
def stopped_vm(cloud):
    """Return a powered-off VM on node1, and what its guest has written to its raw disk."""
    cloud.add_disks(1, 64)
    cloud.oned.call("one.datastore.update", SYSTEM_DS, "TM_MAD=local", 1)
    image, content = written_by_guest(cloud, datastore_with(cloud, "raw"))
    template = {
        "CPU": "0.1",
        "MEMORY": "32",
        "DISK": {"IMAGE_ID": image.findtext("ID"), "SIZE": "2"},
        "NIC": {"NETWORK": "public", "NETWORK_UNAME": "oneadmin"},
    }
    vm_id = cloud.call("vm.allocate", template, True)
    cloud.oned.call("one.vm.deploy", vm_id, 0, False, SYSTEM_DS, "")
    cloud.wait("vm", vm_id, "LCM_STATE", "3")
    cloud.call("vm.action", "poweroff", vm_id)
    cloud.wait("vm", vm_id, "STATE", "8")
    return vm_id, content


def disk_on_host(cloud, vm_id):
    return subprocess.check_output(["ssh", "node1", f"cat {cloud.datastores}/0/{vm_id}/disk.0"])


def test_raw_disk_is_enlarged_as_raw(cloud, stopped_vm):
    vm_id, content = stopped_vm
    assert disk_on_host(cloud, vm_id) == content.ljust(2 * MIB, b"\0")
    cloud.call("vm.diskresize", vm_id, 0, "3")
    cloud.wait("vm", vm_id, "STATE", "8")
    assert disk_on_host(cloud, vm_id) == content.ljust(3 * MIB, b"\0")


def test_saved_raw_disk_is_a_raw_image_with_its_own_bytes(cloud, stopped_vm):
    vm_id, _content = stopped_vm
    image_id = cloud.call("vm.disksaveas", vm_id, 0, "saved", "", -1)
    cloud.wait("vm", vm_id, "STATE", "8")
    image = settled(cloud, image_id)
    assert (image.findtext("STATE"), image.findtext("FORMAT")) == (READY, "raw")
    assert content_of(cloud, image) == disk_on_host(cloud, vm_id)


def test_user_restores_a_backup_with_the_bytes_of_the_raw_disk(cloud, stopped_vm):
    vm_id, _content = stopped_vm
    template = "NAME=rsync TYPE=BACKUP_DS DS_MAD=rsync TM_MAD=- RSYNC_HOST=front RSYNC_USER=root"
    backups = cloud.oned.call("one.datastore.allocate", template, -1)
    cloud.wait("datastore", backups, "TOTAL_MB", lambda size: size != "0")
    cloud.oned.call("one.vm.backup", vm_id, backups, False)
    cloud.wait("vm", vm_id, "STATE", "8")
    vm = cloud.info("vm", vm_id)
    backup = vm.findtext("BACKUPS/BACKUP_IDS/ID")
    assert backup, vm.findtext("USER_TEMPLATE/ERROR")
    options = ("--datastore", str(ON_DISK_DS), "--name", "restored", "--no_ip")
    cloud.cli("oneimage", "restore", backup, *options)

    def restored():
        images = cloud.oned.info("one.imagepool.info", -2, -1, -1)
        return images.findtext("IMAGE[NAME='restored-disk-0']/ID")

    until("the image exists", restored)
    image = settled(cloud, int(restored()))
    assert (image.findtext("UNAME"), image.findtext("TEMPLATE/ERROR")) == ("ada", None)
    assert content_of(cloud, image) == disk_on_host(cloud, vm_id)
    cloud.cli("onetemplate", "instantiate", "restored", "--hold")
    subprocess.run(["ssh", "node1", "rm -r /run/lock/one/b2ct-formats"], check=True)
    cloud.oned.call("one.vm.restore", vm_id, int(backup), -1, -1)
    cloud.wait("vm", vm_id, "STATE", "8")
    assert cloud.info("vm", vm_id).findtext("USER_TEMPLATE/ERROR") is None
    record = f"/run/lock/one/b2ct-formats/{vm_id}.disk.0"
    assert subprocess.check_output(["ssh", "node1", "readlink", record]) == b"raw\n"


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
