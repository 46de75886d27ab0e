"""UEFI boot files for the test ISOs: loaders from Debian's packages, and their FAT image."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

GRUB_EFI = Path("/usr/lib/grub/x86_64-efi")
GRUB_SIGNED = Path("/usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed")
SHIM = Path("/usr/lib/shim")
#: The GRUB modules that the distributions build into gcdx64.efi, where Debian has them.
_MODULES = (
    "all_video boot cat chain configfile echo efi_gop efi_uga ext2 fat font gfxmenu gfxterm gzio "
    "halt iso9660 jpeg linux linuxefi loadenv loopback minicmd normal part_gpt part_msdos png "
    "reboot regexp search search_fs_file search_fs_uuid search_label serial sleep test true "
    "video video_bochs video_cirrus"
)
#: File sizes in a FAT image are rounded up to this many bytes (pylorax.imgutils.estimate_size).
_FAT_BLOCK = 2048


def build_grub_efi(out: Path, *, early: str = "", modules: tuple[str, ...] = ()) -> None:
    """Build a GRUB 2 for x86_64 UEFI with the distributions' prefix /EFI/BOOT.

    ``early`` is a configuration that runs in place of ``/EFI/BOOT/grub.cfg``.
    """
    names = [name for name in (*_MODULES.split(), *modules) if (GRUB_EFI / f"{name}.mod").exists()]
    argv = ["grub-mkimage", "-O", "x86_64-efi", "-o", str(out), "-p", "/EFI/BOOT"]
    if early:
        script = out.with_suffix(".early")
        script.write_text(early)
        argv += ["-c", str(script)]
    subprocess.run([*argv, *names], check=True)
    if early:
        script.unlink()


def write_modern_loaders(folder: Path, *, signed: bool) -> None:
    """Fill EFI/BOOT of EL 7 to 10 except its configuration: shim, MokManager, grub, font."""
    shutil.copyfile(SHIM / "shimx64.efi.signed", folder / "BOOTX64.EFI")
    shutil.copyfile(SHIM / "mmx64.efi.signed", folder / "mmx64.efi")
    if signed:
        shutil.copyfile(GRUB_SIGNED, folder / "grubx64.efi")
    else:
        build_grub_efi(folder / "grubx64.efi")
    (folder / "fonts").mkdir()
    shutil.copyfile("/usr/share/grub/ascii.pf2", folder / "fonts" / "unicode.pf2")


def write_legacy_loader(folder: Path) -> None:
    """Fill EFI/BOOT of EL 6 except its configuration.

    No package has GRUB 0.97 for UEFI, so this builds a GRUB 2 that reads the legacy syntax. It
    boots from the BOOTX64.conf next to the loader.
    """
    early = "legacy_configfile $cmdpath/BOOTX64.conf\n"
    build_grub_efi(folder / "BOOTX64.efi", early=early, modules=("legacycfg",))
    (folder / "splash.xpm.gz").write_bytes(b"\x1f\x8b\x08" + bytes(29))


def write_fat_image(tree: Path, image: Path, *, slack: int) -> None:
    """Write ``image``: a FAT labelled ANACONDA that holds ``tree`` as ``/EFI/BOOT``.

    ``slack`` is the free space in bytes. It is as small as on the distributions' ISOs, because code
    that edits the image has no more space than that.
    """
    size = slack
    for path in tree.rglob("*"):
        size += -(-path.stat().st_size // _FAT_BLOCK) * _FAT_BLOCK
    argv = ["mkfs.msdos", "-n", "ANACONDA", "-i", "b2c7b2c7", "-C", str(image)]
    subprocess.run([*argv, str(-(-size // 1024))], check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["mmd", "-i", str(image), "::/EFI"], check=True)
    subprocess.run(["mcopy", "-s", "-m", "-i", str(image), str(tree), "::/EFI/BOOT"], check=True)
