"""Print this node's VMs, volumes and image files as JSON, for the reconcile program.

Usage: survey [--datastores FOLDER] [CEPH_USER POOL...]

A node without libvirt has no guests. If an installed tool fails, so does the survey.
"""

import contextlib
import json
import os
import pwd
import re
import shutil
import sys
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from ..commands import capture
from ..user_text import UnreadableError, printable, read_xml

DATASTORES = Path("/var/lib/one/datastores")
VM_FOLDERS = Path("/var/lib/one/vms")
#: b2ct user ban copies the bans here, so that they outlive the database.
BANS_FILE = Path("/var/lib/b2ct/bans.json")
VIRSH = ("virsh", "--connect", "qemu:///system")
MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
MAX_PATH_LENGTH = 4096


def tool_output(*argv: str) -> str:
    """Return a program's output, or ``""`` if it is not installed. Exit if it fails."""
    if not shutil.which(argv[0]):
        return ""
    result = capture(argv)
    if result.returncode:
        sys.exit(printable(f"{argv[0]}: {' '.join(result.stderr.split())}"))
    return result.stdout


def parse_valid_xml(*documents: str) -> "list[Element]":
    """Parse XML documents, skipping unreadable ones such as a half-written file."""
    roots = []
    for document in documents:
        with contextlib.suppress(UnreadableError):
            roots.append(read_xml(document))
    return roots


def macs_and_disks(roots: "list[Element]") -> "dict[str, list[str]]":
    """Return the MAC addresses and disk sources in a VM's XML from libvirt or oned."""
    macs = []
    disks = []
    for root in roots:
        macs += [element.get("address", "") for element in root.iterfind("devices/interface/mac")]
        for nic_tag in ("NIC", "NIC_ALIAS", "PCI"):
            macs += [element.text or "" for element in root.iterfind(f"TEMPLATE/{nic_tag}/MAC")]
        disks += [element.text or "" for element in root.iterfind("TEMPLATE/DISK/SOURCE")]
        for element in root.iterfind("devices/disk//source"):
            file = (element.get("file") or element.get("dev") or "")[:MAX_PATH_LENGTH]
            disks.append(os.path.realpath(file) if file else element.get("name", ""))
    return {
        "macs": sorted({mac for mac in map(str.lower, macs) if MAC.fullmatch(mac)}),
        "disks": sorted({disk[:MAX_PATH_LENGTH] for disk in disks}),
    }


def domains() -> "list[str]":
    """Return the names of OpenNebula's guests in libvirt."""
    names = tool_output(*VIRSH, "list", "--all", "--name").split()
    return [name for name in names if re.fullmatch(r"one-[0-9]+", name)]


def survey(ceph_user: str = "", *pools: str, folder: Path = DATASTORES) -> "dict[str, Any]":
    """Return this node's guests and VM folders by VM ID, its volumes and its image files.

    The VM folders and image files are those in the datastores below ``folder``. The volumes are
    OpenNebula's logical volumes, and its RBD images in ``pools``. ``unreadable`` lists the IDs of
    the VMs whose XML cannot be parsed.
    """
    guests = {}
    unreadable_vm_ids = set()
    for name in domains():
        try:
            roots = parse_valid_xml(tool_output(*VIRSH, "dumpxml", name))
        except SystemExit:
            if name in domains():
                raise
            continue  # the guest was powered off after it was listed
        guests[name[4:]] = macs_and_disks(roots)
        if not roots:
            unreadable_vm_ids.add(int(name[4:]))
    volumes = tool_output("lvs", "--readonly", "--noheadings", "--options", "vg_name,lv_name")
    if Path("/etc/ceph/b2ct.conf").exists():
        for pool in pools:
            volumes += tool_output(
                "rbd", "--conf", "/etc/ceph/b2ct.conf", "--id", ceph_user, "ls", pool
            )
    bans = {}
    with contextlib.suppress(FileNotFoundError, ValueError):  # the other nodes have it, too
        bans = json.loads(BANS_FILE.read_text(encoding="utf-8"))
    # Continue as oneadmin, because a file server may refuse root.
    with contextlib.suppress(KeyError):
        oneadmin = pwd.getpwnam("oneadmin")
        os.setgid(oneadmin.pw_gid)
        os.setuid(oneadmin.pw_uid)
    folders = {}
    image_files = []
    datastores = [path for path in folder.glob("[0-9]*") if path.name.isdigit() and path.is_dir()]
    for entry in (entry for datastore in datastores for entry in datastore.iterdir()):
        if entry.name.isdigit() and entry.is_dir():
            deployments = sorted(
                entry.glob("deployment.*"), key=lambda path: (len(path.name), path.name)
            )
            documents = []
            for file in (*deployments[-1:], *entry.glob("vm.xml")):
                with contextlib.suppress(FileNotFoundError):  # the VM has just moved or ended
                    documents.append(file.read_text("utf-8", "replace"))
            roots = parse_valid_xml(*documents)
            folders[entry.name] = macs_and_disks(roots)
            if documents and not roots:
                unreadable_vm_ids.add(int(entry.name))
        elif re.fullmatch(r"[0-9a-f]{32}", entry.name):
            image_files.append(str(entry))
    return {
        "is_frontend": Path("/etc/one/oned.conf").exists(),
        # The highest VM ID so far: a front-end keeps each VM's folder even after termination.
        "former": [
            max(
                (int(path.name) for path in VM_FOLDERS.glob("*") if path.name.isdigit()), default=-1
            )
        ],
        "location": str(folder),
        # oneadmin cannot read the SAN file system's mount point while nothing is mounted.
        "is_unmounted": folder.exists() and not os.access(folder, os.R_OK | os.X_OK),
        "bans": bans,
        "guests": guests,
        "folders": folders,
        "files": image_files,
        "unreadable": sorted(unreadable_vm_ids),
        "datastores": [int(datastore.name) for datastore in datastores],
        "volumes": sorted({name for name in volumes.split() if "one-" in name}),
    }


def main() -> None:
    """Print the survey."""
    args = sys.argv[1:]
    folder = DATASTORES
    if args[:1] == ["--datastores"]:
        args, folder = args[2:], Path(args[1])
    print(json.dumps(survey(*args, folder=folder)))
