"""Build an installer ISO: add kickstarts and boot entries to a distribution's ISO."""

from __future__ import annotations

import os
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from iso_builder import bootconfig
from iso_builder.atomic import medium_output
from iso_builder.bootconfig import BootChange
from iso_builder.copying import write_all
from iso_builder.eltorito import InfoTable, info_table
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.fatedit import check_room, replace_files
from iso_builder.image import Image
from iso_builder.inspection import CommandLine, command_lines
from iso_builder.layouts import Medium, appended_partition, encode, read_medium
from iso_builder.mediacheck import BLANK, Implant, area_offset
from iso_builder.plan import MediaPlan
from iso_builder.plancheck import check_plan
from iso_builder.progress import Progress, silent
from iso_builder.session import NewFile, grow, session_time, write_files
from iso_builder.sparse import content_extents, copy_and_sum, copy_contents, copy_frame

#: Bytes of an ISO session besides its files: the directory tree, and padding to a whole cylinder.
_SESSION_OVERHEAD = 8 << 20
#: Kickstarts hold password hashes: the image is for its owner only.
_IMAGE_MODE = 0o600


@dataclass(frozen=True)
class BuildResult:
    """The result of :func:`build_iso`. ``media_check`` is the implanted MD5 or None.

    There is no SHA256, because that would need a second pass over the image: it covers the
    implanted MD5 near the start, which is known only after the last byte.
    """

    out: Path
    command_lines: tuple[CommandLine, ...]
    media_check: str | None


@dataclass(frozen=True)
class _EditedMenus:
    """The edited boot menus by path: ``tree`` in the ISO, ``fat`` in its EFI boot image."""

    tree: Mapping[str, bytes]
    fat: Mapping[str, bytes]
    command_lines: tuple[CommandLine, ...]


def _edit_configs(medium: Medium, plan: MediaPlan, media_check: bool) -> _EditedMenus:
    """Return the medium's boot menus edited for the plan; refuse a base without a UEFI menu.

    A menu file that no boot loader reads (``is_dead``) only gets the new volume label.
    """
    change = BootChange(
        plan, medium.volume.label, medium.layout.kickstart_argument, media_check=media_check
    )
    tree: dict[str, bytes] = {}
    fat: dict[str, bytes] = {}
    lines: list[CommandLine] = []
    for config in medium.configs:
        if config.dialect is None:
            continue
        try:
            if config.is_dead:
                text = bootconfig.relabel(
                    config.text, config.dialect, medium.volume.label, plan.label
                )
            else:
                text = bootconfig.edit(config.text, config.dialect, change)
        except MediaError as error:
            raise MediaError(f"{config.name}: {error.message}", error.hint) from error
        if text != config.text:
            changed_menus = fat if config.in_fat else tree
            changed_menus[config.path] = encode(text)
        lines += command_lines(config, text)
    if not fat and not any(path.casefold().startswith("/efi/") for path in tree):
        raise MediaError("the base has no boot menu for UEFI", UNKNOWN_LAYOUT_HINT)
    return _EditedMenus(tree, fat, tuple(lines))


def _check_free_space(out: Path, part: Path, size: int) -> None:
    """Raise MediaError unless the file system of ``part`` has ``size`` bytes free.

    ``part`` is the temporary file that becomes ``out``.
    """
    fs_stats = os.statvfs(part)
    free_bytes = fs_stats.f_bavail * fs_stats.f_frsize
    if size > free_bytes:
        raise MediaError(
            f"cannot write {out}: {size >> 20} MiB are needed, {free_bytes >> 20} MiB are free",
            "free some space or choose another folder with -o",
        )


def _check_files(plan: MediaPlan, medium: Medium) -> None:
    """Refuse an added file that is empty, or whose parent folder is a file in the base."""
    for path, content in plan.files.items():
        if not content:
            raise MediaError(f"the file {path} is empty", "leave it out")
        for position in range(1, len(path)):
            if path[position] == "/" and path[:position] in medium.volume.files:
                raise MediaError(
                    f"{path} would be in {path[:position]}, which is a file of the base"
                )


def build_iso(
    base: Path,
    out: Path,
    plan: MediaPlan,
    *,
    media_check: bool = True,
    progress: Progress = silent,
) -> BuildResult:
    """Write the ISO of ``plan`` to ``out``, made from the distribution's ISO ``base``.

    With ``media_check`` the implanted MD5 is that of the new content; without it nothing is
    implanted and no entry checks the medium. ``out`` is complete or does not exist; the build needs
    no mount and no root. Raises :class:`MediaError` for a base of another layout,
    a plan that cannot be built, and every failure on the way.
    """
    with Image(base) as image:
        medium = read_medium(image)
        check_plan(plan, medium.volume.paths())
        _check_files(plan, medium)
        menus = _edit_configs(medium, plan, media_check)
        check_room(medium.fat, menus.fat)
        added_bytes = sum(len(content) for content in plan.files.values())
        with medium_output(out, base=base, mode=_IMAGE_MODE) as part:
            _check_free_space(out, part, image.size + added_bytes + _SESSION_OVERHEAD)
            implant = _assemble(
                image,
                medium,
                part,
                plan,
                menus=menus,
                media_check=media_check,
                progress=progress,
            )
            _check_result(part, medium, plan, menus)
    return BuildResult(out, menus.command_lines, implant.md5 if implant else None)


def _assemble(
    image: Image,
    medium: Medium,
    part: Path,
    plan: MediaPlan,
    *,
    menus: _EditedMenus,
    media_check: bool,
    progress: Progress,
) -> Implant | None:
    """Write the new ISO to ``part``: the base's data, and a new session with the added files.

    Return the implanted MD5, or None without ``media_check``. The base's metadata is copied first,
    so that xorriso can append its session before the large files are in place. With
    ``media_check``, those files are copied last, and hashed on the way.
    """
    boot_images = (medium.bios.offset, medium.uefi.offset)
    contents = content_extents(image, medium.volume, boot_images)
    files = {**menus.tree, **plan.files}
    appended = appended_partition(medium.gpt, medium.volume, medium.uefi)

    def append_session() -> None:
        grow(
            part,
            image.path.resolve(),
            medium.volume,
            label=plan.label,
            files=tuple(NewFile(path, len(files[path]), path in menus.tree) for path in files),
            disk=medium.gpt.disk if medium.gpt else None,
            appended=appended.extent if appended else None,
        )

    fd = os.open(part, os.O_RDWR | os.O_CLOEXEC)
    try:
        progress("adding files", 0, 0)
        copy_frame(image, fd, contents)
        if media_check:
            append_session()
        else:
            # The copy can run in parallel with xorriso, which neither reads nor writes these
            # extents.
            with ThreadPoolExecutor(1) as pool:
                session_future = pool.submit(append_session)
                copy_contents(image, fd, contents, progress)
                session_future.result()
        with Image(part) as sparse:
            grown = read_medium(sparse)
        # xorriso pads the file beyond the volume; the backup GPT has to be at its very end.
        os.ftruncate(fd, grown.volume.size)
        write_files(fd, grown.volume, files)
        replace_files(fd, grown.fat, menus.fat, session_time(medium.volume.created))
        if media_check:
            return copy_and_sum(image, fd, contents, volume=grown.volume, progress=progress)
        write_all(fd, BLANK, area_offset(grown.volume.descriptor))
        return None
    finally:
        os.close(fd)


def _check_result(part: Path, before: Medium, plan: MediaPlan, menus: _EditedMenus) -> None:
    """Verify the finished image against its base; any problem means a bug in a tool."""
    problems: list[str] = []
    with Image(part) as image:
        after = read_medium(image)
        if after.layout is not before.layout:
            problems.append(f"its layout became {after.layout}")
        if after.volume.label != plan.label:
            problems.append(f"its label is {after.volume.label!r}")
        lost_files = before.volume.paths() - after.volume.paths()
        if lost_files:
            problems.append(f"{len(lost_files)} files are gone, {min(lost_files)} among them")
        mbr_differs = (before.mbr is None) != (after.mbr is None)
        gpt_differs = (before.gpt is None) != (after.gpt is None)
        if mbr_differs or gpt_differs:
            problems.append("a partition table is gone")
        if after.gpt is not None:
            problems += after.gpt.problems
        if info_table(image, after.bios) is not InfoTable.VALID:
            problems.append("the boot info table of the BIOS boot image is wrong")
        fat_menus = {config.path: encode(config.text) for config in after.configs if config.in_fat}
        problems += [
            f"{path} was not changed" for path in menus.fat if fat_menus[path] != menus.fat[path]
        ]
    if problems:
        problem_text = "; ".join(problems)
        raise MediaError(
            f"the built image has errors: {problem_text}",
            "report this with the name of the base and the version of xorriso",
        )
