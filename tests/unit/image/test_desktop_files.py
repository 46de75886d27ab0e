"""Reading the files of desktop programs, with the real qemu-img."""

import gzip
import os
import random
import struct
import subprocess
from uuid import UUID

import pytest

from b2ct.errors import B2ctError
from b2ct.image.desktop import disks
from b2ct.image.desktop.ovf import DiskFile, Hardware, read_ovf, write_ovf
from tests.support.media.desktop_files import patch_file, read_vm_and_disks
from tests.support.media.desktops import (
    MIB,
    OVF,
    disk_content,
    make_disk,
    ova_files,
    pack_tar,
    qemu_img,
    raw_content_of,
)

pytestmark = pytest.mark.integration

KINDS = [
    ("vmdk", ""),
    ("vmdk", "subformat=streamOptimized"),
    ("vdi", ""),
    ("vdi", "static=on"),
    ("vhdx", "block_size=1M"),
    ("vhdx", "block_size=1M,subformat=fixed"),
    ("qcow2", ""),
]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return ova_files(tmp_path_factory.mktemp("ova"))


@pytest.fixture
def no_qemu(monkeypatch):
    monkeypatch.setattr(disks, "_run_qemu_img", lambda *_: pytest.fail("qemu-img got the file"))


@pytest.mark.parametrize(("kind", "options"), KINDS)
def test_the_content_is_kept_whatever_the_name(tmp_path, kind, options):
    path = make_disk(tmp_path / f"a.{kind}", disk_content(1), options).rename(
        tmp_path / "-ä b:c,d.img"
    )
    assert read_vm_and_disks(path)[1] == [disk_content(1)]


@pytest.mark.parametrize(("kind", "options"), KINDS)
def test_a_file_that_was_cut_off(tmp_path, kind, options):
    content = random.Random(1).randbytes(2 * MIB)
    path = make_disk(tmp_path / f"a.{kind}", content, options)
    for size in (path.stat().st_size - 100_000, 200_000, 70):
        os.truncate(path, size)
        with pytest.raises(B2ctError, match="is damaged or incomplete"):
            read_vm_and_disks(path)


def test_a_vmdk_whose_directory_was_cut_off(tmp_path):
    path = patch_file(make_disk(tmp_path / "a.vmdk", disk_content(1)), 56, struct.pack("<Q", 9000))
    with pytest.raises(B2ctError, match="is damaged or incomplete"):
        read_vm_and_disks(path)


def child(folder, kind):
    parent = make_disk(folder / f"parent.{kind}", disk_content(1))
    qemu_img("create", "-f", kind, "-b", parent, "-F", kind, folder / "child")
    return folder / "child"


def split(folder, subformat="twoGbMaxExtentSparse"):
    return make_disk(folder / "a.vmdk", disk_content(1), f"subformat={subformat}")


def descriptor_behind_a_header(folder):
    text = split(folder).read_bytes() + b"\0"
    path = patch_file(
        patch_file(make_disk(folder / "b.vmdk", disk_content(2)), 512, text), 12, bytes(8)
    )
    assert raw_content_of(path, "vmdk", folder) == disk_content(1), "qemu-img reads the other file"
    return path


def differencing_vhdx(folder):
    path = make_disk(folder / "a.vhdx", disk_content(1), "block_size=1M")
    content = path.read_bytes()
    entry = content.index(UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le)
    (offset,) = struct.unpack_from("<I", content, entry + 16)
    return patch_file(path, content.index(b"metadata") + offset + 4, b"\2")


REFERRING = {
    "vmdk snapshot": lambda at: child(at, "vmdk"),
    "vmdk flat": lambda at: split(at, "monolithicFlat"),
    "vmdk split": split,
    "vmdk one part": lambda at: split(at).with_name("a-s001.vmdk"),
    "vmdk without capacity": descriptor_behind_a_header,
    "vdi differencing": lambda at: patch_file(make_disk(at / "a.vdi", disk_content(1)), 76, b"\4"),
    "vdi parent": lambda at: patch_file(make_disk(at / "a.vdi", disk_content(1)), 424, b"\1"),
    "vhdx differencing": differencing_vhdx,
    "qcow2 backing file": lambda at: child(at, "qcow2"),
    "qcow2 data file": lambda at: make_disk(
        at / "a.qcow2", disk_content(1), f"data_file={at}/data"
    ),
}


@pytest.mark.parametrize("case", REFERRING)
def test_a_reference_is_refused_before_qemu_img_runs(tmp_path, files, no_qemu, case):
    path = REFERRING[case](tmp_path)
    for one in (path, pack_tar(tmp_path / "pc.ova", files | {"a.vmdk": path.read_bytes()})):
        with pytest.raises(B2ctError, match="refers to other files") as error:
            read_vm_and_disks(one)
        assert "convert it to one file" in error.value.hint


@pytest.mark.parametrize("href", ["{}/c.vmdk", "file://{}/c.vmdk", "../c.vmdk", "c.vmdk", "link"])
def test_an_ova_with_a_disk_outside(tmp_path, files, no_qemu, href):
    outside = make_disk(tmp_path / "c.vmdk", disk_content(3))
    ovf = OVF.replace("b.vmdk", href.format(tmp_path)).encode()
    with pytest.raises(B2ctError, match=r"refers to other files: .* is not a file in the archive"):
        read_vm_and_disks(pack_tar(tmp_path / "pc.ova", files | {"pc.ovf": ovf, "link": outside}))


def test_a_file_that_is_written_meanwhile(tmp_path, no_qemu):
    path = make_disk(tmp_path / "a.vdi", disk_content(1))
    with pytest.raises(B2ctError, match="was changed while it was read"):
        read_vm_and_disks(path, progress=lambda *_: os.utime(path, (1, 1)))


@pytest.mark.parametrize(("folder", "mode"), [("", "w"), ("./", "w"), ("my pc/", "w:gz")])
def test_an_ova(tmp_path, files, folder, mode):
    named = {folder + name: one for name, one in (files | {"._pc.ovf": b"of macOS"}).items()}
    machine, contents = read_vm_and_disks(pack_tar(tmp_path / "PC.OVA", named, mode))
    assert machine.hardware == Hardware(4, 1536, uefi=True, local_time=True, cards=1)
    assert contents == [disk_content(1), disk_content(2)]


def test_compressed_chunks_and_an_empty_disk(tmp_path, files):
    ovf = OVF.replace('"a.vmdk"', '"a%20b" ovf:compression="gzip" ovf:chunkSize="9000"')
    packed = gzip.compress(files["a.vmdk"])
    parts = {"a b.000000000": packed[:9000], "a b.000000001": packed[9000:]}
    parts["pc.ovf"] = ovf.replace(' ovf:fileRef="f2"', "").encode()
    machine, contents = read_vm_and_disks(pack_tar(tmp_path / "pc.ova", parts))
    assert contents == [disk_content(1), bytes(2 * MIB)]
    assert machine.notes == ["'b.vmdk' is not a disk, and is left out"]


@pytest.mark.parametrize(
    ("more", "words"),
    [
        ({"pc.mf": b"SHA1 (a.vmdk) = 00\r\n"}, "'a.vmdk' does not have the checksum"),
        ({"pc.mf": b"SHA2-256(pc.ovf)= 00"}, "'pc.ovf' does not have the checksum"),
        ({"pc.mf": b"\nwhat"}, "line 2 of 'pc.mf' is not a checksum"),
        ({"./a.vmdk": b""}, "twice"),
        ({"other.ovf": b""}, "this one has 2"),
        ({"a.vmdk": b"text"}, "is not a disk in the format"),
    ],
)
def test_a_bad_archive(tmp_path, files, no_qemu, more, words):
    with pytest.raises(B2ctError, match=words):
        read_vm_and_disks(pack_tar(tmp_path / "pc.ova", files | more))


def test_other_files(tmp_path, files, no_qemu, monkeypatch):
    ova = pack_tar(tmp_path / "pc.ova", files)
    with pytest.raises(B2ctError, match="an OVA is a whole VM"):
        read_vm_and_disks(ova, ova)
    for size, words in ((9000, "unexpected end of data"), (0, "not a tar archive")):
        os.truncate(ova, size)
        with pytest.raises(B2ctError, match=words):
            read_vm_and_disks(ova)
    (tmp_path / "pc.ovf").write_text(OVF)
    os.mkfifo(tmp_path / "pipe")
    make_disk(tmp_path / "a.vdi", disk_content(1))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "none"))
    for name, words in (("pc.ovf", "refers to"), ("pipe", "regular"), ("a.vdi", "cannot write to")):
        with pytest.raises(B2ctError, match=words):
            read_vm_and_disks(tmp_path / name)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("<Envelope", "<!DOCTYPE Envelope><Envelope", "DOCTYPE"),
        ("</DiskSection>", "</Disks>", "mismatched tag: line 8"),
        ("</Envelope>", "<VirtualSystem/></Envelope>", "describes 2 VMs"),
        ('ovf:diskId="d2"', 'ovf:diskId="d2" ovf:parentRef="d1"', "refers to other files"),
        ('ovf:diskId="d2"', 'ovf:diskId="d1"', "described 2 times"),
        (">17<", ">15<", "has no disk"),
        ("1536", "1,5", "'1,5' is not a number"),
        ("MegaBytes", "pages", "not a unit"),
    ],
)
def test_a_bad_description(old, new, words):
    with pytest.raises(B2ctError, match=f"pc.ovf: .*{words}"):
        read_ovf(OVF.replace(old, new).encode(), "pc.ovf")


def test_the_default_configuration_counts():
    options = '<Configuration ovf:id="s"/><Configuration ovf:id="m" ovf:default="true"/>'
    items = "".join(
        f"<Item ovf:{which}><ResourceType>3</ResourceType>"
        f"<VirtualQuantity>{count}</VirtualQuantity></Item>"
        for which, count in (('configuration="m"', 6), ('configuration="s"', 1), ('bound="max"', 9))
    )
    section = f"<DeploymentOptionSection>{options}</DeploymentOptionSection>"
    text = OVF.replace("<DiskS", f"{section}<DiskS").replace("<Ethernet", f"{items}<Ethernet")
    assert read_ovf(text.encode("utf-16"), "pc.ovf").hardware.cpus == 6


def test_a_name_stays_text():
    hardware = Hardware(3, 512, uefi=True, local_time=False, cards=2)
    text = write_ovf('"<Jörg> & co', hardware, [DiskFile("a.vmdk", MIB, 512)])
    assert read_ovf(text.encode(), "pc.ovf").hardware == hardware


@pytest.mark.parametrize(
    ("types", "uefi"), [(["2700", "ef00"], True), (["ef02", "ef00"], False), (["8300"], False)]
)
def test_the_partitions_tell_the_firmware(tmp_path, types, uefi):
    raw = tmp_path / "raw"
    raw.write_bytes(bytes(4 * MIB))
    words = [word for kind in types for word in ("-n0:0:+64K", f"-t0:{kind}")]
    subprocess.run(["/usr/sbin/sgdisk", *words, raw], check=True, capture_output=True)
    assert (
        read_vm_and_disks(make_disk(tmp_path / "a.vdi", raw.read_bytes()))[0].hardware.uefi is uefi
    )
