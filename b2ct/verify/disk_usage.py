"""How full a node's file systems are."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

#: Kinds of file systems that hold a node's own data; a mounted CD is always full.
LOCAL_KINDS: Final = ("ext2", "ext3", "ext4", "xfs", "btrfs", "vfat", "tmpfs", "overlay")
#: Mount points that the kernel or the container manages itself.
_IGNORED: Final = ("/dev/", "/proc/", "/sys/", "/run/credentials/", "/run/user/")


def question(column: Literal["pcent", "ipcent"], kinds: Iterable[str] = LOCAL_KINDS) -> str:
    """Return the command that lists the used space (``pcent``) or inodes (``ipcent``)."""
    options = " ".join(f"--type={kind}" for kind in kinds)
    return f"df {options} --output={column},target"


def read_usage(answer: str) -> dict[str, int]:
    """Return the percentage in use of each mount point."""
    usage = {}
    for line in answer.splitlines():
        percent, _, folder = line.strip().partition("% ")
        if percent.isdecimal() and not f"{folder.strip()}/".startswith(_IGNORED):
            usage[folder.strip()] = int(percent)
    return usage
