"""Print what this node has of virtual machines and images, as JSON for the program reconcile.

Usage: survey [--datastores FOLDER] [CEPH_USER POOL...]

A node without libvirt has no guests. If a program that is there fails, so does the survey.
"""

import contextlib
import json
import os
import pwd
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from ..user_text import UnreadableError, printable, read_xml

DATASTORES = Path("/var/lib/one/datastores")
MACHINES = Path("/var/lib/one/vms")
VIRSH = ("virsh", "--connect", "qemu:///system")
MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
LONGEST_PATH = 4096


def output(*argv: str) -> bytes:
    """Return the output of a program, or nothing if it is not installed."""
    if not shutil.which(argv[0]):
        return b""
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, check=False)
    if done.returncode:
        sys.exit(printable(f"{argv[0]}: {' '.join(done.stderr.decode(errors='replace').split())}"))
    return done.stdout


def described(*texts: bytes) -> "list[Element]":
    """Return those descriptions that can be read; a file may never have been written to its end."""
    roots = []
    for text in texts:
        with contextlib.suppress(UnreadableError):
            roots.append(read_xml(text.decode(errors="replace")))
    return roots


def taken(roots: "list[Element]") -> "dict[str, list[str]]":
    """Return MAC addresses and disks from descriptions of a machine, libvirt's or oned's."""
    macs = []
    disks = []
    for root in roots:
        macs += [one.get("address", "") for one in root.iterfind("devices/interface/mac")]
        for card in ("NIC", "NIC_ALIAS", "PCI"):
            macs += [one.text or "" for one in root.iterfind(f"TEMPLATE/{card}/MAC")]
        disks += [one.text or "" for one in root.iterfind("TEMPLATE/DISK/SOURCE")]
        for one in root.iterfind("devices/disk//source"):
            file = (one.get("file") or one.get("dev") or "")[:LONGEST_PATH]
            disks.append(os.path.realpath(file) if file else one.get("name", ""))
    return {
        "macs": sorted({mac for mac in map(str.lower, macs) if MAC.fullmatch(mac)}),
        "disks": sorted({disk[:LONGEST_PATH] for disk in disks}),
    }


def domains() -> "list[str]":
    """Return the names of OpenNebula's guests in libvirt."""
    names = output(*VIRSH, "list", "--all", "--name").decode(errors="replace").split()
    return [name for name in names if re.fullmatch(r"one-[0-9]+", name)]


def survey(user: str = "", *pools: str, folder: Path = DATASTORES) -> "dict[str, Any]":
    """Return guests and folders by their machine's ID, and the names of volumes and other files."""
    guests = {}
    unreadable = set()
    for name in domains():
        try:
            roots = described(output(*VIRSH, "dumpxml", name))
        except SystemExit:
            if name in domains():
                raise
            continue  # its user has just switched it off
        guests[name[4:]] = taken(roots)
        if not roots:
            unreadable.add(int(name[4:]))
    volumes = output("lvs", "--readonly", "--noheadings", "--options", "vg_name,lv_name")
    if Path("/etc/ceph/b2ct.conf").exists():
        for pool in pools:
            volumes += output("rbd", "--conf", "/etc/ceph/b2ct.conf", "--id", user, "ls", pool)
    # A file server may refuse root.
    with contextlib.suppress(KeyError):
        account = pwd.getpwnam("oneadmin")
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)
    folders = {}
    files = []
    stores = [one for one in folder.glob("[0-9]*") if one.name.isdigit() and one.is_dir()]
    for entry in (entry for store in stores for entry in store.iterdir()):
        if entry.name.isdigit() and entry.is_dir():
            starts = sorted(entry.glob("deployment.*"), key=lambda it: (len(it.name), it.name))
            texts = []
            for file in (*starts[-1:], *entry.glob("vm.xml")):
                with contextlib.suppress(FileNotFoundError):  # the machine has just moved or ended
                    texts.append(file.read_bytes())
            roots = described(*texts)
            folders[entry.name] = taken(roots)
            if texts and not roots:
                unreadable.add(int(entry.name))
        elif re.fullmatch(r"[0-9a-f]{32}", entry.name):
            files.append(str(entry))
    return {
        "is_frontend": Path("/etc/one/oned.conf").exists(),
        # A front-end keeps a folder for each machine, also after its end.
        "former": [
            max((int(one.name) for one in MACHINES.glob("*") if one.name.isdigit()), default=-1)
        ],
        "location": str(folder),
        # The bare mount point of the SAN's file system is closed to oneadmin.
        "is_unmounted": folder.exists() and not os.access(folder, os.R_OK | os.X_OK),
        "guests": guests,
        "folders": folders,
        "files": files,
        "unreadable": sorted(unreadable),
        "datastores": [int(store.name) for store in stores],
        "volumes": sorted({name for name in volumes.decode().split() if "one-" in name}),
    }


def main() -> None:
    """Print the survey."""
    words = sys.argv[1:]
    folder = DATASTORES
    if words[:1] == ["--datastores"]:
        words, folder = words[2:], Path(words[1])
    print(json.dumps(survey(*words, folder=folder)))
