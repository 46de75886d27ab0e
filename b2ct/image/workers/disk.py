"""Write a system, read as a tar archive from standard input, into the disk disk.qcow2.

Usage: python -m b2ct.image.workers.disk FOLDER

It needs neither a loop device nor a mount. The first partition is for UEFI, the second one is the
root file system: cloud-init can enlarge only the last one. GRUB's code for BIOS is before them, in
the place where its boot sector looks for it.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from b2ct.image.store import DISK_FILE
from iso_builder.clock import media_time
from iso_builder.fat import FatTree
from iso_builder.key import PARTITION_OFFSET, write_key
from iso_builder.mbr import CODE_LIMIT, SECTOR, TYPE_LINUX, partition_entry
from iso_builder.sources import whole_file

#: The label of the root file system, by which GRUB and the kernel find it.
LABEL: Final = "b2ct-worker"
_DISK_BYTES: Final = 2 << 30
#: The offset of the second partition entry in the MBR.
_SECOND_ENTRY_OFFSET: Final = 446 + 16


def write_disk(tree: Path, disk: Path) -> None:
    """Write a system's file tree into a new raw disk that boots with UEFI and BIOS.

    ``write_key``, which also writes installer USB keys, creates the MBR and the EFI partition from
    ``boot/b2ct-efi``. That folder is then removed from ``tree``, and the rest becomes the ext4 root
    partition. GRUB's BIOS code goes right after the MBR.
    """
    efi_dir = tree / "boot/b2ct-efi"
    efi_files = {
        f"/{path.relative_to(efi_dir)}": whole_file(path)
        for path in efi_dir.rglob("*")
        if path.is_file()
    }
    disk.touch()
    geometry = write_key(
        disk,
        FatTree(efi_files),
        label="EFI",
        boot_code=(tree / "boot/grub/boot.img").read_bytes()[:CODE_LIMIT],
        active=False,
        timestamp=media_time(),
        slack=1 << 20,
        bits=16,
    )
    shutil.rmtree(efi_dir)
    root_start = PARTITION_OFFSET // SECTOR + geometry.total_sectors
    root_sectors = _DISK_BYTES // SECTOR - root_start
    grub_core = (tree / "boot/grub/core.img").read_bytes()
    assert SECTOR + len(grub_core) <= PARTITION_OFFSET
    with disk.open("r+b") as handle:
        handle.truncate(_DISK_BYTES)
        handle.seek(_SECOND_ENTRY_OFFSET)
        handle.write(
            partition_entry(kind=TYPE_LINUX, start=root_start, sectors=root_sectors, active=True)
        )
        handle.seek(SECTOR)
        handle.write(grub_core)
    # GRUB of Debian 12 cannot read a file system with the newest features.
    options = ["-t", "ext4", "-L", LABEL, "-O", "^metadata_csum_seed,^orphan_file"]
    extended_options = (
        f"offset={root_start * SECTOR},root_owner=0:0,lazy_itable_init=1,lazy_journal_init=1"
    )
    root_size = f"{root_sectors * SECTOR >> 10}k"
    _run("mke2fs", "-q", *options, "-d", str(tree), "-E", extended_options, str(disk), root_size)


def _run(*argv: str) -> None:
    subprocess.run(argv, check=True)


def main(folder: Path) -> None:
    """Read a tar archive from stdin, and write the qcow2 disk and its size into ``folder``."""
    with tempfile.TemporaryDirectory() as work:
        tree = Path(work, "tree")
        disk = Path(work, "disk.raw")
        tree.mkdir(mode=0o755)
        _run("tar", "-x", "--numeric-owner", "--xattrs", "--xattrs-include=*", "-C", str(tree),
             "--exclude=./dev/*")  # fmt: skip
        write_disk(tree, disk)
        _run("qemu-img", "convert", "-c", "-O", "qcow2", str(disk), str(folder / DISK_FILE))
    (folder / "unpacked").write_text(str(_DISK_BYTES), encoding="ascii")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]))
    except subprocess.CalledProcessError:
        raise SystemExit(1) from None  # the failed program has printed the reason
