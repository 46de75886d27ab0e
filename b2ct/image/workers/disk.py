"""Write a system, which arrives as a tar archive on standard input, into a disk: disk.qcow2.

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

from b2ct.image.store import DISK
from iso_builder.clock import media_time
from iso_builder.fat import FatTree
from iso_builder.key import PARTITION_OFFSET, write_key
from iso_builder.mbr import CODE_LIMIT, SECTOR, TYPE_LINUX, partition_entry
from iso_builder.sources import whole_file

#: The label of the root file system, by which GRUB and the kernel find it.
LABEL: Final = "b2ct-worker"
_SIZE: Final = 2 << 30
#: The place of the second partition in the MBR.
_SECOND_ENTRY: Final = 446 + 16


def write_disk(tree: Path, disk: Path) -> None:
    """Write the tree of a system into a new raw disk."""
    efi = tree / "boot/b2ct-efi"
    files = {
        f"/{path.relative_to(efi)}": whole_file(path) for path in efi.rglob("*") if path.is_file()
    }
    disk.touch()
    geometry = write_key(
        disk,
        FatTree(files),
        label="EFI",
        boot_code=(tree / "boot/grub/boot.img").read_bytes()[:CODE_LIMIT],
        active=False,
        timestamp=media_time(),
        slack=1 << 20,
        bits=16,
    )
    shutil.rmtree(efi)
    start = PARTITION_OFFSET // SECTOR + geometry.total_sectors
    sectors = _SIZE // SECTOR - start
    core = (tree / "boot/grub/core.img").read_bytes()
    assert SECTOR + len(core) <= PARTITION_OFFSET
    with disk.open("r+b") as handle:
        handle.truncate(_SIZE)
        handle.seek(_SECOND_ENTRY)
        handle.write(partition_entry(kind=TYPE_LINUX, start=start, sectors=sectors, active=True))
        handle.seek(SECTOR)
        handle.write(core)
    # GRUB of Debian 12 cannot read a file system with the newest features.
    options = ["-t", "ext4", "-L", LABEL, "-O", "^metadata_csum_seed,^orphan_file"]
    extended = f"offset={start * SECTOR},root_owner=0:0,lazy_itable_init=1,lazy_journal_init=1"
    size = f"{sectors * SECTOR >> 10}k"
    _run("mke2fs", "-q", *options, "-d", str(tree), "-E", extended, str(disk), size)


def _run(*argv: str) -> None:
    subprocess.run(argv, check=True)


def main(folder: Path) -> None:
    """Read the archive, and write the disk and its size into the folder."""
    with tempfile.TemporaryDirectory() as work:
        tree = Path(work, "tree")
        disk = Path(work, "disk.raw")
        tree.mkdir(mode=0o755)
        _run("tar", "-x", "--numeric-owner", "--xattrs", "--xattrs-include=*", "-C", str(tree),
             "--exclude=./dev/*")  # fmt: skip
        write_disk(tree, disk)
        _run("qemu-img", "convert", "-c", "-O", "qcow2", str(disk), str(folder / DISK))
    (folder / "unpacked").write_text(str(_SIZE), encoding="ascii")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]))
    except subprocess.CalledProcessError:
        raise SystemExit(1) from None  # the program has said why
