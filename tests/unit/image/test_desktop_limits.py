"""OVAs and disks that are too large in some respect are refused, in little memory."""

import gzip
import lzma
import os
import re
import struct
import tarfile
import zlib

import pytest

from b2ct.errors import B2ctError
from b2ct.image.desktop import tar
from b2ct.image.desktop.disks import Disk
from tests.support.limited import refusal_in_300_mb
from tests.support.media.desktop_files import patch_file, read_vm_and_disks
from tests.support.media.desktops import (
    MIB,
    OVF,
    disk_content,
    make_disk,
    ova_files,
    pack_tar,
    qemu_img,
)

pytestmark = pytest.mark.integration

READ = (
    "import pathlib, sys; from b2ct.image.desktop import machine, scratch;"
    " files = scratch.scratch_files();"
    " machine.read_machine([pathlib.Path(sys.argv[1])], files.__enter__(), lambda *_: None)"
)
#: gzip files may follow each other, and count as one.
ZEROS = gzip.compress(bytes(16 * MIB))


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return {
        name: content
        for name, content in ova_files(tmp_path_factory.mktemp("ova")).items()
        if not name.endswith(".mf")
    }


def header(size=0, kind=tarfile.REGTYPE, name="a"):
    entry = tarfile.TarInfo(name)
    entry.size = size
    entry.type = kind
    return entry.tobuf(tarfile.GNU_FORMAT)


def sparse(size):
    entry = tarfile.TarInfo("a")
    entry.pax_headers = {"GNU.sparse.map": "0,0", "GNU.sparse.size": str(size)}
    return entry.tobuf()


def global_headers():
    keys = ({f"k{one}-{key}": "" for key in range(999)} for one in range(40))
    return b"".join(tarfile.TarInfo.create_pax_global_header(one) + header() for one in keys)


def later_dictionary():
    second = bytearray(lzma.compress(bytes(20000), preset=0))
    second[16] = 37  # 1.5 GiB
    second[20:24] = struct.pack("<I", zlib.crc32(second[12:20]))
    return lzma.compress(header(9000)) + second


ARCHIVES = {
    "later xz dictionary": (later_dictionary, "memory"),
    "long name": (lambda: gzip.compress(header(1 << 30, b"L")) + ZEROS * 64, "headers"),
    "pax header": (lambda: gzip.compress(header(1 << 30, b"x")) + ZEROS * 64, "headers"),
    "chain of headers": (lambda: (header(1, b"L") + bytes(512)) * 5000, "headers"),
    "global headers": (global_headers, "headers"),
    "members": (lambda: gzip.compress(header(kind=b"5") * 10_000) * 300, "2,000 files"),
    "large member": (lambda: gzip.compress(header(64 << 30)) + ZEROS * 64, "unpacks to"),
    "sparse member": (lambda: sparse(1 << 50), "unpacks to"),
    "xz dictionary": (
        lambda: b"\x5d\0\0\0\x40" + lzma.compress(header(), lzma.FORMAT_ALONE)[5:],
        "memory",
    ),
}


@pytest.mark.parametrize("case", ARCHIVES)
def test_an_archive_that_is_too_large(tmp_path, case):
    make, cause = ARCHIVES[case]
    (tmp_path / "pc.ova").write_bytes(make())
    told = refusal_in_300_mb(tmp_path, "pc.ova", code=READ)
    assert "error: pc.ova" in told and cause in told and "hint: " in told


def ovf(old, new):
    assert old in OVF
    return {"pc.ovf": OVF.replace(old, new, 1).encode()}


def disks(count):
    item = "<Item><ResourceType>17</ResourceType><HostResource>/disk/d1</HostResource></Item>"
    return ovf("<Ethernet", item * count + "<Ethernet")


def empty_disk():
    disk = '<Disk ovf:diskId="d2" ovf:capacity="1000000000000000"/>'
    return ovf(re.search(r'<Disk [^>]*diskId="d2"[^>]*>', OVF)[0], disk)


def packed_zeros():
    return ovf('"a.vmdk"', '"a.vmdk" ovf:compression="gzip"') | {"a.vmdk": ZEROS * 640}


CONTENTS = {
    "disks": (lambda: disks(5000), "more than 64 disks"),
    "one file twice": (lambda: ovf('"b.vmdk"', '"./a.vmdk"'), "as several disks"),
    "elements": (lambda: ovf("<Ethernet", "<a/>" * 900_000 + "<Ethernet"), "elements"),
    "empty disk": (empty_disk, "16 TiB"),
    "compressed disk": (packed_zeros, "unpacks to"),
    "manifests": (lambda: {f"{one}.mf": b"\n" * 500_000 for one in range(9)}, "manifest"),
}


@pytest.mark.parametrize("case", CONTENTS)
def test_contents_that_are_too_large(tmp_path, files, case):
    make, cause = CONTENTS[case]
    pack_tar(tmp_path / "pc.ova", files | make())
    told = refusal_in_300_mb(tmp_path, "pc.ova", code=READ)
    assert "pc.ova" in told and cause in told and "hint: " in told


def test_a_disk_that_claims_too_much(tmp_path):
    qemu_img("create", "-f", "qcow2", tmp_path / "a.qcow2", "100T")
    assert "16 TiB" in refusal_in_300_mb(tmp_path, "a.qcow2", code=READ)


def test_a_disk_whose_tables_repeat_one_block(tmp_path):
    path = tmp_path / "a.vmdk"
    qemu_img("create", "-f", "vmdk", path, "4G")
    content = path.read_bytes()
    first, end = struct.unpack_from("<QQ", content, 56)
    (table,) = struct.unpack_from("<I", content, first * 512)
    patch_file(path, table * 512, struct.pack("<I", end) * (1 << 16))
    os.truncate(path, end * 512 + (1 << 16))
    assert "unpacks to" in refusal_in_300_mb(tmp_path, "a.vmdk", code=READ)


def test_qemu_img_has_limits(tmp_path, monkeypatch):
    disk = make_disk(tmp_path / "a.vdi", disk_content(1))
    program = tmp_path / "qemu-img"
    log = f'echo "$1 $(ulimit -d) $(ulimit -t)" >>{tmp_path}/log'
    program.write_text(f'#!/bin/sh\n{log}\nPATH="{os.environ["PATH"]}" exec qemu-img "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    read_vm_and_disks(disk)
    # The last call is the test's own.
    calls = (tmp_path / "log").read_text().splitlines()[:-1]
    assert len(calls) >= 3 and not [one for one in calls if "unlimited" in one]


@pytest.mark.parametrize("mode", ["w:gz", "w:bz2", "w:xz"])
def test_a_compressed_archive_with_many_files_is_read(tmp_path, files, mode):
    more = {f"{'ä' * 200}{number}": b"" for number in range(300)}
    assert read_vm_and_disks(pack_tar(tmp_path / "pc.ova", more | files, mode))[1] == [
        disk_content(1),
        disk_content(2),
    ]


@pytest.mark.parametrize("kind", ["qcow2", "vdi", "vhdx", "vmdk"])
def test_a_large_disk_with_little_data_passes(tmp_path, kind):
    qemu_img("create", "-f", kind, tmp_path / "a", "40G")
    with (tmp_path / "a").open("rb") as file:
        assert Disk.checked(file, "a").size() == 40 << 30


def test_files_in_reverse_order_are_not_unpacked_again_and_again(tmp_path, monkeypatch):
    """Each step back in a compressed archive unpacks it from its beginning."""
    monkeypatch.setattr(tar, "_BASE_ALLOWANCE_BYTES", 16 * MIB)
    parts = b"".join(header(9000, name=f"d.{one}") + bytes(9216) for one in range(99))
    start = gzip.compress(header(16 * MIB)) + ZEROS
    (tmp_path / "pc.ova").write_bytes(start + gzip.compress(parts + bytes(1024)))
    with tar.open_untrusted_tar(tmp_path / "pc.ova") as archive:
        members = archive.getmembers()[1:]
        assert all(archive.extractfile(one).read() for one in members)
        with pytest.raises(B2ctError, match="out of order"):
            all(archive.extractfile(one).read() for one in reversed(members))
