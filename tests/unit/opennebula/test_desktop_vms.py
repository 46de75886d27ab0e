"""``b2ct vm import`` and ``b2ct vm export``, with the real qemu-img and the oned mock."""

import contextlib
import json
import subprocess
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image.desktop.ovf import Hardware
from b2ct.opennebula.desktop import transfer as transfers
from b2ct.opennebula.desktop.exporting import export_vm
from b2ct.opennebula.desktop.importing import ImportRequest, import_vm
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.connection import Connection
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.checks.test_desktops import test_imported_templates as check
from iso_builder.progress import silent
from tests.support.doubles.oned import Fault, Oned, images
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned.direct import DirectOned
from tests.support.doubles.ssh_vms import NETWORK
from tests.support.media.desktops import (
    disk_content,
    make_disk,
    ova_files,
    pack_tar,
    qemu_img,
    raw_content_of,
)
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow


class DesktopCloud:
    """The oned mock with a local front-end, a host, a network, the user anna and an OVA file."""

    def __init__(self, oned, folder):
        self.oned = oned
        self.folder = folder
        self.world = oned.world
        self.files = folder / "datastore"
        self.copies = folder / "copies"
        self.files.mkdir()
        self.copies.mkdir()
        self.world.data["files"] = str(self.files)
        self.call = DirectOned("front", oned).call
        self.front = Frontend("front", oned.endpoint, str(folder / "auth"), "", str(self.copies))
        self.hosts = RemoteHosts(None, {"front": Connection("", local=True, become=False)}, folder)
        self.ova = pack_tar(folder / "pc.ova", ova_files(folder))
        self.call("one.host.allocate", "node1", "kvm", "kvm", -1)
        self.call("one.vn.allocate", NETWORK, -1)
        self.call("one.user.allocate", "anna", "a-password", "core", [1])

    def transfer(self, name, progress=silent, limit_s=LONG_TIMEOUT_S):
        return transfers.open_transfer(self.hosts, self.front, name, limit_s, progress)

    def import_ova(self, progress=silent, limit_s=LONG_TIMEOUT_S, **options):
        with self.transfer("import-pc", progress, limit_s) as transfer:
            return import_vm(transfer, ImportRequest("pc", [self.ova], **options))

    def export(self, file_name, *disk_ids, progress=silent):
        with self.transfer("export-0", progress) as transfer:
            return export_vm(transfer, 0, self.folder / file_name, disk_ids)

    def object_names(self, kind="image"):
        return [entry["name"] for entry in self.world.pool(kind).values() if not entry.get("gone")]

    def image_content(self, image_id):
        return raw_content_of(self.files / str(image_id), "qcow2", self.folder)

    def create_stopped_vm(self, extra_template=""):
        """Create VM 0 with a raw disk, and power it off."""
        (self.folder / "raw").write_bytes(disk_content(5))
        self.call("one.image.allocate", f'NAME="raw"\nPATH="{self.folder}/raw"', 1)
        self.call("one.vm.allocate", f"CPU=1\nMEMORY=64\nDISK=[IMAGE_ID=0]\n{extra_template}")
        self.switch_off()

    def switch_off(self):
        until("it runs", lambda: "<LCM_STATE>3<" in self.call("one.vm.info", 0))
        self.call("one.vm.action", "poweroff", 0)
        until("it is off", lambda: "<STATE>8<" in self.call("one.vm.info", 0))

    def site(self):
        """Write a site whose front-end is this workstation, and return its folder."""
        site = self.folder / "site"
        (site / "group_vars").mkdir(parents=True, exist_ok=True)
        (site / "site.yml").write_text(BASE)
        keys = ("endpoint", "auth_file", "copy_folder")
        values = {f"opennebula_objects_{key}": getattr(self.front, key) for key in keys}
        values |= {"ansible_connection": "local", "ansible_become": False}
        (site / "group_vars/all.yml").write_text(json.dumps(values))
        return str(site)

    def run_vm_command(self, verb, *arguments, code=0):
        """Run ``b2ct vm VERB``; return stdout, or all output if a failure is expected."""
        result = CliRunner().invoke(main, ["vm", verb, self.site(), *map(str, arguments)])
        assert result.exit_code == code, result.output
        return result.output if code else result.stdout


@pytest.fixture
def cloud(tmp_path):
    """Yield the cloud; afterwards assert that no temporary copy is left on the front-end."""
    (tmp_path / "auth").write_text("oneadmin:correct-horse\n")
    with Oned(tmp_path / "auth") as oned:
        harness = DesktopCloud(oned, tmp_path)
        yield harness
        assert list(harness.copies.iterdir()) == []


def test_ova_import_export_and_reimport_keep_hardware_and_disk_content(cloud, tmp_path):
    """Import an OVA with two disks, change the second in a VM, export it and import again.

    The export is refused for a running VM, an existing file and an unknown suffix.
    ``disk_content(n)`` is the nth test pattern.
    """
    output = cloud.run_vm_command("import", cloud.ova, "--memory", "1GiB")
    assert "4 processors, 1024 MiB, UEFI, 1 NIC, clock in local time" in output
    assert [cloud.image_content(0), cloud.image_content(1)] == [disk_content(1), disk_content(2)]
    template = cloud.world.get("template", 0)["template"]
    assert attrs.get(template, "CPU_MODEL") == {"MODEL": "host-passthrough"}
    assert "virtio" not in str(template)
    assert attrs.get(template, "OS").items() >= {"SD_DISK_BUS": "sata", "FIRMWARE": "UEFI"}.items()
    assert [disk["DEV_PREFIX"] for disk in attrs.get_all(template, "DISK")] == ["hd", "hd"]
    assert attrs.get(template, "OS")["MACHINE"] == "q35"
    assert attrs.get(template, "CONTEXT")["DEV_PREFIX"] == "hd"
    assert attrs.get(template, "NIC") == {"NETWORK_ID": "0", "MODEL": "e1000e"}

    cloud.call("one.template.instantiate", 0, "my pc")
    exported_ova = tmp_path / "out.ova"
    assert "onevm poweroff 0" in cloud.run_vm_command("export", "my pc", "-o", exported_ova, code=2)
    cloud.switch_off()
    make_disk(tmp_path / "written.qcow2", disk_content(3)).rename(cloud.files / "0.1")
    assert "Wrote VM 0, my pc" in cloud.run_vm_command("export", 0, "-o", exported_ova)
    assert "add --consent" in cloud.run_vm_command("export", 0, "-o", exported_ova, code=2)
    assert "does not tell the format" in cloud.run_vm_command(
        "export", 0, "-o", tmp_path / "x", code=2
    )
    assert exported_ova.stat().st_mode & 0o777 == 0o600
    assert cloud.object_names() == ["pc", "pc-disk2"]
    tar_listing = subprocess.check_output(["tar", "-xvf", exported_ova], cwd=tmp_path, text=True)
    assert tar_listing.split() == ["machine.ovf", "machine.mf", "disk1.vmdk", "disk2.vmdk"]
    assert (tmp_path / "disk1.vmdk").read_bytes().endswith(bytes(512))
    subprocess.run(["sha256sum", "--strict", "-c", "machine.mf"], cwd=tmp_path, check=True)

    reimported = json.loads(cloud.run_vm_command("import", exported_ova, "--json", "--no-network"))
    assert Hardware(**reimported["hardware"]) == Hardware(4, 1024, True, False, 0)
    assert [cloud.image_content(disk["id"]) for disk in reimported["disks"]] == [
        disk_content(1),
        disk_content(3),
    ]


def test_import_applies_owner_virtio_and_cpu_options_on_opennebula_6_10(cloud):
    """anna is user 2 in group 1. On 6.10, UEFI is given as the path of an OVMF file."""
    cloud.oned.version = "6.10.5"
    cloud.import_ova(owner="anna", persistent=True, virtio=True, cpu_model="EPYC")
    template = cloud.world.get("template", 0)
    image = cloud.world.get("image", 1)
    assert (template["uid"], image["uid"], image["gid"], image["persistent"]) == (2, 2, 1, True)
    assert attrs.get(template["template"], "CPU_MODEL") == {"MODEL": "EPYC"}
    assert attrs.get(template["template"], "NIC")["MODEL"] == "virtio"
    assert attrs.get(template["template"], "OS")["FIRMWARE"].startswith("/usr/share/OVMF/")
    with pytest.raises(B2ctError, match="anna already has the template 'pc'"):
        cloud.import_ova(owner="anna")


def test_invalid_import_is_refused_before_any_upload(cloud):
    """Any progress report would mean that the upload has begun, and fails the test."""
    cloud.call("one.vn.allocate", NETWORK.replace('NAME="', 'NAME="other-', 1), -1)
    cloud.call("one.image.allocate", 'NAME="pc-disk2"\nSIZE=1', 1)
    for options, message in (
        ({}, "several virtual networks"),
        ({"owner": "ana"}, "no user 'ana'"),
        ({"datastore": "system"}, "no datastore for images"),
        ({"networks": ["1"]}, "already has the image 'pc-disk2'"),
    ):
        with pytest.raises(B2ctError, match=message):
            cloud.import_ova(lambda *_: pytest.fail("it has begun"), **options)
    assert cloud.object_names() == ["pc-disk2"]


@pytest.mark.parametrize("name", ["", 'a"b', "a\nb", "a ", "b2ct-export-1-part0", "ä" * 51])
def test_invalid_import_name_is_refused(name):
    with pytest.raises(B2ctError, match="cannot be the name"):
        ImportRequest(name, [])


@pytest.mark.parametrize(
    ("method", "after"), [("image.allocate", 1), ("image.rename", 1), ("template.chown", 0)]
)
def test_import_that_oned_refuses_midway_leaves_no_image_or_template(cloud, method, after):
    """oned refuses ``method`` once it has succeeded ``after`` times."""
    cloud.oned.faults.append(Fault(f"one.{method}", "refuse", after=after))
    with pytest.raises(B2ctError, match="does not want to"):
        cloud.import_ova(owner="anna")
    assert cloud.object_names() == cloud.object_names("template") == []


def test_ctrl_c_during_the_second_upload_removes_the_first_image(cloud):
    def interrupt_second_upload(message, *_):
        if message.startswith("uploading 'b.vmdk'"):
            assert cloud.object_names() == ["b2ct-import-pc-part1"]
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        cloud.import_ova(interrupt_second_upload)
    assert cloud.object_names() == []


def test_concurrent_import_is_refused_and_a_killed_one_is_cleaned_up(cloud):
    """Image 0 belongs to an import with a similar name, and must survive the clean-up.

    ``image_delay`` keeps oned copying the first import's image, so a retry must wait for that to
    end.
    """
    cloud.call("one.image.allocate", 'NAME="b2ct-import-pc-part1-part1"\nSIZE=1', 1)
    cloud.world.image_delay = 1e6
    argv = [sys.executable, "-c", "from b2ct.cli import main; main()", "vm", "import"]
    with subprocess.Popen([*argv, cloud.site(), cloud.ova]) as first_import:
        try:
            until("it has an image", lambda: len(cloud.object_names()) == 2)
            with pytest.raises(B2ctError, match="another import of pc is running"):
                cloud.import_ova()
            assert len(cloud.object_names()) == 2
        finally:
            first_import.kill()
    until("its copy is removed", lambda: not list(cloud.copies.iterdir()))
    with pytest.raises(B2ctError, match="still copying image 1 of an earlier run"):
        cloud.import_ova(limit_s=0)
    cloud.world.image_delay = cloud.world.get("image", 1)["ready"] = 0
    cloud.import_ova()
    assert cloud.object_names() == ["b2ct-import-pc-part1-part1", "pc", "pc-disk2"]


def test_failed_image_copy_in_oned_leaves_no_image_and_keeps_old_export(cloud, monkeypatch):
    """Image state 5 is ERROR."""
    cloud.create_stopped_vm()
    monkeypatch.setattr(images, "image_state", lambda _: 5)
    (cloud.folder / "old.vdi").write_text("old")
    for operation in (cloud.import_ova, lambda: cloud.export("old.vdi")):
        with pytest.raises(B2ctError, match=r"OpenNebula cannot .*no space left"):
            operation()
    assert (cloud.object_names(), (cloud.folder / "old.vdi").read_text()) == (["raw"], "old")


def test_import_reports_a_missing_copy_folder_on_the_front_end(cloud):
    cloud.front = replace(cloud.front, copy_folder=str(cloud.folder / "none"))
    with pytest.raises(B2ctError, match=r"front: cannot copy: .*No such file"):
        cloud.import_ova()


def test_export_in_each_format_has_the_exact_bytes_that_the_guest_wrote(cloud, tmp_path):
    """The guest's raw disk looks like a qcow2 file with a backing file, which is not followed."""
    cloud.create_stopped_vm('DISK=[TYPE="swap", SIZE=1]')
    disk = cloud.files / "0.0"
    qemu_img("create", "-f", "qcow2", "-b", tmp_path / "raw", "-F", "raw", disk)
    disk.write_bytes(content := disk.read_bytes().ljust(3 << 20, b"\0"))
    for disk_format in ("vmdk", "vdi", "vhdx", "qcow2"):
        assert cloud.export(f"my pc.{disk_format}").notes == [
            "disk 1 has the type SWAP, and is left out"
        ]
        assert raw_content_of(tmp_path / f"my pc.{disk_format}", disk_format, tmp_path) == content
    assert b'SPARSE "my pc.vmdk"' in (tmp_path / "my pc.vmdk").read_bytes()
    cloud.world.get("image", 0)["format"] = "qcow2"
    with pytest.raises(B2ctError, match="disk 0 refers to other files"):
        cloud.export("other.vdi")


def test_export_refuses_to_drop_a_disk_unless_disks_are_selected(cloud):
    """The VM has two image disks and a volatile one, but a VDI file holds only one."""
    cloud.create_stopped_vm('DISK=[IMAGE_ID=0]\nDISK=[TYPE="fs", SIZE=1]')
    for disk_ids, message in (
        ((), "disk 2 is volatile"),
        ((0, 1), "holds one disk"),
        ((7,), "no disk 7"),
    ):
        with pytest.raises(B2ctError, match=message):
            cloud.export("out.vdi", *disk_ids)
    assert [disk.id for disk in cloud.export("out.vdi", 1).disks] == [1]


def test_export_puts_the_boot_disk_first(cloud):
    cloud.create_stopped_vm('DISK=[IMAGE_ID=0]\nOS=[BOOT="nic0,disk1"]')
    assert [disk.id for disk in cloud.export("out.ova").disks] == [1, 0]


def test_export_fails_and_cleans_up_if_the_vm_is_started_meanwhile(cloud):
    """While oned copies the disk, the progress callback starts and stops the VM."""

    def restart_vm(*_):
        cloud.call("one.vm.action", "resume", 0)
        cloud.switch_off()
        cloud.world.image_delay = cloud.world.get("image", 1)["ready"] = 0

    cloud.create_stopped_vm()
    cloud.world.image_delay = 1e6
    with pytest.raises(B2ctError, match="was started or changed"):
        cloud.export("out.vdi", progress=restart_vm)
    assert (cloud.object_names(), list(cloud.folder.glob("*out.vdi*"))) == (["raw"], [])


def write_script(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def test_non_file_image_is_downloaded_through_the_datastore_driver(cloud, tmp_path, monkeypatch):
    """The fake scripts answer like those in OpenNebula's src/datastore_mad/remotes."""
    cloud.create_stopped_vm()
    cloud.world.get("image", 0)["source"] = "one/one-0"
    monkeypatch.setattr(transfers, "DRIVERS", str(tmp_path))
    write_script(
        tmp_path / "fs/export",
        "base64 -d | grep -q '^<DS_DRIVER_ACTION_DATA><IMAGE>.*</IMAGE><DATASTORE>' && echo"
        f' "<IMPORT_INFO><IMPORT_SOURCE><![CDATA[{tmp_path}/raw]]></IMPORT_SOURCE>'
        f'<MD5><![CDATA[$(md5sum {tmp_path}/raw | cut -c-32)]]></MD5></IMPORT_INFO>"',
    )
    with cloud.transfer("export-0") as transfer:
        image = transfer.oned.info("one.image.info", 0)
        write_script(tmp_path / "downloader.sh", 'cat "$2"')
        assert b"".join(transfer.download(image, "")) == disk_content(5)
        write_script(tmp_path / "downloader.sh", 'head -c 9 "$2"')
        with pytest.raises(B2ctError, match="has not delivered all of image 0"):
            list(transfer.download(image, ""))


def test_verify_reports_missing_uefi_missing_images_and_leftover_copies(
    cloud, tmp_path, monkeypatch
):
    site = SimpleNamespace(with_role=lambda _: ["front"])
    job = SimpleNamespace(site=site, open=lambda *_: contextlib.nullcontext(cloud.hosts))

    def run_check():
        check(DirectOned("front", cloud.oned), job, (lines := []).append)
        return "".join(lines)

    with pytest.raises(pytest.skip.Exception):
        run_check()
    cloud.import_ova()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    write_script(tmp_path / "bin/virsh", "echo \"<enum name='firmware'/>\"")
    with pytest.raises(AssertionError, match="need UEFI, which was not found on: front"):
        run_check()
    write_script(tmp_path / "bin/virsh", "echo '<value>efi</value>'")
    assert run_check() == ""
    cloud.call("one.image.delete", 1)
    cloud.call("one.image.allocate", 'NAME="b2ct-export-7-part0"\nSIZE=1', 1)
    assert "the template 'pc' needs the image '1'" in run_check()
    assert "oneimage delete 2" in run_check()


def test_import_into_ceph_requires_a_compatible_system_datastore(cloud):
    """The new template must tell the scheduler which system datastores suit a Ceph image."""
    datastore_template = "NAME=rbd\nDS_MAD=ceph\nTM_MAD=ceph\nDISK_TYPE=RBD\nBRIDGE_LIST=node1"
    cloud.call("one.datastore.allocate", datastore_template, -1)
    cloud.run_vm_command("import", cloud.ova, "--datastore", "rbd")
    template = cloud.world.get("template", 0)["template"]
    assert attrs.get(template, "SCHED_DS_REQUIREMENTS") == 'TM_MAD = "ceph" | TM_MAD = "ssh"'
