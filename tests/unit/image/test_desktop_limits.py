"""Oversized OVAs and disks are refused without using much memory."""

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

READ_SCRIPT = (
    "import pathlib, sys; from b2ct.image.desktop import scratch, vm;"
    " files = scratch.scratch_files();"
    " vm.read_desktop_vm([pathlib.Path(sys.argv[1])], files.__enter__(), lambda *_: None)"
)
#: 16 MiB of zeros. Concatenated gzip streams count as one file, so this can be repeated.
GZIPPED_ZEROS = gzip.compress(bytes(16 * MIB))


@pytest.fixture(scope="module")
def ova_members(tmp_path_factory):
    return {
        name: content
        for name, content in ova_files(tmp_path_factory.mktemp("ova")).items()
        if not name.endswith(".mf")
    }


def tar_header(size=0, kind=tarfile.REGTYPE, name="a"):
    entry = tarfile.TarInfo(name)
    entry.size = size
    entry.type = kind
    return entry.tobuf(tarfile.GNU_FORMAT)


def sparse_tar_header(size):
    """Return the pax header of a sparse file that has no data but claims this size."""
    entry = tarfile.TarInfo("a")
    entry.pax_headers = {"GNU.sparse.map": "0,0", "GNU.sparse.size": str(size)}
    return entry.tobuf()


def tar_with_global_headers():
    """Return a tar archive with 40 global pax headers of 999 keys each."""
    key_sets = ({f"k{index}-{key}": "" for key in range(999)} for index in range(40))
    return b"".join(
        tarfile.TarInfo.create_pax_global_header(pax_keys) + tar_header() for pax_keys in key_sets
    )


def xz_with_huge_dictionary():
    """Return two xz streams, of which the second demands a 1.5 GiB dictionary."""
    second = bytearray(lzma.compress(bytes(20000), preset=0))
    second[16] = 37  # 1.5 GiB
    second[20:24] = struct.pack("<I", zlib.crc32(second[12:20]))
    return lzma.compress(tar_header(9000)) + second


OVERSIZED_ARCHIVES = {
    "later xz dictionary": (xz_with_huge_dictionary, "memory"),
    "long name": (lambda: gzip.compress(tar_header(1 << 30, b"L")) + GZIPPED_ZEROS * 64, "headers"),
    "pax header": (
        lambda: gzip.compress(tar_header(1 << 30, b"x")) + GZIPPED_ZEROS * 64,
        "headers",
    ),
    "chain of headers": (lambda: (tar_header(1, b"L") + bytes(512)) * 5000, "headers"),
    "global headers": (tar_with_global_headers, "headers"),
    "members": (lambda: gzip.compress(tar_header(kind=b"5") * 10_000) * 300, "2,000 files"),
    "large member": (
        lambda: gzip.compress(tar_header(64 << 30)) + GZIPPED_ZEROS * 64,
        "unpacks to",
    ),
    "sparse member": (lambda: sparse_tar_header(1 << 50), "unpacks to"),
    "xz dictionary": (
        lambda: b"\x5d\0\0\0\x40" + lzma.compress(tar_header(), lzma.FORMAT_ALONE)[5:],
        "memory",
    ),
}


@pytest.mark.parametrize("case", OVERSIZED_ARCHIVES)
def test_oversized_tar_archive_is_refused_within_300_mb(tmp_path, case):
    make_archive, cause = OVERSIZED_ARCHIVES[case]
    (tmp_path / "pc.ova").write_bytes(make_archive())
    error = refusal_in_300_mb(tmp_path, "pc.ova", code=READ_SCRIPT)
    assert "error: pc.ova" in error and cause in error and "hint: " in error


def edited_ovf(old, new):
    """Return the archive member pc.ovf, with ``old`` replaced once."""
    assert old in OVF
    return {"pc.ovf": OVF.replace(old, new, 1).encode()}


def ovf_with_disks(count):
    """Return the archive member pc.ovf, with ``count`` more disk items (resource type 17)."""
    item = "<Item><ResourceType>17</ResourceType><HostResource>/disk/d1</HostResource></Item>"
    return edited_ovf("<Ethernet", item * count + "<Ethernet")


def ovf_with_huge_disk():
    disk = '<Disk ovf:diskId="d2" ovf:capacity="1000000000000000"/>'
    return edited_ovf(re.search(r'<Disk [^>]*diskId="d2"[^>]*>', OVF)[0], disk)


def gzip_bomb_disk():
    """Return archive members with a gzipped disk that unpacks to 10 GiB of zeros."""
    return edited_ovf('"a.vmdk"', '"a.vmdk" ovf:compression="gzip"') | {
        "a.vmdk": GZIPPED_ZEROS * 640
    }


OVERSIZED_CONTENTS = {
    "disks": (lambda: ovf_with_disks(5000), "more than 64 disks"),
    "one file twice": (lambda: edited_ovf('"b.vmdk"', '"./a.vmdk"'), "as several disks"),
    "elements": (lambda: edited_ovf("<Ethernet", "<a/>" * 900_000 + "<Ethernet"), "elements"),
    "empty disk": (ovf_with_huge_disk, "16 TiB"),
    "compressed disk": (gzip_bomb_disk, "unpacks to"),
    "manifests": (lambda: {f"{index}.mf": b"\n" * 500_000 for index in range(9)}, "manifest"),
}


@pytest.mark.parametrize("case", OVERSIZED_CONTENTS)
def test_oversized_ova_contents_are_refused_within_300_mb(tmp_path, ova_members, case):
    make_members, cause = OVERSIZED_CONTENTS[case]
    pack_tar(tmp_path / "pc.ova", ova_members | make_members())
    error = refusal_in_300_mb(tmp_path, "pc.ova", code=READ_SCRIPT)
    assert "pc.ova" in error and cause in error and "hint: " in error


def test_disk_with_virtual_size_over_16_tib_is_refused(tmp_path):
    qemu_img("create", "-f", "qcow2", tmp_path / "a.qcow2", "100T")
    assert "16 TiB" in refusal_in_300_mb(tmp_path, "a.qcow2", code=READ_SCRIPT)


def test_vmdk_whose_grain_tables_repeat_one_block_is_refused(tmp_path):
    """All 65,536 table entries point to one 64 KiB block, so a tiny file unpacks to 4 GiB."""
    path = tmp_path / "a.vmdk"
    qemu_img("create", "-f", "vmdk", path, "4G")
    content = path.read_bytes()
    directory_sector, data_sector = struct.unpack_from("<QQ", content, 56)
    (table_sector,) = struct.unpack_from("<I", content, directory_sector * 512)
    patch_file(path, table_sector * 512, struct.pack("<I", data_sector) * (1 << 16))
    os.truncate(path, data_sector * 512 + (1 << 16))
    assert "unpacks to" in refusal_in_300_mb(tmp_path, "a.vmdk", code=READ_SCRIPT)


def test_qemu_img_runs_with_memory_and_cpu_limits(tmp_path, monkeypatch):
    """A wrapper around qemu-img logs the ulimits for data size and CPU time of each call."""
    disk = make_disk(tmp_path / "a.vdi", disk_content(1))
    program = tmp_path / "qemu-img"
    log = f'echo "$1 $(ulimit -d) $(ulimit -t)" >>{tmp_path}/log'
    program.write_text(f'#!/bin/sh\n{log}\nPATH="{os.environ["PATH"]}" exec qemu-img "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    read_vm_and_disks(disk)
    # Drop the last call, which the test helper itself makes.
    calls = (tmp_path / "log").read_text().splitlines()[:-1]
    assert len(calls) >= 3 and not [call for call in calls if "unlimited" in call]


@pytest.mark.parametrize("mode", ["w:gz", "w:bz2", "w:xz"])
def test_a_compressed_archive_with_many_files_is_read(tmp_path, ova_members, mode):
    extra_files = {f"{'ä' * 200}{index}": b"" for index in range(300)}
    assert read_vm_and_disks(pack_tar(tmp_path / "pc.ova", extra_files | ova_members, mode))[1] == [
        disk_content(1),
        disk_content(2),
    ]


@pytest.mark.parametrize("disk_format", ["qcow2", "vdi", "vhdx", "vmdk"])
def test_large_sparse_disk_is_accepted(tmp_path, disk_format):
    qemu_img("create", "-f", disk_format, tmp_path / "a", "40G")
    with (tmp_path / "a").open("rb") as file:
        assert Disk.checked(file, "a").size() == 40 << 30


def test_reading_compressed_archive_in_reverse_order_is_refused(tmp_path, monkeypatch):
    """Each backward seek in a compressed archive unpacks it again from the start."""
    monkeypatch.setattr(tar, "_BASE_ALLOWANCE_BYTES", 16 * MIB)
    parts = b"".join(tar_header(9000, name=f"d.{index}") + bytes(9216) for index in range(99))
    start = gzip.compress(tar_header(16 * MIB)) + GZIPPED_ZEROS
    (tmp_path / "pc.ova").write_bytes(start + gzip.compress(parts + bytes(1024)))
    with tar.open_untrusted_tar(tmp_path / "pc.ova") as archive:
        members = archive.getmembers()[1:]
        assert all(archive.extractfile(member).read() for member in members)
        with pytest.raises(B2ctError, match="out of order"):
            all(archive.extractfile(member).read() for member in reversed(members))
