"""Run b2ct commands in a Python from which Linux-only features have been removed.

Each argument is one command, with tabs between its words.
"""

import fcntl
import os
import resource
import select
import signal
import socket
import sys
import time
from importlib import import_module

LINUX_ONLY = {
    os: (
        *("sched_getaffinity", "sched_setaffinity", "memfd_create", "pidfd_open", "pipe2"),
        *("posix_fadvise", "posix_fallocate", "fdatasync", "copy_file_range", "splice", "eventfd"),
        *("getxattr", "setxattr", "listxattr", "removexattr", "getresuid", "getrandom"),
        *("O_TMPFILE", "O_DIRECT", "O_PATH", "O_NOATIME"),
    ),
    fcntl: ("F_SETPIPE_SZ", "F_OFD_SETLK", "F_ADD_SEALS"),
    resource: ("prlimit",),
    select: ("epoll",),
    signal: ("pidfd_send_signal", "SIGPWR", "SIGRTMIN"),
    socket: ("AF_NETLINK", "AF_PACKET", "SO_PEERCRED"),
    time: ("CLOCK_BOOTTIME",),
}


def hide_linux_features(event: str, arguments: tuple[object, ...]) -> None:
    """Act as an audit hook that hides /proc, /sys and Linux-only C library functions."""
    is_read = event in {"open", "os.listdir", "os.scandir"}
    if is_read and f"{arguments[0]}/".startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in {"memfd_create", "prctl", "unshare"}:
        raise AttributeError(arguments[1])


if __name__ == "__main__":
    for module, names in LINUX_ONLY.items():
        for name in names:
            vars(module).pop(name, None)
    sys.addaudithook(hide_linux_features)
    # Leave sys.platform unchanged: otherwise the standard library would import macOS modules.
    import_module("b2ct.commands._workstation").is_linux = lambda: False
    main = import_module("b2ct.cli").main
    for command in sys.argv[1:]:
        assert not main(command.split("\t"), standalone_mode=False), command
