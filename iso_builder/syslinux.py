"""Make a FAT USB key or an ISO bootable for BIOS, with the workstation's syslinux."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from iso_builder.bootconfig.model import (
    LOCAL_TITLE,
    OWN,
    MenuEntry,
    printable_title,
    serial_port,
    syslinux_timeout,
)
from iso_builder.clock import media_time
from iso_builder.copying import write_all
from iso_builder.errors import MediaError
from iso_builder.fat.volume import BACKUP_BOOT_SECTOR
from iso_builder.plan import MediaPlan
from iso_builder.programs import run_program
from iso_builder.sources import Source, whole_file

FOLDER = "/syslinux"
CONFIG = f"{FOLDER}/syslinux.cfg"
#: (MBR folder, module folder) on Debian and Ubuntu, then on Enterprise Linux, Fedora and SUSE.
_PLACES = (
    (Path("/usr/lib/syslinux/mbr"), Path("/usr/lib/syslinux/modules/bios")),
    (Path("/usr/share/syslinux"), Path("/usr/share/syslinux")),
)
CD_FOLDER = "/isolinux"
CD_LOADER = f"{CD_FOLDER}/isolinux.bin"
#: The same folders for isolinux, the CD loader, which Debian ships in a separate package.
_ISOLINUX_FOLDERS = (
    (Path("/usr/lib/ISOLINUX"), Path("/usr/lib/syslinux/modules/bios")),
    (Path("/usr/share/syslinux"), Path("/usr/share/syslinux")),
)
#: The text menu, the module that boots the local disk, and the libraries that these two need.
_MODULES = ("menu.c32", "chain.c32", "libcom32.c32", "libutil.c32")
#: The kernel's limit is 2,048 with the final NUL; syslinux adds two arguments before ours.
_LONGEST_COMMAND_LINE = 2047
_SECTOR = 512


@dataclass(frozen=True)
class SyslinuxFiles:
    """The installed syslinux's MBR boot code, and its ``modules`` by path on the USB key."""

    boot_code: bytes
    modules: dict[str, Source]


def find_files() -> SyslinuxFiles:
    """Return the installed syslinux's files; a :class:`MediaError` names a missing package."""
    for mbr_folder, module_folder in _PLACES:
        if (mbr_folder / "mbr.bin").exists() and all(
            (module_folder / name).exists() for name in _MODULES
        ):
            sources: dict[str, Source] = {
                f"{FOLDER}/{name}": whole_file(module_folder / name) for name in _MODULES
            }
            return SyslinuxFiles((mbr_folder / "mbr.bin").read_bytes(), sources)
    raise MediaError(
        "the files of syslinux (mbr.bin and modules) are not installed",
        "install the package syslinux-common (Debian), syslinux-nonlinux (Enterprise Linux)",
    )


def cd_files(plan: MediaPlan, entries: Sequence[MenuEntry]) -> tuple[Path, dict[str, bytes]]:
    """Return the path of a hybrid ISO's MBR code, and isolinux's files and menu by ISO path."""
    for loader_folder, module_folder in _ISOLINUX_FOLDERS:
        mbr = loader_folder / "isohdpfx.bin"
        files = [
            loader_folder / "isolinux.bin",
            *(module_folder / name for name in ("ldlinux.c32", *_MODULES)),
        ]
        if all(file.exists() for file in (mbr, *files)):
            contents = {f"{CD_FOLDER}/{file.name}": file.read_bytes() for file in files}
            # An ISO is a CD or the first disk, so to boot locally, let the BIOS try its next
            # device.
            menu = menu_text(plan, entries, local=("localboot -1",))
            return mbr, contents | {f"{CD_FOLDER}/isolinux.cfg": menu.encode("ascii")}
    raise MediaError(
        "the files of isolinux (isolinux.bin and modules) are not installed",
        "install the packages isolinux and syslinux-common (Debian), syslinux-nonlinux"
        " (Enterprise Linux)",
    )


def menu_text(
    plan: MediaPlan,
    entries: Sequence[MenuEntry],
    local: Sequence[str] = ("com32 chain.c32", "append hd1 swap"),
) -> str:
    """Return a syslinux.cfg with the same entries as the USB key's UEFI menu.

    Entries that start no kernel are left out, because they contain GRUB commands. The entry for the
    local disk, with the commands ``local``, comes after the plan's entries. The default commands
    boot ``hd1`` and ``swap`` it with the first disk, which for the BIOS is the USB key.
    """
    port = serial_port(plan.serial) if plan.serial else None
    lines = []
    if port:
        unit, baud_rate = port
        lines.append(f"serial {unit} {baud_rate}")
    lines += [
        "default menu.c32",
        "prompt 0",
        syslinux_timeout(plan),
        f"menu title {printable_title(plan.title)}",
    ]
    bootable = [entry for entry in entries if entry.kernel and entry.initrds]
    own_entries = [entry for entry in bootable if entry.is_own]
    original_entries = [entry for entry in bootable if not entry.is_own]
    default_ident = f"{OWN}{plan.entries[0].ident}"
    for entry in own_entries:
        lines += _render_entry(entry.ident, entry, is_default=entry.ident == default_ident)
    lines += [
        "",
        f"label {OWN}local",
        f"  menu label {LOCAL_TITLE}",
        *(f"  {line}" for line in local),
    ]
    for number, entry in enumerate(original_entries, 1):
        lines += _render_entry(f"vendor-{number}", entry, is_default=False)
    return "\n".join(lines) + "\n"


def _render_entry(ident: str, entry: MenuEntry, *, is_default: bool) -> list[str]:
    """Return the syslinux.cfg lines of one entry; refuse a command line that is too long."""
    initrds = ",".join(entry.initrds)
    full_command_line = f"BOOT_IMAGE={entry.kernel} {entry.command_line} initrd={initrds}"
    if len(full_command_line) > _LONGEST_COMMAND_LINE:
        raise MediaError(
            f"the kernel command line of the entry {entry.title!r} has {len(full_command_line)}"
            f" characters; syslinux passes {_LONGEST_COMMAND_LINE}",
            "shorten the additional arguments",
        )
    lines = ["", f"label {ident}", f"  menu label {printable_title(entry.title).replace('^', '')}"]
    if is_default:
        lines.append("  menu default")
    lines += [f"  kernel {entry.kernel}", f"  initrd {initrds}"]
    if entry.command_line:
        lines.append(f"  append {entry.command_line}")
    return lines


def install(image: Path, offset: int) -> None:
    """Install syslinux on the FAT volume at ``offset`` bytes of ``image``.

    The folder :data:`FOLDER` must exist. Afterwards the backup of the boot sector and of FSInfo is
    updated; otherwise FAT repair tools would restore the old boot sector.
    """
    run_program(
        ["syslinux", "--offset", str(offset), "--directory", FOLDER, "--install", str(image)],
        # mtools, which syslinux calls, takes its dates from SOURCE_DATE_EPOCH.
        {"SOURCE_DATE_EPOCH": str(media_time()), "TZ": "UTC", "MTOOLS_SKIP_CHECK": "1"},
    )
    with image.open("r+b") as handle:
        head = os.pread(handle.fileno(), 2 * _SECTOR, offset)
        write_all(handle.fileno(), head, offset + BACKUP_BOOT_SECTOR * _SECTOR)
