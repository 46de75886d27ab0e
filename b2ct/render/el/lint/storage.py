"""Disk lint rules: erase only a disk that %pre checked or an ID names, never the USB key."""

from __future__ import annotations

import re

from b2ct.render.el.parse import Command, ParsedKickstart
from b2ct.render.fragments import Findings

#: A kickstart without %pre may erase a disk only by its name in this directory.
BY_ID = "/dev/disk/by-id/"
_SINGLE_DISK_BY_ID = re.compile(rf"{BY_ID}[\w.:+@=-]+")
_ERASING_COMMANDS = frozenset({"clearpart", "zerombr", "autopart"})
_DISK_NAMING_COMMANDS = frozenset(
    {"part", "partition", "raid", "clearpart", "ignoredisk", "bootloader"}
)
_DISK_OPTIONS = ("--drives", "--ondisk", "--ondrive", "--only-use", "--boot-drive", "--driveorder")
_KERNEL_DISK_NAME = re.compile(r"(?:/dev/)?(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+|\*)")
_USB_DISK = re.compile(r"by-id/usb-|by-path/.*usb", re.IGNORECASE)
_CONDITION = re.compile(r"@[a-z]+(?::\w+)?")
_CHOSEN_DISK_OPTION = re.compile(r"[a-z-]+=@\{disk(?::[\w-]+)?\}")
_FUNCTION_START = re.compile(r"^([a-z_]+)\(\) \{")
#: Pairs of (writer, guard): a function of %pre that calls the writer must call the guard first. The
#: fragments of a known node need guard_disks. Those of an unknown server need the dialog, which
#: calls last_screen. Those of worker VMs need find_empty_disk.
_WRITERS_AND_GUARDS = (
    ("node_files", "guard_disks"),
    ("profile_files", "run_dialog"),
    ("worker_files", "find_empty_disk"),
)
_DIALOG_AND_GUARD = ("run_dialog", "last_screen")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of the commands that erase disks, partition them or set up booting."""
    only_use_commands = [
        command
        for command in parsed.commands
        if command.name == "ignoredisk" and command.option("--only-use")
    ]
    for command in parsed.commands:
        if command.in_fragment:
            continue
        yield from _check_erasing(command, only_use_commands)
        yield from _check_disk_names(command)
    yield from _check_storage_fragments(parsed)


def _check_erasing(command: Command, only_use_commands: list[Command]) -> Findings:
    """Yield findings if a command, such as clearpart, could erase the wrong disk.

    This is for commands that %pre does not generate, so no script has checked the disk. They are
    safe only if ``ignoredisk --only-use`` (``only_use_commands``) names disks by ID.
    """
    name = command.name
    if (
        name not in _ERASING_COMMANDS
        or "--none" in command.tokens
        or _is_limited_by_id(only_use_commands)
    ):
        return
    yield (
        command.number,
        f"{name} erases a disk that no script has checked",
        "write it into an %include file in %pre, after the disk and its content were checked,"
        f" or limit it: ignoredisk --only-use={BY_ID}NAME",
    )
    if not only_use_commands and not command.option("--drives"):
        yield (
            command.number,
            f"{name} takes every disk, the USB key included",
            "limit it: ignoredisk --only-use=DISK",
        )


def _is_limited_by_id(only_use_commands: list[Command]) -> bool:
    """Return whether ``--only-use`` names only by-id disks, which no other server has."""
    disks: list[str] = []
    for command in only_use_commands:
        disks += (command.option("--only-use") or "").split(",")
    return bool(disks) and all(_SINGLE_DISK_BY_ID.fullmatch(disk) for disk in disks)


def _check_disk_names(command: Command) -> Findings:
    """Yield a finding for each disk that a command names by its kernel name or as a USB device."""
    if command.name not in _DISK_NAMING_COMMANDS:
        return
    for option in _DISK_OPTIONS:
        for disk in (command.option(option) or "").split(","):
            if _KERNEL_DISK_NAME.fullmatch(disk):
                yield (
                    command.number,
                    f"{option}={disk} can be the USB key: kernel names change between boots",
                    "use a name below /dev/disk/by-id, or choose the disk in %pre",
                )
            elif _USB_DISK.search(disk):
                yield (
                    command.number,
                    f"{option}={disk} is a USB device, like the USB key",
                    "name a fixed disk",
                )


def _check_storage_fragments(parsed: ParsedKickstart) -> Findings:
    """Yield findings if the storage commands that %pre writes could touch an unchecked disk.

    They must name disks only by ``@{disk}`` placeholders, which %pre fills with the disks it has
    chosen. Before it writes an erasing command, %pre must have checked that the disk may be erased.
    """
    erases_disk = False
    for fragment_set in parsed.sets:
        for line in fragment_set.fragments.get("storage.ks", ()):
            tokens = [token for token in line.text.split() if not _CONDITION.fullmatch(token)]
            if not tokens:
                continue
            command_name = tokens[0]
            erases_disk = erases_disk or command_name in _ERASING_COMMANDS
            disk_options = [token for token in tokens if token.startswith(_DISK_OPTIONS)]
            if not all(_CHOSEN_DISK_OPTION.fullmatch(token) for token in disk_options):
                yield (
                    line.number,
                    f"{command_name} names another disk than the one that %pre has checked",
                    "write @{disk} there",
                )
            if command_name in {"clearpart", "ignoredisk"} and not disk_options:
                yield (
                    line.number,
                    f"{command_name} takes every disk, the USB key included",
                    "limit it to @{disk}",
                )
            if command_name in {"part", "partition"} and not disk_options:
                yield (
                    line.number,
                    f"{command_name} may land on any of the disks",
                    "add --ondisk=@{disk}",
                )
    if erases_disk and not _is_erasing_guarded(parsed):
        yield (
            0,
            "%pre writes clearpart without asking whether the disk may be erased",
            "call guard_disks, or last_screen in the dialog, before the fragments are written",
        )


def _is_erasing_guarded(parsed: ParsedKickstart) -> bool:
    """Return whether %pre always checks the disk before it writes the storage commands.

    Each shell function that calls a writer must call that writer's guard first. For a server that
    is not in site.yml (``profile_files``), the dialog must also ask for consent. A %pre that calls
    neither ``node_files`` nor ``worker_files`` counts as unguarded.
    """
    calls_by_function = _calls_by_function(parsed)
    for writer, guard in _WRITERS_AND_GUARDS:
        for calls in calls_by_function.values():
            if writer in calls and guard not in calls[: calls.index(writer)]:
                return False
    dialog, dialog_guard = _DIALOG_AND_GUARD
    all_calls = {call for calls in calls_by_function.values() for call in calls}
    if "profile_files" in all_calls and dialog_guard not in calls_by_function.get(dialog, ()):
        return False
    return "worker_files" in all_calls or "node_files" in all_calls


def _calls_by_function(parsed: ParsedKickstart) -> dict[str, list[str]]:
    """Return the first word of each line of each shell function in %pre, by function name.

    This approximates the function's calls, in order. Keywords and assignments are included too.
    """
    functions: dict[str, list[str]] = {}
    current_calls: list[str] = []
    for section in parsed.sections:
        if section.name != "%pre":
            continue
        for line in section.body:
            if match := _FUNCTION_START.match(line):
                current_calls = functions.setdefault(match[1], [])
            elif line[:1] == " " and (tokens := line.split(None, 1)):
                current_calls.append(tokens[0])
    return functions
