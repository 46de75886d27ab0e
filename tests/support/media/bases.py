"""Base ISOs with the layout of the distributions' boot ISOs, built from Debian's packages.

The recipes (programs, options, order) are those of lorax's x86 templates for EL 7 to 10 and
of Anaconda's mk-images for EL 6; kernel, initrd and second stage are stand-ins.

    base = make_base("el9", tmp_path / "el9.iso")            # your own copy, a few ms
    base = cached_base("el9")                                # shared: never write to it
    make_base("el10", path, payload_mib=900)                 # the size of a real boot ISO
    make_base("el7", path, kernel=kernel_image(), initrd=probe_initrd(), console="ttyS0")
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import random
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from tests.support.media import boot_texts, efi_boot
from tests.support.media.boot_texts import MenuFacts

Style = Literal["el6", "el7", "el8", "el9", "el10"]
#: The four layouts; "el8" has the layout of "el7", but the modern file names and arguments.
LAYOUTS: tuple[Style, ...] = ("el6", "el7", "el9", "el10")
STYLES: tuple[Style, ...] = ("el6", "el7", "el8", "el9", "el10")

CACHE = Path(__file__).parents[3] / "build" / "test-bases"
SYSLINUX = Path("/usr/lib/syslinux/modules/bios")
ISOLINUX = Path("/usr/lib/ISOLINUX")
GRUB_PC = Path("/usr/lib/grub/i386-pc")
#: Free space in the FAT image: EL 6 adds 100 KiB, and lorax adds 256 blocks of 2 KiB.
_FAT_FREE_BYTES_EL6 = 100 << 10
_FAT_FREE_BYTES_LORAX = 256 * 2048
#: ISOs with a larger payload are not cached.
_CACHED_UP_TO_MIB = 64


@dataclass(frozen=True)
class BaseInfo:
    """The product name, version, volume label and stage 2 path of an ISO style."""

    product: str
    version: str
    label: str
    stage2: str


INFO: dict[Style, BaseInfo] = {
    "el6": BaseInfo("CentOS", "6.7", "CentOS", "images/install.img"),
    "el7": BaseInfo("CentOS", "7", "CentOS 7 x86_64", "LiveOS/squashfs.img"),
    "el8": BaseInfo("AlmaLinux", "8.10", "AlmaLinux-8-10-x86_64-boot", "images/install.img"),
    "el9": BaseInfo("AlmaLinux", "9.6", "AlmaLinux-9-6-x86_64-boot", "images/install.img"),
    "el10": BaseInfo("AlmaLinux", "10.0", "AlmaLinux-10-0-x86_64-boot", "images/install.img"),
}


@dataclass(frozen=True)
class Recipe:
    """All inputs from which a base ISO is built."""

    style: Style
    payload_mib: int = 2
    kernel: Path | None = None
    initrd: Path | None = None
    media_check: bool = True
    console: str | None = None
    timeout_s: int = 60
    label: str | None = None
    signed: bool = False

    @property
    def info(self) -> BaseInfo:
        """The fixed properties of this recipe's style."""
        return INFO[self.style]

    @property
    def volume_id(self) -> str:
        """Label of the ISO."""
        return self.label or self.info.label

    @property
    def menu(self) -> MenuFacts:
        """The values from which the boot menus are generated."""
        return MenuFacts(
            self.info.product, self.info.version, self.volume_id, self.timeout_s, self.console
        )

    def key(self) -> str:
        """Return a cache key: a hash of the options, the builders' code and Debian's boot files."""
        options = (self.style, self.payload_mib, self.media_check, self.signed)
        digest = hashlib.sha256(repr(options).encode())
        digest.update(repr(self.menu).encode())
        folder = Path(__file__).parent
        for source in (Path(__file__), folder / "boot_texts.py", folder / "efi_boot.py"):
            digest.update(source.read_bytes())
        inputs = (
            self.kernel,
            self.initrd,
            ISOLINUX / "isolinux.bin",
            GRUB_PC / "boot_hybrid.img",
            efi_boot.GRUB_EFI / "kernel.img",
            efi_boot.SHIM / "shimx64.efi.signed",
            efi_boot.GRUB_SIGNED,
        )
        for path in inputs:
            file_stat = path.stat() if path else None
            digest.update(
                repr((path, file_stat and (file_stat.st_size, file_stat.st_mtime_ns))).encode()
            )
        return digest.hexdigest()[:24]


def make_base(
    style: Style,
    out: Path,
    *,
    payload_mib: int = 2,
    kernel: Path | None = None,
    initrd: Path | None = None,
    media_check: bool = True,
    console: str | None = None,
    timeout_s: int = 60,
    label: str | None = None,
    signed: bool = False,
) -> Path:
    """Write the base ISO of ``style`` to ``out`` and return ``out``.

    ``payload_mib`` is the size of the incompressible stage 2 image. Without ``kernel`` and
    ``initrd``, small dummies are used, which cannot boot. ``console`` is appended to each kernel
    line as ``console=…``. ``media_check`` implants the MD5 sum, as the distributions do.

    ``signed`` (EL 8 to 10) uses Debian's signed grub, so that the ISO boots under Secure Boot with
    Debian's signed kernel. That grub reads its configuration from /boot/grub, so a file there loads
    the configuration from the distributions' location.

    The label of "el7" has spaces, as CentOS 7 has. Red Hat's grub hands the ``\\x20`` of
    ``inst.stage2`` on to the kernel, Debian's drops the backslash: booted unmodified in UEFI,
    "el7" needs a ``label`` without spaces.
    """
    recipe = Recipe(
        style, payload_mib, kernel, initrd, media_check, console, timeout_s, label, signed
    )
    if payload_mib > _CACHED_UP_TO_MIB:
        _build_iso(recipe, out)
    else:
        shutil.copyfile(_cached_iso(recipe), out)
    return out


def cached_base(
    style: Style,
    *,
    payload_mib: int = 2,
    kernel: Path | None = None,
    initrd: Path | None = None,
    media_check: bool = True,
    console: str | None = None,
    timeout_s: int = 60,
    label: str | None = None,
    signed: bool = False,
) -> Path:
    """Like :func:`make_base`, but return the shared, write-protected file itself."""
    return _cached_iso(
        Recipe(style, payload_mib, kernel, initrd, media_check, console, timeout_s, label, signed)
    )


def make_once(name: str, make: Callable[[Path], None]) -> Path:
    """Return the cached file ``name``; if it is missing, a single process calls ``make(path)``."""
    target = CACHE / name
    if target.exists():
        return target
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            temp_path = CACHE / f".{name}.part"
            temp_path.unlink(missing_ok=True)
            make(temp_path)
            temp_path.chmod(0o444)
            temp_path.rename(target)
    return target


def _cached_iso(recipe: Recipe) -> Path:
    name = f"{recipe.style}-{recipe.key()}.iso"
    return make_once(name, lambda temp_path: _build_iso(recipe, temp_path))


def _build_iso(recipe: Recipe, out: Path) -> None:
    """Build the recipe's ISO at ``out``; EL 8 uses the layout of EL 7."""
    out.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".base-", dir=out.parent) as scratch:
        tree = Path(scratch) / "tree"
        _write_common_tree(recipe, tree)
        finishers = {"el6": _finish_el6, "el9": _finish_el9, "el10": _finish_el10}
        finishers.get(recipe.style, _finish_el7)(recipe, tree, out)
    if recipe.media_check:
        _run_quietly(["implantisomd5", "--force", str(out)])


def _write_common_tree(recipe: Recipe, tree: Path) -> None:
    """Write the files of every style: kernel, initrd, stage 2, .discinfo and .treeinfo."""
    info = recipe.info
    (tree / "images/pxeboot").mkdir(parents=True)
    (tree / "EFI/BOOT").mkdir(parents=True)
    for name, source in (("vmlinuz", recipe.kernel), ("initrd.img", recipe.initrd)):
        target = tree / "images/pxeboot" / name
        if source:
            shutil.copyfile(source, target)
        else:
            target.write_bytes(random.Random(f"{recipe.style} {name}").randbytes(256 << 10))
    (tree / info.stage2).parent.mkdir(parents=True, exist_ok=True)
    rng = random.Random(f"{recipe.style} stage2")
    with (tree / info.stage2).open("wb") as stage2:
        for _ in range(recipe.payload_mib):
            stage2.write(rng.randbytes(1 << 20))
    (tree / ".discinfo").write_text(f"1700000000.000000\n{info.version}\nx86_64\n")
    # lorax's boot.iso has no .treeinfo, but the distributions' DVDs, also used as bases, do.
    (tree / ".treeinfo").write_text(
        f"[general]\nname = {info.product}-{info.version}\nfamily = {info.product}\n"
        f"timestamp = 1700000000.0\nvariant = \nversion = {info.version}\npackagedir = \n"
        f"arch = x86_64\n\n[stage2]\nmainimage = {info.stage2}\n\n[images-x86_64]\n"
        "kernel = images/pxeboot/vmlinuz\ninitrd = images/pxeboot/initrd.img\n"
        "boot.iso = images/boot.iso\n"
    )


def _write_isolinux(recipe: Recipe, tree: Path, config: str) -> None:
    """Write the BIOS boot folder ``isolinux`` into the tree, with ``config`` as its menu."""
    folder = tree / "isolinux"
    folder.mkdir()
    shutil.copyfile(ISOLINUX / "isolinux.bin", folder / "isolinux.bin")
    # Debian's isolinux is version 6, which needs the last three; EL 6 and 7 ship version 4.
    for name in ("vesamenu.c32", "ldlinux.c32", "libcom32.c32", "libutil.c32"):
        shutil.copyfile(SYSLINUX / name, folder / name)
    for name in ("vmlinuz", "initrd.img"):
        os.link(tree / "images/pxeboot" / name, folder / name)
    (folder / "isolinux.cfg").write_text(config)
    (folder / "boot.msg").write_bytes(
        b"\x0c\n\x18splash.lss\n\n -  Press the \x0f01<ENTER>\x0f07 key to begin.\n\n"
    )
    (folder / "memtest").write_bytes(bytes(2048))
    if recipe.style != "el6":
        # lorax leaves the placeholders in this file unexpanded; no boot loader reads it.
        (folder / "grub.conf").write_text(
            "#debug --graphics\ndefault=1\nsplashimage=@SPLASHPATH@\ntimeout 60\nhiddenmenu\n"
            f"title Install {recipe.menu.title}\n\tfindiso\n\tkernel @KERNELPATH@ @ROOT@ quiet\n"
            "\tinitrd @INITRDPATH@\n"
        )


def _finish_el6(recipe: Recipe, tree: Path, out: Path) -> None:
    """Add isolinux and legacy GRUB to the tree, and build a hybrid ISO as EL 6 does."""
    _write_isolinux(recipe, tree, boot_texts.isolinux_el6(recipe.menu))
    efi = tree / "EFI/BOOT"
    efi_boot.write_legacy_loader(efi)
    (efi / "BOOTX64.conf").write_text(boot_texts.grub_legacy_el6(recipe.menu))
    efi_boot.write_fat_image(efi, tree / "images/efiboot.img", slack=_FAT_FREE_BYTES_EL6)
    _genisoimage(recipe, tree, out)
    _run_quietly(["isohybrid", str(out)])


def _finish_el7(recipe: Recipe, tree: Path, out: Path) -> None:
    """Add isolinux and the UEFI loaders to the tree, and build the ISO as EL 7 and 8 do."""
    rescue = "rescue" if recipe.style == "el7" else "inst.rescue"
    config = boot_texts.isolinux_el7_to_el9(recipe.menu, rescue=rescue, fips=False)
    _write_isolinux(recipe, tree, config)
    _write_modern_efi(recipe, tree, tree / "images/efiboot.img", command="linuxefi", rescue=rescue)
    _genisoimage(recipe, tree, out)
    _run_quietly(["isohybrid", "--uefi", str(out)])


def _finish_el9(recipe: Recipe, tree: Path, out: Path) -> None:
    """Add isolinux and the UEFI loaders to the tree, and build the ISO as EL 9 does."""
    config = boot_texts.isolinux_el7_to_el9(recipe.menu, rescue="inst.rescue", fips=True)
    _write_isolinux(recipe, tree, config)
    _write_modern_efi(
        recipe, tree, tree / "images/efiboot.img", command="linuxefi", rescue="inst.rescue"
    )
    argv = ["xorrisofs", "-o", str(out), "-isohybrid-mbr", str(ISOLINUX / "isohdpfx.bin")]
    argv += ["-b", "isolinux/isolinux.bin", "-c", "isolinux/boot.cat"]
    argv += ["-boot-load-size", "4", "-boot-info-table", "-no-emul-boot"]
    argv += ["-eltorito-alt-boot", "-e", "images/efiboot.img", "-no-emul-boot"]
    argv += ["-isohybrid-gpt-basdat", "-R", "-J", "-V", recipe.volume_id, str(tree)]
    _run_quietly(argv)


def _finish_el10(recipe: Recipe, tree: Path, out: Path) -> None:
    """Add GRUB for BIOS and UEFI, and build the ISO with an appended ESP as EL 10 does."""
    menu = recipe.menu
    grub = tree / "boot/grub2"
    grub.mkdir(parents=True)
    text = boot_texts.grub2(menu, command="linux", rescue="inst.rescue", fips=True, bios=True)
    (grub / "grub.cfg").write_text(text)
    shutil.copytree(GRUB_PC, grub / "i386-pc", ignore=shutil.ignore_patterns("*.module"))
    # The appended EFI image is outside the tree, as on the distributions' ISOs.
    efi_image = tree.parent / "efiboot.img"
    _write_modern_efi(recipe, tree, efi_image, command="linux", rescue="inst.rescue")
    argv = ["grub-mkimage", "-O", "i386-pc-eltorito", "-d", str(GRUB_PC), "-p", "/boot/grub2"]
    _run_quietly([*argv, "-o", str(tree / "images/eltorito.img"), "iso9660", "biosdisk"])
    argv = ["xorrisofs", "-o", str(out), "-R", "-J", "-V", recipe.volume_id]
    argv += ["--grub2-mbr", str(GRUB_PC / "boot_hybrid.img"), "-partition_offset", "16"]
    argv += ["-appended_part_as_gpt", "-append_partition", "2"]
    argv += ["C12A7328-F81F-11D2-BA4B-00A0C93EC93B", str(efi_image)]
    argv += ["-iso_mbr_part_type", "EBD0A0A2-B9E5-4433-87C0-68B6B72699C7"]
    argv += ["-c", "boot.cat", "--boot-catalog-hide", "-b", "images/eltorito.img"]
    argv += ["-no-emul-boot", "-boot-load-size", "4", "-boot-info-table", "--grub2-boot-info"]
    argv += ["-eltorito-alt-boot", "-e", "--interval:appended_partition_2:all::"]
    _run_quietly([*argv, "-no-emul-boot", str(tree)])


def _write_modern_efi(
    recipe: Recipe, tree: Path, image: Path, *, command: str, rescue: str
) -> None:
    """Write EFI/BOOT of EL 7 to 10 into the tree, and its FAT image to ``image``.

    ``command`` is GRUB's command to load a kernel, and ``rescue`` the release's rescue argument.
    Debian's signed GRUB reads /boot/grub/grub.cfg, so a signed ISO gets a file there that loads the
    real menu.
    """
    efi = tree / "EFI/BOOT"
    efi_boot.write_modern_loaders(efi, signed=recipe.signed)
    if recipe.signed:
        (tree / "boot/grub").mkdir(parents=True)
        (tree / "boot/grub/grub.cfg").write_text("configfile $cmdpath/grub.cfg\n")
        (tree / ".disk").mkdir()
        (tree / ".disk/info").write_text(f"{recipe.menu.title}\n")
    fips = recipe.style in {"el9", "el10"}
    text = boot_texts.grub2(recipe.menu, command=command, rescue=rescue, fips=fips)
    (efi / "grub.cfg").write_text(text)
    if recipe.style in {"el8", "el9"}:
        # The copy that the 32-bit loader of early Macs reads.
        (efi / "BOOT.conf").write_text(text)
    efi_boot.write_fat_image(efi, image, slack=_FAT_FREE_BYTES_LORAX)


def _genisoimage(recipe: Recipe, tree: Path, out: Path) -> None:
    """Build an ISO from the tree that boots with isolinux on BIOS and efiboot.img on UEFI."""
    argv = ["genisoimage", "-quiet", "-o", str(out), "-b", "isolinux/isolinux.bin"]
    argv += ["-c", "isolinux/boot.cat", "-boot-load-size", "4", "-boot-info-table"]
    argv += ["-no-emul-boot", "-eltorito-alt-boot", "-e", "images/efiboot.img", "-no-emul-boot"]
    _run_quietly([*argv, "-R", "-J", "-V", recipe.volume_id, "-T", str(tree)])


def _run_quietly(argv: list[str]) -> None:
    result = subprocess.run(argv, check=False, capture_output=True, text=True)
    if result.returncode != 0:
        raise RuntimeError(f"{argv[0]} failed: {result.stderr.strip()}")
