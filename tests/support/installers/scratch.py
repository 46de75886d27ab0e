"""A scratch root file system in which the chrooted %post and installed programs really run.

It holds copies of the few programs that they call, with their libraries, so the tests never touch
the host's /etc, /root or /usr/libexec. No mount is needed: root uses chroot, and other users use a
user namespace.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import LONG_TIMEOUT_S

PROGRAMS = ("bash", "cat", "chmod", "chown", "cp", "cut", "date", "find", "getent", "grep", "ln",
            "mkdir", "mv", "rm", "sed", "sort")  # fmt: skip
IS_ROOT = os.geteuid() == 0
#: The UID of the admin ``ada``. An unprivileged user namespace maps only a single account, so
#: without root the admin must be that account.
ADA_UID = 1000 if IS_ROOT else 0


def copy_programs(folder: Path) -> Path:
    """Copy the programs and their libraries into ``folder``, for many scratch roots to share."""
    (folder / "usr/bin").mkdir(parents=True)
    program_paths = [Path(shutil.which(name) or f"/missing/{name}") for name in PROGRAMS]
    for path in program_paths:
        shutil.copy(path, folder / "usr/bin" / path.name)
    ldd_result = subprocess.run(
        ["ldd", *map(str, program_paths)], capture_output=True, text=True, check=True
    )
    for library in sorted(set(re.findall(r"(?m)(?:=> |^\s+)(/\S+) \(0x", ldd_result.stdout))):
        target = folder / library.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, target)
    return folder


@dataclass(frozen=True)
class ScratchRoot:
    """A minimal root file system that has only a few programs and accounts."""

    root: Path

    def fill(self, programs: Path) -> None:
        """Populate the root with the programs, folders, accounts and stubs that log their calls.

        ``programs`` is a folder from ``copy_programs``, whose files are hard-linked. The stubs
        append their command lines to /calls.
        """
        shutil.copytree(programs, self.root, copy_function=os.link, dirs_exist_ok=True)
        (self.root / "bin").symlink_to("usr/bin")
        (self.root / "sbin").symlink_to("usr/bin")
        # On Enterprise Linux sh is bash.
        (self.root / "usr/bin/sh").symlink_to("bash")
        for folder in ("dev", "etc", "root", "tmp", "var/log/anaconda", "var/tmp", "var/lib",
                       "boot", "home/ada"):  # fmt: skip
            (self.root / folder).mkdir(parents=True)
        self.write("dev/null", "")
        self.write("etc/passwd", f"root:x:0:0:root:/root:/bin/bash\n"
                                 f"ada:x:{ADA_UID}:{ADA_UID}::/home/ada:/bin/bash\n")  # fmt: skip
        self.write("etc/group", f"root:x:0:\nada:x:{ADA_UID}:\n")
        self.write("etc/nsswitch.conf", "passwd: files\ngroup: files\n")
        for name in ("restorecon", "chkconfig", "grubby"):
            self.write(f"usr/bin/{name}", f'#!/bin/sh\necho "{name} $*" >>/calls\n', 0o755)

    def path(self, name: str) -> Path:
        return self.root / name.lstrip("/")

    def write(self, name: str, text: str, mode: int = 0o644) -> None:
        path = self.path(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def read(self, name: str) -> str:
        return self.path(name).read_text()

    def mode(self, name: str) -> int:
        return stat.S_IMODE(self.path(name).stat().st_mode)

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run ``command`` chrooted into this folder."""
        if IS_ROOT:
            chroot_argv = [shutil.which("chroot") or "/usr/sbin/chroot", str(self.root)]
        else:
            chroot_argv = ["unshare", "-r", "-R", str(self.root)]
        return subprocess.run(
            [*chroot_argv, *command],
            cwd=self.root,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=LONG_TIMEOUT_S,
            check=False,
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
        )
