"""The FAT reader agrees with mtools."""

from __future__ import annotations

import random
import subprocess

import pytest

from iso_builder.errors import MediaError
from iso_builder.fatedit import replace_files
from iso_builder.fatread import read_fat
from iso_builder.image import Image
from iso_builder.layouts import read_file

VOLUME_OFFSET = 3 * 2048


def make_fat_image(tmp_path, bits, size_kib):
    """Create an image with a FAT volume at an offset; return its path and the files in it."""
    image = tmp_path / "volume.img"
    argv = ["mkfs.vfat", "-F", str(bits), "-n", "TESTVOL", "-C", image, str(size_kib)]
    subprocess.run(argv, check=True, stdout=subprocess.DEVNULL)
    files = {
        "/README.TXT": b"short name\n",
        "/a long name, with spaces.conf": b"long\n" * 500,
        "/EFI/BOOT/grubx64.efi": random.Random(1).randbytes(50_001),
        "/EFI/BOOT/grub.cfg": b"menu\n" * 1000,
        "/empty": b"",
        "/ünïcode": b"u",
    }
    subprocess.run(["mmd", "-i", image, "::/EFI", "::/EFI/BOOT"], check=True)
    # Deleting a file between the writes leaves fragments and deleted (0xE5) entries.
    subprocess.run(["mcopy", "-i", image, "-", "::/hole"], input=bytes(9000), check=True)
    for index, (path, content) in enumerate(files.items()):
        argv = ["mcopy", "-i", image, "-", f"::{path}"]
        subprocess.run(argv, input=content, check=True, env={"LC_ALL": "C.UTF-8"})
        if index == 1:
            subprocess.run(["mdel", "-i", image, "::/hole"], check=True)
    padded_image = tmp_path / "whole.img"
    padded_image.write_bytes(bytes(VOLUME_OFFSET) + image.read_bytes())
    return padded_image, files


@pytest.mark.parametrize(("bits", "size_kib"), [(12, 2048), (16, 20 << 10), (32, 64 << 10)])
def test_reads_what_mtools_wrote(tmp_path, bits, size_kib):
    path, files = make_fat_image(tmp_path, bits, size_kib)
    with Image(path) as image:
        fat = read_fat(image, VOLUME_OFFSET)
        assert fat.bits == bits
        assert fat.label == "TESTVOL"
        assert set(fat.files) == set(files)
        for name, content in files.items():
            assert read_file(image, fat.files[name], len(content)) == content
        assert fat.find("/efi/boot/GRUB.CFG").size == 5000
        assert fat.find("/nothing") is None


@pytest.mark.parametrize(("bits", "size_kib"), [(12, 2048), (32, 64 << 10)])
def test_free_space_matches_mdir_and_replaced_file_reads_back(tmp_path, bits, size_kib):
    path, _ = make_fat_image(tmp_path, bits, size_kib)
    mdir_output = subprocess.run(
        ["mdir", "-i", f"{path}@@{VOLUME_OFFSET}", "::"], capture_output=True, text=True, check=True
    ).stdout
    free = int(
        "".join(char for char in mdir_output.splitlines()[-2].split("bytes")[0] if char.isdigit())
    )
    with Image(path) as image:
        fat = read_fat(image, VOLUME_OFFSET)
        assert fat.free == free
    with path.open("r+b") as handle:
        replace_files(handle.fileno(), fat, {"/EFI/BOOT/grub.cfg": b"new\n" * 3000}, 0)
    with Image(path) as image:
        after = read_fat(image, VOLUME_OFFSET)
        assert read_file(image, after.files["/EFI/BOOT/grub.cfg"], 1 << 20) == b"new\n" * 3000
        assert set(after.files) == set(fat.files)
    subprocess.run(
        ["fsck.vfat", "-n", _extract_volume(path)], check=True, stdout=subprocess.DEVNULL
    )


def _extract_volume(path):
    """Copy the FAT volume to its own file, without the offset, and return that file."""
    volume_file = path.with_name("alone.img")
    volume_file.write_bytes(path.read_bytes()[VOLUME_OFFSET:])
    return volume_file


def test_too_large_replacement_is_refused_and_changes_nothing(tmp_path):
    path, _ = make_fat_image(tmp_path, 12, 2048)
    before = path.read_bytes()
    with Image(path) as image:
        fat = read_fat(image, VOLUME_OFFSET)
    with path.open("r+b") as handle, pytest.raises(MediaError, match="free"):
        replace_files(handle.fileno(), fat, {"/EFI/BOOT/grub.cfg": bytes(4 << 20)}, 0)
    assert path.read_bytes() == before


def test_image_without_fat_volume_is_refused(tmp_path):
    path = tmp_path / "x"
    path.write_bytes(bytes(4096))
    with Image(path) as image, pytest.raises(MediaError, match="not a FAT volume"):
        read_fat(image, 0)


def test_directory_loop_is_refused(tmp_path):
    path, _ = make_fat_image(tmp_path, 12, 2048)
    raw = bytearray(path.read_bytes())
    # Point the entry EFI/BOOT at the first cluster of EFI, so that the folder contains itself.
    with Image(path) as image:
        fat = read_fat(image, VOLUME_OFFSET)
    efi_entry = raw.index(b"EFI        ", VOLUME_OFFSET)
    efi_cluster = raw[efi_entry + 26 : efi_entry + 28]
    boot_entry = raw.index(b"BOOT       ", efi_entry + 32)
    raw[boot_entry + 26 : boot_entry + 28] = efi_cluster
    path.write_bytes(raw)
    assert fat.files
    with Image(path) as image, pytest.raises(MediaError, match="circles"):
        read_fat(image, VOLUME_OFFSET)


@pytest.mark.parametrize(
    ("size", "reason"), [(0xFFFFFFF0, "larger than the whole"), (900_000, "ends before its file")]
)
def test_file_size_beyond_volume_or_cluster_chain_is_refused(tmp_path, size, reason):
    """Overwrite the size of grub.cfg, which is at byte 28 of its directory entry."""
    path, _ = make_fat_image(tmp_path, 12, 2048)
    raw = bytearray(path.read_bytes())
    entry = raw.index(b"GRUB    CFG", VOLUME_OFFSET)
    raw[entry + 28 : entry + 32] = size.to_bytes(4, "little")
    path.write_bytes(raw)
    with Image(path) as image, pytest.raises(MediaError, match=reason):
        read_fat(image, VOLUME_OFFSET)


def test_circular_cluster_chain_is_refused(tmp_path):
    """Make a file's first cluster point to itself, and enlarge the file to 20 MiB.

    A directory entry has the first cluster at byte 26 and the size at byte 28. The FAT follows the
    reserved sectors, whose count is at byte 14 of the volume.
    """
    path, _ = make_fat_image(tmp_path, 16, 20 << 10)
    raw = bytearray(path.read_bytes())
    entry = raw.index(b"GRUBX64 EFI", VOLUME_OFFSET)
    cluster = int.from_bytes(raw[entry + 26 : entry + 28], "little")
    fat_offset = VOLUME_OFFSET + 512 * int.from_bytes(
        raw[VOLUME_OFFSET + 14 : VOLUME_OFFSET + 16], "little"
    )
    raw[fat_offset + 2 * cluster : fat_offset + 2 * cluster + 2] = cluster.to_bytes(2, "little")
    raw[entry + 28 : entry + 32] = (20 << 20).to_bytes(4, "little")
    path.write_bytes(raw)
    with Image(path) as image, pytest.raises(MediaError, match="in circles"):
        read_fat(image, VOLUME_OFFSET)
