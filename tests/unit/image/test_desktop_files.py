"""Test reading OVAs and disks of desktop hypervisors, with the real qemu-img."""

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

DISK_FORMATS = [
    ("vmdk", ""),
    ("vmdk", "subformat=streamOptimized"),
    ("vdi", ""),
    ("vdi", "static=on"),
    ("vhdx", "block_size=1M"),
    ("vhdx", "block_size=1M,subformat=fixed"),
    ("qcow2", ""),
]


@pytest.fixture(scope="module")
def ova_members(tmp_path_factory):
    return ova_files(tmp_path_factory.mktemp("ova"))


@pytest.fixture
def forbid_qemu_img(monkeypatch):
    """Fail the test if the code under test runs qemu-img."""
    monkeypatch.setattr(disks, "_run_qemu_img", lambda *_: pytest.fail("qemu-img got the file"))


@pytest.mark.parametrize(("disk_format", "options"), DISK_FORMATS)
def test_disk_content_is_read_regardless_of_file_name(tmp_path, disk_format, options):
    path = make_disk(tmp_path / f"a.{disk_format}", disk_content(1), options).rename(
        tmp_path / "-ä b:c,d.img"
    )
    assert read_vm_and_disks(path)[1] == [disk_content(1)]


@pytest.mark.parametrize(("disk_format", "options"), DISK_FORMATS)
def test_truncated_disk_is_refused(tmp_path, disk_format, options):
    content = random.Random(1).randbytes(2 * MIB)
    path = make_disk(tmp_path / f"a.{disk_format}", content, options)
    for size in (path.stat().st_size - 100_000, 200_000, 70):
        os.truncate(path, size)
        with pytest.raises(B2ctError, match="is damaged or incomplete"):
            read_vm_and_disks(path)


def test_vmdk_with_grain_directory_past_end_of_file_is_refused(tmp_path):
    """Byte 56 of the VMDK header holds the sector of the grain directory."""
    path = patch_file(make_disk(tmp_path / "a.vmdk", disk_content(1)), 56, struct.pack("<Q", 9000))
    with pytest.raises(B2ctError, match="is damaged or incomplete"):
        read_vm_and_disks(path)


def snapshot_disk(folder, disk_format):
    """Create a disk that has a backing file, and return its path."""
    parent = make_disk(folder / f"parent.{disk_format}", disk_content(1))
    qemu_img("create", "-f", disk_format, "-b", parent, "-F", disk_format, folder / "child")
    return folder / "child"


def split_vmdk(folder, subformat="twoGbMaxExtentSparse"):
    """Create a VMDK whose descriptor refers to separate extent files."""
    return make_disk(folder / "a.vmdk", disk_content(1), f"subformat={subformat}")


def vmdk_hiding_descriptor(folder):
    """Create a VMDK with zero capacity whose embedded descriptor refers to another file."""
    text = split_vmdk(folder).read_bytes() + b"\0"
    path = patch_file(
        patch_file(make_disk(folder / "b.vmdk", disk_content(2)), 512, text), 12, bytes(8)
    )
    assert raw_content_of(path, "vmdk", folder) == disk_content(1), "qemu-img reads the other file"
    return path


def differencing_vhdx(folder):
    """Create a VHDX whose metadata says that it has a parent."""
    path = make_disk(folder / "a.vhdx", disk_content(1), "block_size=1M")
    content = path.read_bytes()
    entry = content.index(UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le)
    (offset,) = struct.unpack_from("<I", content, entry + 16)
    return patch_file(path, content.index(b"metadata") + offset + 4, b"\2")


DISKS_WITH_REFERENCES = {
    "vmdk snapshot": lambda folder: snapshot_disk(folder, "vmdk"),
    "vmdk flat": lambda folder: split_vmdk(folder, "monolithicFlat"),
    "vmdk split": split_vmdk,
    "vmdk one part": lambda folder: split_vmdk(folder).with_name("a-s001.vmdk"),
    "vmdk without capacity": vmdk_hiding_descriptor,
    "vdi differencing": lambda folder: patch_file(
        make_disk(folder / "a.vdi", disk_content(1)), 76, b"\4"
    ),
    "vdi parent": lambda folder: patch_file(
        make_disk(folder / "a.vdi", disk_content(1)), 424, b"\1"
    ),
    "vhdx differencing": differencing_vhdx,
    "qcow2 backing file": lambda folder: snapshot_disk(folder, "qcow2"),
    "qcow2 data file": lambda folder: make_disk(
        folder / "a.qcow2", disk_content(1), f"data_file={folder}/data"
    ),
}


@pytest.mark.parametrize("case", DISKS_WITH_REFERENCES)
def test_disk_referring_to_other_files_is_refused_before_qemu_img_runs(
    tmp_path, ova_members, forbid_qemu_img, case
):
    path = DISKS_WITH_REFERENCES[case](tmp_path)
    for input_file in (
        path,
        pack_tar(tmp_path / "pc.ova", ova_members | {"a.vmdk": path.read_bytes()}),
    ):
        with pytest.raises(B2ctError, match="refers to other files") as error:
            read_vm_and_disks(input_file)
        assert "convert it to one file" in error.value.hint


@pytest.mark.parametrize("href", ["{}/c.vmdk", "file://{}/c.vmdk", "../c.vmdk", "c.vmdk", "link"])
def test_ova_referring_to_disk_outside_archive_is_refused(
    tmp_path, ova_members, forbid_qemu_img, href
):
    outside = make_disk(tmp_path / "c.vmdk", disk_content(3))
    ovf = OVF.replace("b.vmdk", href.format(tmp_path)).encode()
    with pytest.raises(B2ctError, match=r"refers to other files: .* is not a file in the archive"):
        read_vm_and_disks(
            pack_tar(tmp_path / "pc.ova", ova_members | {"pc.ovf": ovf, "link": outside})
        )


def test_disk_modified_while_being_read_is_refused(tmp_path, forbid_qemu_img):
    """The progress callback changes the file's modification time."""
    path = make_disk(tmp_path / "a.vdi", disk_content(1))
    with pytest.raises(B2ctError, match="was changed while it was read"):
        read_vm_and_disks(path, progress=lambda *_: os.utime(path, (1, 1)))


@pytest.mark.parametrize(("folder", "mode"), [("", "w"), ("./", "w"), ("my pc/", "w:gz")])
def test_ova_yields_hardware_and_disk_contents(tmp_path, ova_members, folder, mode):
    """The archive may be compressed, use a folder, or contain macOS's ``._`` metadata files."""
    members = {
        folder + name: content
        for name, content in (ova_members | {"._pc.ovf": b"of macOS"}).items()
    }
    vm, contents = read_vm_and_disks(pack_tar(tmp_path / "PC.OVA", members, mode))
    assert vm.hardware == Hardware(4, 1536, uefi=True, local_time=True, cards=1)
    assert contents == [disk_content(1), disk_content(2)]


def test_ova_with_gzipped_chunks_and_empty_disk_is_read(tmp_path, ova_members):
    """The first disk is gzipped and split in two. The second loses its file, so it is blank."""
    ovf = OVF.replace('"a.vmdk"', '"a%20b" ovf:compression="gzip" ovf:chunkSize="9000"')
    packed = gzip.compress(ova_members["a.vmdk"])
    parts = {"a b.000000000": packed[:9000], "a b.000000001": packed[9000:]}
    parts["pc.ovf"] = ovf.replace(' ovf:fileRef="f2"', "").encode()
    vm, contents = read_vm_and_disks(pack_tar(tmp_path / "pc.ova", parts))
    assert contents == [disk_content(1), bytes(2 * MIB)]
    assert vm.notes == ["'b.vmdk' is not a disk, and is left out"]


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"pc.mf": b"SHA1 (a.vmdk) = 00\r\n"}, "'a.vmdk' does not have the checksum"),
        ({"pc.mf": b"SHA2-256(pc.ovf)= 00"}, "'pc.ovf' does not have the checksum"),
        ({"pc.mf": b"\nwhat"}, "line 2 of 'pc.mf' is not a checksum"),
        ({"./a.vmdk": b""}, "twice"),
        ({"other.ovf": b""}, "this one has 2"),
        ({"a.vmdk": b"text"}, "is not a disk in the format"),
    ],
)
def test_ova_with_bad_checksum_or_members_is_refused(
    tmp_path, ova_members, forbid_qemu_img, overrides, message
):
    with pytest.raises(B2ctError, match=message):
        read_vm_and_disks(pack_tar(tmp_path / "pc.ova", ova_members | overrides))


def test_unusable_inputs_and_missing_temp_folder_are_reported(
    tmp_path, ova_members, forbid_qemu_img, monkeypatch
):
    ova = pack_tar(tmp_path / "pc.ova", ova_members)
    with pytest.raises(B2ctError, match="an OVA is a whole VM"):
        read_vm_and_disks(ova, ova)
    for size, message in ((9000, "unexpected end of data"), (0, "not a tar archive")):
        os.truncate(ova, size)
        with pytest.raises(B2ctError, match=message):
            read_vm_and_disks(ova)
    (tmp_path / "pc.ovf").write_text(OVF)
    os.mkfifo(tmp_path / "pipe")
    make_disk(tmp_path / "a.vdi", disk_content(1))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "none"))
    for name, message in (
        ("pc.ovf", "refers to"),
        ("pipe", "regular"),
        ("a.vdi", "cannot write to"),
    ):
        with pytest.raises(B2ctError, match=message):
            read_vm_and_disks(tmp_path / name)


@pytest.mark.parametrize(
    ("old", "new", "message"),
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
def test_invalid_ovf_is_refused(old, new, message):
    with pytest.raises(B2ctError, match=f"pc.ovf: .*{message}"):
        read_ovf(OVF.replace(old, new).encode(), "pc.ovf")


def test_ovf_hardware_comes_from_default_configuration():
    """Resource type 3 is the CPU count: 6 by default, 1 in another configuration, 9 at most."""
    options = '<Configuration ovf:id="s"/><Configuration ovf:id="m" ovf:default="true"/>'
    items = "".join(
        f"<Item ovf:{attribute}><ResourceType>3</ResourceType>"
        f"<VirtualQuantity>{count}</VirtualQuantity></Item>"
        for attribute, count in (
            ('configuration="m"', 6),
            ('configuration="s"', 1),
            ('bound="max"', 9),
        )
    )
    section = f"<DeploymentOptionSection>{options}</DeploymentOptionSection>"
    text = OVF.replace("<DiskS", f"{section}<DiskS").replace("<Ethernet", f"{items}<Ethernet")
    assert read_ovf(text.encode("utf-16"), "pc.ovf").hardware.cpus == 6


def test_vm_name_with_xml_characters_gives_valid_ovf():
    hardware = Hardware(3, 512, uefi=True, local_time=False, cards=2)
    text = write_ovf('"<Jörg> & co', hardware, [DiskFile("a.vmdk", MIB, 512)])
    assert read_ovf(text.encode(), "pc.ovf").hardware == hardware


@pytest.mark.parametrize(
    ("type_codes", "uefi"), [(["2700", "ef00"], True), (["ef02", "ef00"], False), (["8300"], False)]
)
def test_uefi_is_detected_from_partition_types(tmp_path, type_codes, uefi):
    """UEFI needs an EFI system partition (ef00) and no BIOS boot partition (ef02)."""
    raw = tmp_path / "raw"
    raw.write_bytes(bytes(4 * MIB))
    sgdisk_args = [arg for type_code in type_codes for arg in ("-n0:0:+64K", f"-t0:{type_code}")]
    subprocess.run(["/usr/sbin/sgdisk", *sgdisk_args, raw], check=True, capture_output=True)
    assert (
        read_vm_and_disks(make_disk(tmp_path / "a.vdi", raw.read_bytes()))[0].hardware.uefi is uefi
    )
