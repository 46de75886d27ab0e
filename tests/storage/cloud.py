"""One VM on one kind of storage: its description in oned, and the content of its disks."""

import base64
import functools
import json
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.storage import faults, hosts
from tests.storage.hosts import DATASTORES, HOSTS, ONE_HOME, RIG, run_on
from tests.storage.lvm_double import MIB

VM_ID = 7
#: The size of each write by the guest.
BLOCK_BYTES = MIB // 8
#: The IDs of the VM's disks. The non-persistent copy is larger than its image.
COPY = 0
PERSISTENT = 1
VOLATILE = 2
IMAGE_DATASTORE = 1
SYSTEM_DATASTORES = (0, 100)
_CEPH_ATTRIBUTES = {"POOL_NAME": "one", "CEPH_CONF": RIG / "ceph/ceph.conf"}


@dataclass(frozen=True)
class Storage:
    """A storage setup; ``images`` and ``system`` are the TM drivers of the two datastore types."""

    images: str
    system: str
    format: str = "raw"
    is_thin: bool = False
    #: The front-end does not mount the shared file system (as with GFS2), so bridge hosts are used.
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


def xml_element(tag, *children, **fields):
    """Return XML text for ``tag``, with an element for each field, followed by ``children``."""
    texts = [f"<{key}>{value}</{key}>" for key, value in fields.items()]
    return f"<{tag}>{''.join((*texts, *children))}</{tag}>"


def overwritten(content, offset, data):
    """Return ``content`` with the bytes at ``offset`` replaced by ``data``."""
    return content[:offset] + data + content[offset + len(data) :]


def image_content(image_id):
    """Return an image's initial content: 1 MiB of zeros, with one block unique to the image."""
    return overwritten(bytes(MIB), BLOCK_BYTES, bytes([0x10 + image_id]) * BLOCK_BYTES)


@functools.cache
def _routed_command(script):
    """Return the command line with which oned's TM driver starts a script."""
    argv = ["ruby", f"-r{hosts.GUARD.parent}/route_steps.rb", RIG / "one_tm.rb", f"{script} "]
    return subprocess.check_output(argv, env=hosts.ENVIRONMENT, text=True).split()


class SingleVmCloud:
    """Freshly created datastores and images, and the state of the one VM that uses them."""

    def __init__(self, storage):
        """Wipe the hosts, and create the datastores and the two images of the VM.

        ``lcm`` is the VM's LCM_STATE, ``history`` its (host, system datastore) placements, and
        ``sizes`` the size of each of its disks in MiB.
        """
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
        for object_id in SYSTEM_DATASTORES:
            self._create_datastore(object_id, storage.system)
        for object_id in self.sizes:
            self.create_image(object_id, image_content(object_id))

    @property
    def host(self):
        return self.history[-1][0]

    @property
    def datastore(self):
        return self.history[-1][1]

    @property
    def folder(self):
        return DATASTORES / str(self.datastore) / str(VM_ID)

    @property
    def image_host(self):
        """The host that can access the image datastore."""
        return "node1" if self.storage.has_bridges else "front"

    def image_source(self, image_id):
        """Return an image's SOURCE: a logical volume, an RBD image or a file path."""
        names = {"lvm": f"vg-one-1/img-one-{image_id}", "ceph": f"one/one-{image_id}"}
        return names.get(self.storage.images, f"{DATASTORES}/1/image{image_id}")

    def _create_datastore(self, datastore_id, driver):
        """Create a datastore's folder on each host, shared or local, and write its XML."""
        storage = self.storage
        is_shared = driver in ("shared", "qcow2", "fs_lvm")
        (RIG / f"shared/{datastore_id}").mkdir()
        for host in HOSTS:
            if is_shared and not (host == "front" and storage.has_bridges):
                (RIG / f"{host}/{datastore_id}").symlink_to(RIG / f"shared/{datastore_id}")
            else:
                (RIG / f"{host}/{datastore_id}").mkdir()
        is_volume_group = storage.is_lvm and datastore_id != IMAGE_DATASTORE
        has_bridges = storage.has_bridges or is_volume_group or driver in ("lvm", "ceph")
        template = xml_element(
            "TEMPLATE", BRIDGE_LIST="node2" if has_bridges else "", **_CEPH_ATTRIBUTES
        )
        fields = {"TM_MAD": driver, "DS_MAD": "fs", "BASE_PATH": DATASTORES / str(datastore_id)}
        description = xml_element(
            "DATASTORE", template, ID=datastore_id, NAME=datastore_id, **fields
        )
        (RIG / f"datastore-{datastore_id}.xml").write_text(description)

    def rbd_images(self):
        return run_on("front", "rbd", "ls", "one").decode().split()

    def _clear_ceph(self):
        """Remove all snapshots and images from the Ceph pool; repeat until it is empty."""
        while entries := json.loads(run_on("front", "rbd", "ls", "-l", "--format=json", "one")):
            for entry in reversed(entries):
                image = f"one/{entry['image']}"
                if "snapshot" in entry:
                    for verb in ("unprotect", "rm"):
                        snapshot = f"{image}@{entry['snapshot']}"
                        run_on("front", "rbd", "snap", verb, snapshot, check=False)
                else:
                    run_on("front", "rbd", "rm", image, check=False)

    def create_image(self, image_id, content):
        """Store an image with this content in the image datastore, and write its XML."""
        source = self.image_source(image_id)
        file = RIG / "image"
        file.write_bytes(content)
        size = f"{len(content) // MIB}M"
        if self.storage.images == "ceph":
            run_on("front", "rbd", "import", file, source)
        elif self.storage.images == "lvm":
            lvcreate = ("flock", "/run/lock/one/tm-onelvm-vg-one-1.lock", "sudo", "lvcreate")
            size_and_pool = ("-L", size, "vg-one-1")
            if image_id == PERSISTENT:
                run_on("node1", *lvcreate, "--thin", "-L", size, f"{source}-pool")
                size_and_pool = ("-V", size, f"{source}-pool")
            run_on("node1", *lvcreate, "-K", "-ky", "-n", Path(source).name, *size_and_pool)
            run_on("node1", "cp", file, f"/dev/{source}")
            run_on("node1", "sudo", "lvchange", "-an", source)
        else:
            run_on(self.image_host, "qemu-img", "convert", "-O", self.storage.format, file, source)
        fields = {"SIZE": 1, "PERSISTENT": int(image_id == PERSISTENT), "SOURCE": source}
        description = xml_element("IMAGE", ID=image_id, DATASTORE_ID=IMAGE_DATASTORE, **fields)
        (RIG / f"image-{image_id}.xml").write_text(description)

    def _disk_description(self, disk):
        """Return the DISK element that oned would have for one of the VM's disks."""
        storage = self.storage
        disk_type = "BLOCK" if storage.is_lvm else "RBD" if storage.system == "ceph" else "FILE"
        fields = {"DISK_ID": disk, "SIZE": self.sizes[disk], "FORMAT": storage.format}
        fields["DRIVER"] = storage.format
        fields |= {"DISK_TYPE": disk_type, "TARGET": "vda", **_CEPH_ATTRIBUTES}
        if storage.is_thin:
            fields["LVM_THIN_ENABLE"] = "yes"
        if disk == VOLATILE:
            return xml_element(
                "DISK", TYPE="fs", ATTACH="YES", TM_MAD=storage.system, DATASTORE_ID=0, **fields
            )
        fields |= {"IMAGE_ID": disk, "SOURCE": self.image_source(disk), "ORIGINAL_SIZE": 1}
        fields |= {"TYPE": disk_type, "TM_MAD": storage.images, "DATASTORE_ID": IMAGE_DATASTORE}
        if storage.images != storage.system:
            fields["TM_MAD_SYSTEM"] = storage.system
        if disk == PERSISTENT:
            return xml_element("DISK", CLONE="NO", SAVE="YES", PERSISTENT="YES", **fields)
        return xml_element("DISK", CLONE="YES", SAVE="NO", **fields)

    def vm_xml(self):
        """Return the VM's XML as ``one.vm.info`` would."""
        drivers = {"TM_MAD": self.storage.system, "VM_MAD": "kvm"}
        records = [
            xml_element(
                "HISTORY", SEQ=index, STIME=index, HOSTNAME=host, DS_ID=datastore, **drivers
            )
            for index, (host, datastore) in enumerate(self.history)
        ]
        template = xml_element("TEMPLATE", *map(self._disk_description, self.sizes))
        parts = (template, xml_element("HISTORY_RECORDS", *records), self.snapshots)
        return xml_element(
            "VM", *parts, ID=VM_ID, STATE=3, LCM_STATE=self.lcm, DEPLOY_ID=f"one-{VM_ID}"
        )

    def step(self, action, *arguments, disk=None):
        """Run a TM driver script as one_tm.rb does, and return whether it succeeds.

        The script acts on ``disk``, or on the VM's folder if that is None. ``self.fault``, if set,
        may strike it. Earlier results can be replayed unless Ceph is changed, whose pool cannot be
        saved.
        """
        storage = self.storage
        is_image = disk in (COPY, PERSISTENT)
        script = ONE_HOME / "remotes/tm" / (storage.images if is_image else storage.system) / action
        if script.with_suffix(f".{storage.system}").exists():
            script = script.with_suffix(f".{storage.system}")
        script_arguments = (*arguments, VM_ID, IMAGE_DATASTORE if is_image else self.datastore)
        (RIG / "vm.xml").write_text(self.vm_xml())
        stdin = base64.b64encode(self.vm_xml().encode()) if "migrate" in action else b""
        run = faults.run if self.changes_ceph else faults.run_or_replay
        return run([*_routed_command(script), *map(str, script_arguments)], stdin, self.fault)

    def _rbd_image(self, disk):
        names = {COPY: f"one/one-0-{VM_ID}-0", VOLATILE: f"one/one-sys-{VM_ID}-{VOLATILE}"}
        return names.get(disk, self.image_source(disk))

    def write(self, offset, byte):
        """Write a block filled with ``byte`` to each disk as the guest, and update ``contents``."""
        data = bytes([byte]) * BLOCK_BYTES
        for disk, content in self.contents.items():
            self.contents[disk] = overwritten(content, offset, data)
            if self.storage.system == "ceph":
                diff = b"rbd diff v1\nw" + struct.pack("<QQ", offset, len(data)) + data + b"e"
                run_on("front", "rbd", "import-diff", "-", self._rbd_image(disk), stdin=diff)
            else:
                file = self._realpath(self.host, self.folder / f"disk.{disk}")
                command = f"write -P {byte} {offset} {len(data)}"
                run_on(self.host, "qemu-io", "-f", self.storage.format, "-c", command, file)

    def _realpath(self, host, path):
        """Return a path on a host with its links resolved, or "" if it does not exist."""
        return (run_on(host, "realpath", "-e", path, check=False) or b"").decode().strip()

    def _read_file(self, host, path):
        """Return the raw content of a disk file on a host, or None if it is unreadable."""
        if self.storage.format == "raw":
            return run_on(host, "cat", path, check=False)
        file = self._realpath(host, path)
        convert = ("qemu-img", "convert", "-f", "qcow2", file, RIG / "read")
        if not file or run_on(host, *convert, check=False) is None:
            return None
        return (RIG / "read").read_bytes()

    def read_disk(self, disk):
        """Return what a guest on the VM's host would read."""
        if self.storage.system == "ceph":
            return run_on("front", "rbd", "export", self._rbd_image(disk), "-", check=False)
        return self._read_file(self.host, self.folder / f"disk.{disk}")

    def read_image(self, image_id):
        """Return the raw content of an image, or None if it is unreadable."""
        if self.storage.images == "ceph":
            return run_on("front", "rbd", "export", self.image_source(image_id), "-", check=False)
        if self.storage.images == "lvm":
            return hosts.volume_contents().get(self.image_source(image_id))
        return self._read_file(self.image_host, self.image_source(image_id))

    def copies(self, disk):
        """Yield the content of each place in which an admin would look for a disk."""
        yield from hosts.volume_contents().values()
        yield self.read_disk(disk)
        yield self.read_image(disk)
        for datastore in SYSTEM_DATASTORES:
            for host in HOSTS:
                yield self._read_file(host, DATASTORES / f"{datastore}/{VM_ID}/disk.{disk}")
