"""A fake node in a folder, with the real usermod and a mock systemctl."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

#: A mock that follows systemctl(1): the is-* queries print one word, and fail for an unknown unit.
SYSTEMCTL = """#!/bin/sh
cd "$B2CT_NODE_ROOT" || exit 1
case $1 in
is-active | is-enabled | is-failed)
    [ -e "${1#is-}/$2" ] && echo "${1#is-}" && exit; echo no; exit 1 ;;
esac
echo "systemctl $*" >>log
[ -e "refuse-$1" ] && echo "Failed to $1" >&2 && exit 1
case $1 in
stop) rm -f "active/$2" ;;
reset-failed) rm -f "failed/$2" ;;
disable) rm -f "enabled/$2" ;;
esac
"""
EXPORTFS = """#!/bin/sh
cd "$B2CT_NODE_ROOT" || exit 1
[ -e refuse-exportfs ] && exit 1
cat etc/exports.d/*.exports >exported
"""
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{0} {0}@example.org"


class Node:
    """A fake node in the folder ``root``. Programs run with ``python`` treat that folder as /."""

    def __init__(self, root: Path) -> None:
        self.root = root
        usermod = shutil.which("usermod", path="/usr/sbin:/sbin")
        programs = {
            "systemctl": SYSTEMCTL,
            "exportfs": EXPORTFS,
            "usermod": f'#!/bin/sh\nexec {usermod} --prefix {root} "$@"\n',
            "python": f'#!/bin/sh\nB2CT_NODE_ROOT={root} PATH={root}/bin:$PATH SUDO_USER="$(cat'
            f' {root}/login)" exec {sys.executable} "$@"\n',
        }
        for name, text in programs.items():
            self.write(f"bin/{name}", text).chmod(0o755)
        self.python = str(root / "bin/python")
        self.write("login", "")
        self.write("log", "")
        self.write("etc/passwd", "root:x:0:0::/root:/bin/sh\n")
        self.write("etc/shadow", "root:*:19000:0:99999:7:::\n")
        self.write("etc/group", "sudo:x:27:\nbatch:x:900:\nusers:x:100:\n")

    def write(self, path: str, text: str = "written\n") -> Path:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def read(self, path: str) -> str:
        return (self.root / path.lstrip("/")).read_text()

    def has(self, path: str) -> bool:
        return (self.root / path.lstrip("/")).exists()

    def account(self, name: str, *groups: str, home_root: str = "/home") -> None:
        """Add a user account with a password, supplementary groups and a file in its home."""
        passwd = self.read("etc/passwd")
        uid = 1000 + passwd.count("\n")
        self.write("etc/passwd", f"{passwd}{name}:x:{uid}:100::{home_root}/{name}:/bin/bash\n")
        self.write("etc/shadow", f"{self.read('etc/shadow')}{name}:$6$s$h:19000:0:99999:7:::\n")
        lines = [
            f"{line}{'' if line.endswith(':') else ','}{name}"
            if line.partition(":")[0] in groups
            else line
            for line in self.read("etc/group").splitlines()
        ]
        self.write("etc/group", "\n".join([*lines, ""]))
        self.write(f"{home_root}/{name}/thesis.tex")

    def admin(self, name: str) -> None:
        """Add an admin account with sudo rights and an ssh key, as the installers do."""
        self.account(name, "sudo", "users")
        self.write(f"/etc/sudoers.d/b2ct-{name}", f"{name} ALL=(ALL) NOPASSWD: ALL\n")
        self.write(f"/home/{name}/.ssh/authorized_keys", f"{KEY.format(name)}\n")

    def batch_user(self, name: str) -> None:
        """Add a batch user with an ssh key and a home directory in /srv/batch."""
        self.account(name, "batch", home_root="/srv/batch")
        self.write(f"/etc/ssh/b2ct-batch/{name}", f"{KEY.format(name)}\n")

    def start(self, *units: str) -> None:
        """Mark systemd units as active and enabled."""
        for unit in units:
            self.write(f"active/{unit}")
            self.write(f"enabled/{unit}")

    def squid(self) -> None:
        """Give the node a running Squid with b2ct's drop-in and a cached object."""
        self.write("/etc/systemd/system/squid.service.d/b2ct.conf")
        self.write("/var/spool/squid/00/object")
        self.start("squid.service")

    def shadow(self, name: str) -> tuple[str, str]:
        """Return an account's password hash and expiry day, from the node's /etc/shadow."""
        rows = (line.split(":") for line in self.read("etc/shadow").splitlines())
        return next((row[1], row[7]) for row in rows if row[0] == name)

    def groups(self, name: str) -> set[str]:
        rows = (line.split(":") for line in self.read("etc/group").splitlines())
        return {row[0] for row in rows if name in row[3].split(",")}

    def state(self) -> dict[Path, bytes]:
        """Return the contents of all the node's files, by path."""
        return {path: path.read_bytes() for path in self.root.rglob("*") if path.is_file()}
