"""One VM on one kind of storage: what oned says about it, and what its disks contain."""

import base64
import functools
import json
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.storage import faults, hosts
from tests.storage.hosts import DATASTORES, HOME, HOSTS, RIG, on
from tests.storage.lvm_double import MIB

VM = 7
#: How much the guest writes at a time.
BLOCK = MIB // 8
#: The IDs of its disks. A copy is larger than its image.
COPY = 0
PERSISTENT = 1
VOLATILE = 2
IMAGE_DATASTORE = 1
SYSTEM_DATASTORES = (0, 100)
_CEPH = {"POOL_NAME": "one", "CEPH_CONF": RIG / "ceph/ceph.conf"}


@dataclass(frozen=True)
class Storage:
    images: str
    system: str
    format: str = "raw"
    is_thin: bool = False
    #: As with GFS2, the front-end does not mount the shared file system.
    has_bridges: bool = False

    @property
    def is_lvm(self):
        return "lvm" in self.system


STORAGES = {
    "local_raw": Storage("local", "local"),
    "local_qcow2": Storage("local", "local", "qcow2"),
    "ssh": Storage("ssh", "ssh", "qcow2"),
    "shared": Storage("shared", "shared"),
    "gfs2": Storage("qcow2", "qcow2", "qcow2", has_bridges=True),
    "qcow2_to_ssh": Storage("qcow2", "ssh", "qcow2"),
    "fs_lvm_nfs": Storage("fs_lvm", "fs_lvm"),
    "fs_lvm_ssh": Storage("fs_lvm_ssh", "fs_lvm_ssh"),
    "fs_lvm_thin": Storage("fs_lvm_ssh", "fs_lvm_ssh", is_thin=True),
    "native_lvm": Storage("lvm", "lvm", is_thin=True),
    "ceph_rbd": Storage("ceph", "ceph"),
    "ceph_to_ssh": Storage("ceph", "ssh"),
}


def element(tag, *children, **fields):
    texts = [f"<{key}>{value}</{key}>" for key, value in fields.items()]
    return f"<{tag}>{''.join((*texts, *children))}</{tag}>"


def overwritten(content, offset, data):
    return content[:offset] + data + content[offset + len(data) :]


def image_content(number):
    return overwritten(bytes(MIB), BLOCK, bytes([0x10 + number]) * BLOCK)


@functools.cache
def _routed(script):
    """Return the command with which oned's driver starts a script."""
    argv = ["ruby", f"-r{hosts.GUARD.parent}/route_steps.rb", RIG / "one_tm.rb", f"{script} "]
    return subprocess.check_output(argv, env=hosts.ENVIRONMENT, text=True).split()


class Cloud:
    def __init__(self, storage):
        self.storage = storage
        self.lcm = 0
        self.history = [("node1", 0)]
        self.sizes = {COPY: 2, PERSISTENT: 1}
        self.snapshots = ""
        #: What the guest must read from each disk.
        self.contents = {COPY: image_content(COPY) + bytes(MIB)}
        self.contents[PERSISTENT] = image_content(PERSISTENT)
        self.fault = None
        self.changes_ceph = storage.images == "ceph"
        hosts.clear()
        if storage.images == "ceph":
            self._clear_ceph()
        self._create_datastore(IMAGE_DATASTORE, storage.images)
        for number in SYSTEM_DATASTORES:
            self._create_datastore(number, storage.system)
        for number in self.sizes:
            self.create_image(number, image_content(number))

    @property
    def host(self):
        return self.history[-1][0]

    @property
    def datastore(self):
        return self.history[-1][1]

    @property
    def folder(self):
        return DATASTORES / str(self.datastore) / str(VM)

    @property
    def image_host(self):
        return "node1" if self.storage.has_bridges else "front"

    def source(self, image):
        names = {"lvm": f"vg-one-1/img-one-{image}", "ceph": f"one/one-{image}"}
        return names.get(self.storage.images, f"{DATASTORES}/1/image{image}")

    def _create_datastore(self, number, driver):
        storage = self.storage
        is_shared = driver in ("shared", "qcow2", "fs_lvm")
        (RIG / f"shared/{number}").mkdir()
        for host in HOSTS:
            if is_shared and not (host == "front" and storage.has_bridges):
                (RIG / f"{host}/{number}").symlink_to(RIG / f"shared/{number}")
            else:
                (RIG / f"{host}/{number}").mkdir()
        is_volume_group = storage.is_lvm and number != IMAGE_DATASTORE
        has_bridges = storage.has_bridges or is_volume_group or driver in ("lvm", "ceph")
        template = element("TEMPLATE", BRIDGE_LIST="node2" if has_bridges else "", **_CEPH)
        fields = {"TM_MAD": driver, "DS_MAD": "fs", "BASE_PATH": DATASTORES / str(number)}
        description = element("DATASTORE", template, ID=number, NAME=number, **fields)
        (RIG / f"datastore-{number}.xml").write_text(description)

    def rbd_images(self):
        return on("front", "rbd", "ls", "one").decode().split()

    def _clear_ceph(self):
        while entries := json.loads(on("front", "rbd", "ls", "-l", "--format=json", "one")):
            for entry in reversed(entries):
                image = f"one/{entry['image']}"
                if "snapshot" in entry:
                    for verb in ("unprotect", "rm"):
                        snapshot = f"{image}@{entry['snapshot']}"
                        on("front", "rbd", "snap", verb, snapshot, check=False)
                else:
                    on("front", "rbd", "rm", image, check=False)

    def create_image(self, number, content):
        source = self.source(number)
        file = RIG / "image"
        file.write_bytes(content)
        size = f"{len(content) // MIB}M"
        if self.storage.images == "ceph":
            on("front", "rbd", "import", file, source)
        elif self.storage.images == "lvm":
            lvcreate = ("flock", "/run/lock/one/tm-onelvm-vg-one-1.lock", "sudo", "lvcreate")
            place = ("-L", size, "vg-one-1")
            if number == PERSISTENT:
                on("node1", *lvcreate, "--thin", "-L", size, f"{source}-pool")
                place = ("-V", size, f"{source}-pool")
            on("node1", *lvcreate, "-K", "-ky", "-n", Path(source).name, *place)
            on("node1", "cp", file, f"/dev/{source}")
            on("node1", "sudo", "lvchange", "-an", source)
        else:
            on(self.image_host, "qemu-img", "convert", "-O", self.storage.format, file, source)
        fields = {"SIZE": 1, "PERSISTENT": int(number == PERSISTENT), "SOURCE": source}
        description = element("IMAGE", ID=number, DATASTORE_ID=IMAGE_DATASTORE, **fields)
        (RIG / f"image-{number}.xml").write_text(description)

    def _disk_description(self, disk):
        storage = self.storage
        kind = "BLOCK" if storage.is_lvm else "RBD" if storage.system == "ceph" else "FILE"
        fields = {"DISK_ID": disk, "SIZE": self.sizes[disk], "FORMAT": storage.format}
        fields |= {"DISK_TYPE": kind, "TARGET": "vda", **_CEPH}
        if storage.is_thin:
            fields["LVM_THIN_ENABLE"] = "yes"
        if disk == VOLATILE:
            return element(
                "DISK", TYPE="fs", ATTACH="YES", TM_MAD=storage.system, DATASTORE_ID=0, **fields
            )
        fields |= {"IMAGE_ID": disk, "SOURCE": self.source(disk), "ORIGINAL_SIZE": 1}
        fields |= {"TYPE": kind, "TM_MAD": storage.images, "DATASTORE_ID": IMAGE_DATASTORE}
        if storage.images != storage.system:
            fields["TM_MAD_SYSTEM"] = storage.system
        if disk == PERSISTENT:
            return element("DISK", CLONE="NO", SAVE="YES", PERSISTENT="YES", **fields)
        return element("DISK", CLONE="YES", SAVE="NO", **fields)

    def description(self):
        drivers = {"TM_MAD": self.storage.system, "VM_MAD": "kvm"}
        records = [
            element("HISTORY", SEQ=index, STIME=index, HOSTNAME=host, DS_ID=datastore, **drivers)
            for index, (host, datastore) in enumerate(self.history)
        ]
        template = element("TEMPLATE", *map(self._disk_description, self.sizes))
        parts = (template, element("HISTORY_RECORDS", *records), self.snapshots)
        return element("VM", *parts, ID=VM, STATE=3, LCM_STATE=self.lcm, DEPLOY_ID=f"one-{VM}")

    def step(self, action, *arguments, disk=None):
        """Run a script as one_tm.rb does, for a disk or the VM's folder; return if it succeeds."""
        storage = self.storage
        is_image = disk in (COPY, PERSISTENT)
        script = HOME / "remotes/tm" / (storage.images if is_image else storage.system) / action
        if script.with_suffix(f".{storage.system}").exists():
            script = script.with_suffix(f".{storage.system}")
        words = (*arguments, VM, IMAGE_DATASTORE if is_image else self.datastore)
        (RIG / "vm.xml").write_text(self.description())
        feed = base64.b64encode(self.description().encode()) if "migrate" in action else b""
        run = faults.run if self.changes_ceph else faults.run_or_replay
        return run([*_routed(script), *map(str, words)], feed, self.fault)

    def _rbd_image(self, disk):
        names = {COPY: f"one/one-0-{VM}-0", VOLATILE: f"one/one-sys-{VM}-{VOLATILE}"}
        return names.get(disk, self.source(disk))

    def write(self, offset, byte):
        """Write to each disk as the guest would."""
        data = bytes([byte]) * BLOCK
        for disk, content in self.contents.items():
            self.contents[disk] = overwritten(content, offset, data)
            if self.storage.system == "ceph":
                diff = b"rbd diff v1\nw" + struct.pack("<QQ", offset, len(data)) + data + b"e"
                on("front", "rbd", "import-diff", "-", self._rbd_image(disk), feed=diff)
            else:
                file = self._resolved(self.host, self.folder / f"disk.{disk}")
                command = f"write -P {byte} {offset} {len(data)}"
                on(self.host, "qemu-io", "-f", self.storage.format, "-c", command, file)

    def _resolved(self, host, path):
        return (on(host, "realpath", "-e", path, check=False) or b"").decode().strip()

    def _read_file(self, host, path):
        if self.storage.format == "raw":
            return on(host, "cat", path, check=False)
        file = self._resolved(host, path)
        convert = ("qemu-img", "convert", "-f", "qcow2", file, RIG / "read")
        if not file or on(host, *convert, check=False) is None:
            return None
        return (RIG / "read").read_bytes()

    def read_disk(self, disk):
        """Return what a guest on the VM's host would read."""
        if self.storage.system == "ceph":
            return on("front", "rbd", "export", self._rbd_image(disk), "-", check=False)
        return self._read_file(self.host, self.folder / f"disk.{disk}")

    def read_image(self, number):
        if self.storage.images == "ceph":
            return on("front", "rbd", "export", self.source(number), "-", check=False)
        if self.storage.images == "lvm":
            return hosts.volume_contents().get(self.source(number))
        return self._read_file(self.image_host, self.source(number))

    def copies(self, disk):
        """Yield the content of each place in which an admin would look for a disk."""
        yield from hosts.volume_contents().values()
        yield self.read_disk(disk)
        yield self.read_image(disk)
        for datastore in SYSTEM_DATASTORES:
            for host in HOSTS:
                yield self._read_file(host, DATASTORES / f"{datastore}/{VM}/disk.{disk}")
