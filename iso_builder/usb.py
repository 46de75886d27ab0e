"""Build USB key images: one FAT32 partition that boots the installer with BIOS and UEFI.

Files are copied from the base ISO into the image's clusters. Files that only boot a CD are left
out: their menus would still have the ISO's label.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from iso_builder import syslinux
from iso_builder.atomic import medium_output
from iso_builder.bootconfig import BootChange, Dialect, MenuEntry, edit, read_entries
from iso_builder.bootconfig.commandline import append, has_argument
from iso_builder.clock import media_time
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.fat import FatTree, label_problem
from iso_builder.image import Image
from iso_builder.key import PARTITION_OFFSET, write_key
from iso_builder.layouts import Layout, Medium, encode, read_medium
from iso_builder.links import linked_files
from iso_builder.plan import MediaPlan
from iso_builder.plancheck import plan_problems
from iso_builder.progress import Progress, silent
from iso_builder.sources import Data, FileRange, Source

#: Free bytes on a USB key: for ldlinux.sys, and for an admin's own files.
SLACK = 16 << 20
_EFI_FOLDER = "/EFI/BOOT"
_PLAIN_TITLE = "Installer without answers"
_EFI_LOADERS = ("BOOTX64.EFI", "BOOTAA64.EFI", "BOOTIA32.EFI")
_STAGE2 = "/images/install.img"
#: Boot loaders for CDs only; the USB key has its own syslinux.
_CD_BOOT_FOLDERS = ("/isolinux/", "/boot/grub2/")
_CD_BOOT_FILES = frozenset(
    {"/boot.cat", "/boot.catalog", "/images/efidisk.img", "/images/macboot.img"}
)
#: genisoimage's lists of the ISO's file names, one in each folder.
_TRANS_TABLE_NAME = "TRANS.TBL"
#: Kickstarts hold password hashes: the image is for its owner only.
_IMAGE_MODE = 0o600


def build_usb_image(
    base: Path,
    out: Path,
    plan: MediaPlan,
    *,
    files: Mapping[str, Source] | None = None,
    size: int | None = None,
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build a USB key image from a netinstall ISO of Enterprise Linux 6 to 10; return its menu.

    :param files: large files that the key gets beside those of the plan, by their path on it.
    :param size: length of the image in bytes; None: content and some free space.
    :raises MediaError: for a plan or label that FAT or the boot loaders cannot take, a base
        that is no such ISO, files that FAT cannot hold, or an output that cannot be written.
    """
    with Image(base) as image:
        medium = read_medium(image)
    sources = _base_sources(base, medium) | dict(files or {})
    _check_plan(plan, sources)
    menus, entries = _edited_menus(base, medium, plan)
    if not _has_efi_loader(sources):
        raise _incomplete_iso_error(base, f"it has no UEFI boot loader in {_EFI_FOLDER}")
    for entry in entries:
        for path in (entry.kernel, *entry.initrds):
            if path and path not in sources and path not in plan.files:
                raise _incomplete_iso_error(base, f"its menu names {path}, which is not on it")
    _write_image(out, plan, sources | menus, entries, base=base, size=size, progress=progress)
    return entries


def build_usb_from_files(
    files: Mapping[str, Source],
    out: Path,
    plan: MediaPlan,
    *,
    kernel: str,
    initrd: str,
    grub_config: str,
    arguments: str = "",
    rescue_arguments: str | None = None,
    plain_entry: bool = True,
    size: int | None = None,
    progress: Progress = silent,
) -> tuple[MenuEntry, ...]:
    """Build a USB key image from loose installer files, such as Debian's; return its menu.

    :param files: absolute path on the key -> content; among them the UEFI loaders, at
        ``/EFI/BOOT/BOOTX64.EFI`` and where the first loader looks for the next.
    :param kernel: path of the kernel among ``files``; ``initrd`` likewise. The initrds of a
        plan's entry are loaded after it.
    :param grub_config: path where the UEFI loader looks for its configuration (its prefix,
        and ``/grub.cfg``).
    :param arguments: kernel arguments of every entry, before those of the plan's entries.
    :param rescue_arguments: those of the installer's rescue mode; None: it has none.
    :param plain_entry: whether the menu also offers the installer without the plan's answers.
    """
    _check_plan(plan, files)
    missing = [path for path in (kernel, initrd) if path not in files]
    if missing:
        raise MediaError(
            f"the installer's files lack {' and '.join(missing)}", "name them as they are given"
        )
    if not _has_efi_loader(files):
        raise MediaError(
            f"the USB key has no UEFI boot loader: none of {', '.join(_EFI_LOADERS)} in "
            f"{_EFI_FOLDER}",
            "give the signed shim as BOOTX64.EFI, and the signed grub beside it",
        )
    menu_text = grub_menu(
        plan, kernel, initrd, arguments, rescue_arguments=rescue_arguments, plain_entry=plain_entry
    )
    entries = read_entries(menu_text, Dialect.GRUB2)
    sources = {**files, grub_config: Data(menu_text.encode("ascii"))}
    _write_image(out, plan, sources, entries, size=size, progress=progress)
    return entries


def grub_menu(
    plan: MediaPlan,
    kernel: str,
    initrd: str,
    arguments: str,
    *,
    rescue_arguments: str | None = None,
    plain_entry: bool = True,
) -> str:
    """Return the grub.cfg for a medium of loose files; see :func:`build_usb_from_files`."""
    text = _base_grub_menu(plan, kernel, initrd, arguments, rescue_arguments)
    change = BootChange(plan, plan.label, media_check=False)
    text = edit(text, Dialect.GRUB2, change)
    if plain_entry:
        return text
    plain_entry_start = text.index(f"menuentry '{_PLAIN_TITLE}'")
    return text[:plain_entry_start]


def _check_plan(plan: MediaPlan, sources: Mapping[str, Source]) -> None:
    """Raise a MediaError that lists every problem of the plan, including its FAT label."""
    problems = plan_problems(plan, sources)
    if label_error := label_problem(plan.label):
        problems.insert(0, label_error)
    if problems:
        problem_list = "".join(f"\n  - {problem}" for problem in problems)
        raise MediaError(f"the USB key cannot be built as planned:{problem_list}")


def _write_image(
    out: Path,
    plan: MediaPlan,
    sources: dict[str, Source],
    entries: Sequence[MenuEntry],
    *,
    base: Path | None = None,
    size: int | None,
    progress: Progress,
) -> None:
    """Write the USB key image with these sources, the plan's files and syslinux."""
    syslinux_files = syslinux.find_files()
    sources = sources | {path: Data(content_bytes) for path, content_bytes in plan.files.items()}
    sources |= syslinux_files.modules
    sources[syslinux.CONFIG] = Data(syslinux.menu_text(plan, entries).encode("ascii"))
    tree = FatTree(sources)
    with medium_output(out, base=base, mode=_IMAGE_MODE) as part:
        write_key(
            part,
            tree,
            label=plan.label,
            boot_code=syslinux_files.boot_code,
            active=True,
            timestamp=media_time(),
            slack=SLACK,
            size=size,
            bits=32,
            progress=progress,
        )
        syslinux.install(part, PARTITION_OFFSET)


def _base_sources(base: Path, medium: Medium) -> dict[str, Source]:
    """Return the ISO's files that go on the USB key; refuse files that FAT cannot store.

    Files that only boot a CD are left out. A symbolic link becomes a copy of its target.
    """
    linked, problems = linked_files(medium.volume)
    boot_image_offsets = {medium.bios.offset, medium.uefi.offset}
    sources: dict[str, Source] = {}
    for path, file in {**medium.volume.files, **linked}.items():
        lowercase_path = path.lower()
        if lowercase_path in _CD_BOOT_FILES or lowercase_path.startswith(_CD_BOOT_FOLDERS):
            continue
        _, _, file_name = path.rpartition("/")
        is_boot_image = file.size > 0 and file.offset in boot_image_offsets
        if file_name == _TRANS_TABLE_NAME or is_boot_image:
            continue
        if len(file.extents) > 1:
            problems.append(f"{path}: {file.size / 1e9:.1f} GB, but a file on FAT ends below 4 GiB")
            continue
        sources[path] = FileRange(base, file.offset, file.size)
    if problems:
        raise MediaError(
            f"these files of {base.name} cannot go on a USB key with FAT:\n  "
            + "\n  ".join(problems),
            "use a netinst or boot ISO as the base, or write the ISO itself to the USB key"
            " (b2ct iso build, then b2ct usb write)",
        )
    return sources


def _edited_menus(
    base: Path, medium: Medium, plan: MediaPlan
) -> tuple[dict[str, Source], tuple[MenuEntry, ...]]:
    """Return the edited UEFI menus by path, and the entries of the main one.

    The main menu is grub.cfg, or else the first one in /EFI/BOOT.
    """
    menus: dict[str, Source] = {}
    entries: tuple[MenuEntry, ...] = ()
    for config in medium.configs:
        lowercase_path = config.path.lower()
        is_in_efi_folder = lowercase_path.startswith(f"{_EFI_FOLDER}/".lower())
        if config.in_fat or config.dialect is None or not is_in_efi_folder:
            continue
        text = _edit_menu(config.text, config.dialect, medium, plan)
        menus[config.path] = Data(encode(text))
        if not entries or lowercase_path.endswith("/grub.cfg"):
            entries = read_entries(text, config.dialect)
    if not entries:
        raise _incomplete_iso_error(base, f"it has no UEFI boot menu in {_EFI_FOLDER}")
    return menus, entries


def _edit_menu(text: str, dialect: Dialect, medium: Medium, plan: MediaPlan) -> str:
    """Return a UEFI menu of the base ISO, edited to boot the plan from a USB key."""
    # The loader of EL 6 looks for its second stage on CDs only, unless an argument names it.
    if medium.layout is Layout.EL6 and _STAGE2 in medium.volume.files:
        text = _with_argument(text, dialect, f"stage2=hd:LABEL={plan.label}:{_STAGE2}")
    # The media check works only for an ISO with an implanted MD5, not for a USB key.
    change = BootChange(
        plan, medium.volume.label, medium.layout.kickstart_argument, media_check=False
    )
    return edit(text, dialect, change)


def _with_argument(text: str, dialect: Dialect, argument: str) -> str:
    """Append an argument to every kernel command line that has no argument of this name."""
    lines = text.splitlines()
    name = argument.partition("=")[0]
    for entry in read_entries(text, dialect):
        if entry.kernel and not has_argument(entry.command_line, name):
            lines[entry.line - 1] = append(lines[entry.line - 1], argument)
    return "\n".join(lines) + "\n"


def _has_efi_loader(sources: Mapping[str, Source]) -> bool:
    loader_paths = {f"{_EFI_FOLDER}/{name}".lower() for name in _EFI_LOADERS}
    return any(path.lower() in loader_paths for path in sources)


def _incomplete_iso_error(base: Path, reason: str) -> MediaError:
    return MediaError(f"{base.name} is not a whole boot ISO: {reason}", UNKNOWN_LAYOUT_HINT)


def _base_grub_menu(
    plan: MediaPlan, kernel: str, initrd: str, arguments: str, rescue_arguments: str | None
) -> str:
    """Return a minimal distribution-style grub.cfg, which is then edited like an ISO's menu."""

    def entry(title: str, extra_arguments: str) -> str:
        line = " ".join(part for part in (kernel, arguments, extra_arguments) if part)
        return f"menuentry '{title}' {{\n\tlinux {line}\n\tinitrd {initrd}\n}}\n"

    head = (
        f"insmod all_video\nset gfxpayload=keep\nsearch --no-floppy --set=root -l '{plan.label}'\n"
    )
    text = head + entry(_PLAIN_TITLE, "")
    if rescue_arguments is not None:
        text += entry("Rescue mode", rescue_arguments)
    return text
