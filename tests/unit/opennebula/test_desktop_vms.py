"""`b2ct vm import` and `b2ct vm export`, with the real qemu-img and the double of oned."""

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
from tests.support.doubles.oned import attributes as at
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


class Cloud:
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

    def load(self, progress=silent, limit_s=LONG_TIMEOUT_S, **options):
        with self.transfer("import-pc", progress, limit_s) as transfer:
            return import_vm(transfer, ImportRequest("pc", [self.ova], **options))

    def export(self, name, *only, progress=silent):
        with self.transfer("export-0", progress) as transfer:
            return export_vm(transfer, 0, self.folder / name, only)

    def names(self, kind="image"):
        return [one["name"] for one in self.world.pool(kind).values() if not one.get("gone")]

    def content(self, image):
        return raw_content_of(self.files / str(image), "qcow2", self.folder)

    def machine(self, more=""):
        """Make machine 0 with a raw disk, and switch it off."""
        (self.folder / "raw").write_bytes(disk_content(5))
        self.call("one.image.allocate", f'NAME="raw"\nPATH="{self.folder}/raw"', 1)
        self.call("one.vm.allocate", f"CPU=1\nMEMORY=64\nDISK=[IMAGE_ID=0]\n{more}")
        self.switch_off()

    def switch_off(self):
        until("it runs", lambda: "<LCM_STATE>3<" in self.call("one.vm.info", 0))
        self.call("one.vm.action", "poweroff", 0)
        until("it is off", lambda: "<STATE>8<" in self.call("one.vm.info", 0))

    def site(self):
        site = self.folder / "site"
        (site / "group_vars").mkdir(parents=True, exist_ok=True)
        (site / "site.yml").write_text(BASE)
        keys = ("endpoint", "auth_file", "copy_folder")
        values = {f"opennebula_objects_{key}": getattr(self.front, key) for key in keys}
        values |= {"ansible_connection": "local", "ansible_become": False}
        (site / "group_vars/all.yml").write_text(json.dumps(values))
        return str(site)

    def b2ct(self, verb, *words, code=0):
        done = CliRunner().invoke(main, ["vm", verb, self.site(), *map(str, words)])
        assert done.exit_code == code, done.output
        return done.output if code else done.stdout


@pytest.fixture
def cloud(tmp_path):
    (tmp_path / "auth").write_text("oneadmin:correct-horse\n")
    with Oned(tmp_path / "auth") as oned:
        one = Cloud(oned, tmp_path)
        yield one
        assert list(one.copies.iterdir()) == []


def test_there_and_back_and_there_again(cloud, tmp_path):
    text = cloud.b2ct("import", cloud.ova, "--memory", "1GiB")
    assert "4 processors, 1024 MiB, UEFI, 1 NIC, clock in local time" in text
    assert [cloud.content(0), cloud.content(1)] == [disk_content(1), disk_content(2)]
    template = cloud.world.get("template", 0)["template"]
    assert at.get(template, "CPU_MODEL") == {"MODEL": "host-passthrough"}
    assert "virtio" not in str(template)
    assert at.get(template, "OS").items() >= {"SD_DISK_BUS": "sata", "FIRMWARE": "UEFI"}.items()
    assert [one["DEV_PREFIX"] for one in at.get_all(template, "DISK")] == ["hd", "hd"]
    assert at.get(template, "OS")["MACHINE"] == "q35"
    assert at.get(template, "CONTEXT")["DEV_PREFIX"] == "hd"
    assert at.get(template, "NIC") == {"NETWORK_ID": "0", "MODEL": "e1000e"}

    cloud.call("one.template.instantiate", 0, "my pc")
    out = tmp_path / "out.ova"
    assert "onevm poweroff 0" in cloud.b2ct("export", "my pc", "-o", out, code=2)
    cloud.switch_off()
    make_disk(tmp_path / "written.qcow2", disk_content(3)).rename(cloud.files / "0.1")
    assert "Wrote VM 0, my pc" in cloud.b2ct("export", 0, "-o", out)
    assert "add --consent" in cloud.b2ct("export", 0, "-o", out, code=2)
    assert "does not tell the format" in cloud.b2ct("export", 0, "-o", tmp_path / "x", code=2)
    assert out.stat().st_mode & 0o777 == 0o600
    assert cloud.names() == ["pc", "pc-disk2"]
    listed = subprocess.check_output(["tar", "-xvf", out], cwd=tmp_path, text=True)
    assert listed.split() == ["machine.ovf", "machine.mf", "disk1.vmdk", "disk2.vmdk"]
    assert (tmp_path / "disk1.vmdk").read_bytes().endswith(bytes(512))
    subprocess.run(["sha256sum", "--strict", "-c", "machine.mf"], cwd=tmp_path, check=True)

    again = json.loads(cloud.b2ct("import", out, "--json", "--no-network"))
    assert Hardware(**again["hardware"]) == Hardware(4, 1024, True, False, 0)
    assert [cloud.content(one["id"]) for one in again["disks"]] == [
        disk_content(1),
        disk_content(3),
    ]


def test_options_and_an_older_release(cloud):
    cloud.oned.version = "6.10.5"
    cloud.load(owner="anna", persistent=True, virtio=True, cpu_model="EPYC")
    template = cloud.world.get("template", 0)
    image = cloud.world.get("image", 1)
    assert (template["uid"], image["uid"], image["gid"], image["persistent"]) == (2, 2, 1, True)
    assert at.get(template["template"], "CPU_MODEL") == {"MODEL": "EPYC"}
    assert at.get(template["template"], "NIC")["MODEL"] == "virtio"
    assert at.get(template["template"], "OS")["FIRMWARE"].startswith("/usr/share/OVMF/")
    with pytest.raises(B2ctError, match="anna already has the template 'pc'"):
        cloud.load(owner="anna")


def test_refusals_come_before_any_work(cloud):
    cloud.call("one.vn.allocate", NETWORK.replace('NAME="', 'NAME="other-', 1), -1)
    cloud.call("one.image.allocate", 'NAME="pc-disk2"\nSIZE=1', 1)
    for options, words in (
        ({}, "several virtual networks"),
        ({"owner": "ana"}, "no user 'ana'"),
        ({"datastore": "system"}, "no datastore for images"),
        ({"networks": ["1"]}, "already has the image 'pc-disk2'"),
    ):
        with pytest.raises(B2ctError, match=words):
            cloud.load(lambda *_: pytest.fail("it has begun"), **options)
    assert cloud.names() == ["pc-disk2"]


@pytest.mark.parametrize("name", ["", 'a"b', "a\nb", "a ", "b2ct-export-1-part0", "ä" * 51])
def test_a_bad_name(name):
    with pytest.raises(B2ctError, match="cannot be the name"):
        ImportRequest(name, [])


@pytest.mark.parametrize(
    ("method", "after"), [("image.allocate", 1), ("image.rename", 1), ("template.chown", 0)]
)
def test_a_refusal_half_way_leaves_nothing(cloud, method, after):
    cloud.oned.faults.append(Fault(f"one.{method}", "refuse", after=after))
    with pytest.raises(B2ctError, match="does not want to"):
        cloud.load(owner="anna")
    assert cloud.names() == cloud.names("template") == []


def test_ctrl_c_during_the_second_upload(cloud):
    def progress(what, *_):
        if what.startswith("uploading 'b.vmdk'"):
            assert cloud.names() == ["b2ct-import-pc-part1"]
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        cloud.load(progress)
    assert cloud.names() == []


def test_two_admins_a_kill_and_the_next_run(cloud):
    cloud.call("one.image.allocate", 'NAME="b2ct-import-pc-part1-part1"\nSIZE=1', 1)
    cloud.world.image_delay = 1e6
    argv = [sys.executable, "-c", "from b2ct.cli import main; main()", "vm", "import"]
    with subprocess.Popen([*argv, cloud.site(), cloud.ova]) as first:
        try:
            until("it has an image", lambda: len(cloud.names()) == 2)
            with pytest.raises(B2ctError, match="another import of pc is running"):
                cloud.load()
            assert len(cloud.names()) == 2
        finally:
            first.kill()
    until("its copy is removed", lambda: not list(cloud.copies.iterdir()))
    with pytest.raises(B2ctError, match="still copying image 1 of an earlier run"):
        cloud.load(limit_s=0)
    cloud.world.image_delay = cloud.world.get("image", 1)["ready"] = 0
    cloud.load()
    assert cloud.names() == ["b2ct-import-pc-part1-part1", "pc", "pc-disk2"]


def test_opennebula_cannot_copy(cloud, monkeypatch):
    cloud.machine()
    monkeypatch.setattr(images, "image_state", lambda _: 5)
    (cloud.folder / "old.vdi").write_text("old")
    for run in (cloud.load, lambda: cloud.export("old.vdi")):
        with pytest.raises(B2ctError, match=r"OpenNebula cannot .*no space left"):
            run()
    assert (cloud.names(), (cloud.folder / "old.vdi").read_text()) == (["raw"], "old")


def test_the_front_end_cannot_take_the_file(cloud):
    cloud.front = replace(cloud.front, copy_folder=str(cloud.folder / "none"))
    with pytest.raises(B2ctError, match=r"front: cannot copy: .*No such file"):
        cloud.load()


def test_each_format_has_what_the_guest_wrote(cloud, tmp_path):
    """Even if that is a qcow2 file which refers to another."""
    cloud.machine('DISK=[TYPE="swap", SIZE=1]')
    disk = cloud.files / "0.0"
    qemu_img("create", "-f", "qcow2", "-b", tmp_path / "raw", "-F", "raw", disk)
    disk.write_bytes(content := disk.read_bytes().ljust(3 << 20, b"\0"))
    for kind in ("vmdk", "vdi", "vhdx", "qcow2"):
        assert cloud.export(f"my pc.{kind}").notes == ["disk 1 has the type SWAP, and is left out"]
        assert raw_content_of(tmp_path / f"my pc.{kind}", kind, tmp_path) == content
    assert b'SPARSE "my pc.vmdk"' in (tmp_path / "my pc.vmdk").read_bytes()
    cloud.world.get("image", 0)["format"] = "qcow2"
    with pytest.raises(B2ctError, match="disk 0 refers to other files"):
        cloud.export("other.vdi")


def test_no_disk_is_dropped_silently(cloud):
    cloud.machine('DISK=[IMAGE_ID=0]\nDISK=[TYPE="fs", SIZE=1]')
    for only, words in (
        ((), "disk 2 is volatile"),
        ((0, 1), "holds one disk"),
        ((7,), "no disk 7"),
    ):
        with pytest.raises(B2ctError, match=words):
            cloud.export("out.vdi", *only)
    assert [one.id for one in cloud.export("out.vdi", 1).disks] == [1]


def test_the_boot_disk_comes_first(cloud):
    cloud.machine('DISK=[IMAGE_ID=0]\nOS=[BOOT="nic0,disk1"]')
    assert [one.id for one in cloud.export("out.ova").disks] == [1, 0]


def test_the_owner_uses_the_machine_meanwhile(cloud):
    def progress(*_):
        cloud.call("one.vm.action", "resume", 0)
        cloud.switch_off()
        cloud.world.image_delay = cloud.world.get("image", 1)["ready"] = 0

    cloud.machine()
    cloud.world.image_delay = 1e6
    with pytest.raises(B2ctError, match="was started or changed"):
        cloud.export("out.vdi", progress=progress)
    assert (cloud.names(), list(cloud.folder.glob("*out.vdi*"))) == (["raw"], [])


def script(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def test_an_image_that_is_no_file_comes_through_the_drivers(cloud, tmp_path, monkeypatch):
    """The scripts answer like those of src/datastore_mad/remotes."""
    cloud.machine()
    cloud.world.get("image", 0)["source"] = "one/one-0"
    monkeypatch.setattr(transfers, "DRIVERS", str(tmp_path))
    script(
        tmp_path / "fs/export",
        "base64 -d | grep -q '^<DS_DRIVER_ACTION_DATA><IMAGE>.*</IMAGE><DATASTORE>' && echo"
        f' "<IMPORT_INFO><IMPORT_SOURCE><![CDATA[{tmp_path}/raw]]></IMPORT_SOURCE>'
        f'<MD5><![CDATA[$(md5sum {tmp_path}/raw | cut -c-32)]]></MD5></IMPORT_INFO>"',
    )
    with cloud.transfer("export-0") as transfer:
        image = transfer.oned.info("one.image.info", 0)
        script(tmp_path / "downloader.sh", 'cat "$2"')
        assert b"".join(transfer.download(image, "")) == disk_content(5)
        script(tmp_path / "downloader.sh", 'head -c 9 "$2"')
        with pytest.raises(B2ctError, match="has not delivered all of image 0"):
            list(transfer.download(image, ""))


def test_the_check_of_verify(cloud, tmp_path, monkeypatch):
    site = SimpleNamespace(with_role=lambda _: ["front"])
    job = SimpleNamespace(site=site, open=lambda *_: contextlib.nullcontext(cloud.hosts))

    def warnings():
        check(DirectOned("front", cloud.oned), job, (lines := []).append)
        return "".join(lines)

    with pytest.raises(pytest.skip.Exception):
        warnings()
    cloud.load()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    script(tmp_path / "bin/virsh", "echo \"<enum name='firmware'/>\"")
    with pytest.raises(AssertionError, match="need UEFI, which was not found on: front"):
        warnings()
    script(tmp_path / "bin/virsh", "echo '<value>efi</value>'")
    assert warnings() == ""
    cloud.call("one.image.delete", 1)
    cloud.call("one.image.allocate", 'NAME="b2ct-export-7-part0"\nSIZE=1', 1)
    assert "the template 'pc' needs the image '1'" in warnings()
    assert "oneimage delete 2" in warnings()


def test_a_vm_that_is_imported_into_ceph_needs_a_fitting_system_datastore(cloud):
    store = "NAME=rbd\nDS_MAD=ceph\nTM_MAD=ceph\nDISK_TYPE=RBD\nBRIDGE_LIST=node1"
    cloud.call("one.datastore.allocate", store, -1)
    cloud.b2ct("import", cloud.ova, "--datastore", "rbd")
    template = cloud.world.get("template", 0)["template"]
    assert at.get(template, "SCHED_DS_REQUIREMENTS") == 'TM_MAD = "ceph" | TM_MAD = "ssh"'
