"""Run qemu-img with the recorded format of an OpenNebula disk.

A link in /usr/local/bin puts this program before the real one. It adds ``-f FORMAT`` to a command
that would guess the format of a known disk, and leaves every other command as it is.

    qemu-img --b2ct-record NAME=FORMAT...    storage_step records formats before a driver runs
    qemu-img --b2ct-assume FORMAT COMMAND... the format of whatever file the command reads
"""

import os
import re
import sys
from pathlib import Path

#: In /usr/sbin, because libvirt also finds the link, and its AppArmor profile allows that folder.
PROGRAM = "/usr/sbin/b2ct-qemu-img"
RECORD = "--b2ct-record"
ASSUME = "--b2ct-assume"
#: Each record is a link to the format's name, which takes no block of this small file system.
_RECORDS = Path("/run/lock/one/b2ct-formats")
_READING_COMMANDS = (
    *("bitmap", "check", "commit", "compare", "convert"),
    *("info", "map", "measure", "rebase", "resize"),
)
#: The options of those commands whose value could be taken for the disk.
_OPTIONS_WITH_VALUE = (
    *("-B", "-F", "-O", "-S", "-T", "-b", "-g", "-l", "-m", "-o", "-r", "-t"),
    *("--merge", "--object", "--output", "--preallocation"),
)
#: Logical volumes, and the exports that tm_mad/lib/ceph.rb makes for a backup.
_ALWAYS_RAW = re.compile(r"/dev/(mapper/)?vg-+one-.*|.*/disk\.\d+\.raw")


def _record(entries: "list[str]") -> None:
    _RECORDS.mkdir(parents=True, exist_ok=True)
    for entry in entries:
        name, _, disk_format = entry.rpartition("=")
        new_link = _RECORDS / f".{os.getpid()}"
        new_link.symlink_to(disk_format)
        new_link.replace(_RECORDS / name)


def _format_of(file: str) -> str:
    """Return the recorded format of a VM's disk or an image, or an empty string."""
    for path in (Path(os.path.abspath(file)), Path(os.path.realpath(file))):  # noqa: PTH100 - it keeps links
        if _ALWAYS_RAW.fullmatch(str(path)):
            return "raw"
        is_vm_disk = path.name.startswith("disk.")
        record = _RECORDS / (f"{path.parent.name}.{path.name}" if is_vm_disk else path.name)
        if os.path.islink(record):  # noqa: PTH114 - Path raises an error without permission
            return os.readlink(record)
    return ""


def _first_operand(arguments: "list[str]") -> str:
    for previous, argument in zip(["", *arguments], arguments):
        if not argument.startswith("-") and previous not in _OPTIONS_WITH_VALUE:
            return argument
    return ""


def with_format(arguments: "list[str]") -> "list[str]":
    """Return qemu-img's arguments, with ``-f FORMAT`` if it would guess a known disk's format."""
    assumed = ""
    if arguments[:1] == [ASSUME]:
        assumed = arguments[1]
        arguments = arguments[2:]
    if not arguments or any(re.match("-f|--format|--image-opts", word) for word in arguments):
        return arguments
    command, *rest = arguments
    disk_format = assumed or _format_of(_first_operand(rest))
    if command in _READING_COMMANDS and disk_format:
        return [command, "-f", disk_format, *rest]
    return arguments


def main() -> None:
    """Record formats, or replace this process with the real qemu-img."""
    if sys.argv[1:2] == [RECORD]:
        _record(sys.argv[2:])
    else:
        os.execv("/usr/bin/qemu-img", ["qemu-img", *with_format(sys.argv[1:])])  # noqa: S606
