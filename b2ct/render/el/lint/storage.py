"""Disks: only one that %pre has checked or that its ID names is erased, never the install key."""

from __future__ import annotations

import re

from b2ct.render.el.parse import Command, ParsedKickstart
from b2ct.render.fragments import Findings

#: The folder of the names by which a kickstart without %pre may erase disks.
BY_ID = "/dev/disk/by-id/"
_ONE_BY_ID = re.compile(rf"{BY_ID}[\w.:+@=-]+")
_ERASING = frozenset({"clearpart", "zerombr", "autopart"})
_PLACING = frozenset({"part", "partition", "raid", "clearpart", "ignoredisk", "bootloader"})
_OPTIONS = ("--drives", "--ondisk", "--ondrive", "--only-use", "--boot-drive", "--driveorder")
_KERNEL_NAME = re.compile(r"(?:/dev/)?(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+|\*)")
_USB = re.compile(r"by-id/usb-|by-path/.*usb", re.IGNORECASE)
_CONDITION = re.compile(r"@[a-z]+(?::\w+)?")
_CHOSEN = re.compile(r"[a-z-]+=@\{disk(?::[\w-]+)?\}")
_FUNCTION = re.compile(r"^([a-z_]+)\(\) \{")
#: (writer, guard): a function of %pre that calls the writer must call the guard before. The
#: fragments of a known node need guard_disks, those of an unknown machine the dialog, which calls
#: last_screen, and those of virtual workers find_empty_disk.
_BEFORE = (
    ("node_files", "guard_disks"),
    ("profile_files", "run_dialog"),
    ("worker_files", "find_empty_disk"),
)
_WITHIN = ("run_dialog", "last_screen")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of the commands that erase, partition and boot."""
    limited = [
        command
        for command in parsed.commands
        if command.name == "ignoredisk" and command.option("--only-use")
    ]
    for command in parsed.commands:
        if command.in_fragment:
            continue
        yield from _erasing(command, limited)
        yield from _placing(command)
    yield from _fragments(parsed)


def _erasing(command: Command, limited: list[Command]) -> Findings:
    name = command.name
    if name not in _ERASING or "--none" in command.words or _is_limited_by_id(limited):
        return
    yield (
        command.number,
        f"{name} erases a disk that no script has checked",
        "write it into an %include file in %pre, after the disk and its content were checked,"
        f" or limit it: ignoredisk --only-use={BY_ID}NAME",
    )
    if not limited and not command.option("--drives"):
        yield (
            command.number,
            f"{name} takes every disk, the USB key included",
            "limit it: ignoredisk --only-use=DISK",
        )


def _is_limited_by_id(limited: list[Command]) -> bool:
    """Return whether the installer sees only disks that have these names on no other server."""
    disks: list[str] = []
    for command in limited:
        disks += (command.option("--only-use") or "").split(",")
    return bool(disks) and all(_ONE_BY_ID.fullmatch(disk) for disk in disks)


def _placing(command: Command) -> Findings:
    if command.name not in _PLACING:
        return
    for name in _OPTIONS:
        for disk in (command.option(name) or "").split(","):
            if _KERNEL_NAME.fullmatch(disk):
                yield (
                    command.number,
                    f"{name}={disk} can be the USB key: kernel names change between boots",
                    "use a name below /dev/disk/by-id, or choose the disk in %pre",
                )
            elif _USB.search(disk):
                yield (
                    command.number,
                    f"{name}={disk} is a USB device, like the USB key",
                    "name a fixed disk",
                )


def _fragments(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of %pre's fragments: they must use the chosen disk, after a check."""
    erasing = False
    for fragments in parsed.sets:
        for line in fragments.fragments.get("storage.ks", ()):
            words = [word for word in line.text.split() if not _CONDITION.fullmatch(word)]
            if not words:
                continue
            name = words[0]
            erasing = erasing or name in _ERASING
            named = [word for word in words if word.startswith(_OPTIONS)]
            if not all(_CHOSEN.fullmatch(word) for word in named):
                yield (
                    line.number,
                    f"{name} names another disk than the one that %pre has checked",
                    "write @{disk} there",
                )
            if name in {"clearpart", "ignoredisk"} and not named:
                yield (
                    line.number,
                    f"{name} takes every disk, the USB key included",
                    "limit it to @{disk}",
                )
            if name in {"part", "partition"} and not named:
                yield (
                    line.number,
                    f"{name} may land on any of the disks",
                    "add --ondisk=@{disk}",
                )
    if erasing and not _guarded(parsed):
        yield (
            0,
            "%pre writes clearpart without asking whether the disk may be erased",
            "call guard_disks, or last_screen in the dialog, before the fragments are written",
        )


def _guarded(parsed: ParsedKickstart) -> bool:
    """Return whether each function of %pre that writes fragments checks the disk before."""
    functions = _calls(parsed)
    for writer, guard in _BEFORE:
        for calls in functions.values():
            if writer in calls and guard not in calls[: calls.index(writer)]:
                return False
    outer, inner = _WITHIN
    called = {call for calls in functions.values() for call in calls}
    if "profile_files" in called and inner not in functions.get(outer, ()):
        return False
    return "worker_files" in called or "node_files" in called


def _calls(parsed: ParsedKickstart) -> dict[str, list[str]]:
    """Return the first word of each line by function of %pre: they include its calls."""
    functions: dict[str, list[str]] = {}
    current: list[str] = []
    for section in parsed.sections:
        if section.name != "%pre":
            continue
        for line in section.body:
            if match := _FUNCTION.match(line):
                current = functions.setdefault(match[1], [])
            elif line[:1] == " " and (words := line.split(None, 1)):
                current.append(words[0])
    return functions
