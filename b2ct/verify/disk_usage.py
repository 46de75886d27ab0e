"""Build the df command that shows how full a node's file systems are, and parse its output."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

#: File system types that hold a node's own data. A mounted CD is left out: it is always full.
LOCAL_KINDS: Final = ("ext2", "ext3", "ext4", "xfs", "btrfs", "vfat", "tmpfs", "overlay")
#: Mount points that the kernel or the container manages itself.
_IGNORED_MOUNTS: Final = ("/dev/", "/proc/", "/sys/", "/run/credentials/", "/run/user/")


def df_command(column: Literal["pcent", "ipcent"], kinds: Iterable[str] = LOCAL_KINDS) -> str:
    """Return the command that lists the used space (``pcent``) or inodes (``ipcent``)."""
    options = " ".join(f"--type={kind}" for kind in kinds)
    return f"df {options} --output={column},target"


def read_usage(output: str) -> dict[str, int]:
    """Parse df's output into the percentage in use, by mount point."""
    usage = {}
    for line in output.splitlines():
        percent, _, mount_point = line.strip().partition("% ")
        if percent.isdecimal() and not f"{mount_point.strip()}/".startswith(_IGNORED_MOUNTS):
            usage[mount_point.strip()] = int(percent)
    return usage
