"""What oned asks of the drivers (src/tm/TransferManager.cc), and what must be true afterwards.

``recover`` is ``onevm recover --retry``. In states without a retry (LifeCycleManager::retry), it is
``recover --failure`` and the user's command again.
"""

import re
import shutil
from pathlib import Path

from tests.storage import hosts, lvm_double
from tests.storage.cloud import BLOCK, COPY, PERSISTENT, VM, VOLATILE, element, image_content
from tests.storage.hosts import DATASTORES, RIG, on
from tests.storage.lvm_double import MARKER, MIB

SAVED_IMAGE = 9
_OF_DATASTORE = r"\w+/(\.monitor|\d+(/\.monitor)?|1/image\d(\.snap(/.*)?)?)"
_OF_VM = r"(/\.host|/deployment\.0|/disk\.\d(\.snap(/(\d|disk\.\d\.snap))?)?)?"


class Operation:
    """An operation on a VM that has run on node1, and has written to its disks."""

    #: The VM's LCM_STATE (include/VirtualMachine.h).
    lcm = 0
    #: The hosts whose loss can disturb it.
    hosts = ("node1",)
    #: The disks that must survive, and whether the VM ends on the front-end or ends altogether.
    kept = (COPY, PERSISTENT)
    is_stored = False
    is_ended = False
    is_rolled_back = False

    def __init__(self, cloud):
        self.cloud = cloud

    def leave_out_persistent_disk(self):
        del self.cloud.sizes[PERSISTENT]
        del self.cloud.contents[PERSISTENT]
        self.kept = (COPY,)

    @staticmethod
    def applies_to(storage):
        return True

    def prepare(self):
        self.complete(Deploy)
        on("node1", "mkdir", "-p", self.cloud.folder)
        on("node1", "tee", self.cloud.folder / "deployment.0", feed=b"<domain/>")
        self.cloud.write(3 * BLOCK, 0xA0)

    def complete(self, kind):
        self.cloud.lcm = kind.lcm
        assert kind(self.cloud).run(), f"{kind.__name__} has failed"

    def disk(self, number, host=""):
        return f"{host or self.cloud.host}:{self.cloud.folder}/disk.{number}"

    def recover(self):
        return self.run()

    def check_interrupted(self):
        for disk in self.kept:
            has_copy = self.cloud.contents[disk] in self.cloud.copies(disk)
            assert has_copy, f"no complete copy of disk {disk}"

    def check_disks(self):
        for disk, expected in self.cloud.contents.items():
            content = self.cloud.read_disk(disk)
            assert content, f"disk {disk} is missing"
            has_old_data = MARKER in content
            assert not has_old_data, f"disk {disk} has the LUN's old data"
            is_intact = content == expected
            assert is_intact, f"disk {disk} has wrong content"

    def check_image(self, number, *allowed):
        is_intact = self.cloud.read_image(number) in allowed
        assert is_intact, f"image {number} has wrong content"

    def check_finished(self):
        self.check_disks()

    def leftovers(self):
        cloud = self.cloud
        place = "front" if self.is_stored else cloud.host
        allowed = [_OF_DATASTORE, r"\w+\.dev/(qemu|vg-one-\d+)", r"vg-one-1/img-one-.*", r"one-\d"]
        if not self.is_ended:
            group = 1 if cloud.storage.images == "lvm" else cloud.datastore
            volume = rf"vg-one-{group}/(img-one-1|(lv|vm)-one-{VM}-(pool|\d)((_one)?_s\d)?)"
            allowed += [f"({place}|shared)/{cloud.datastore}/{VM}{_OF_VM}", "one-.*"]
            allowed += [volume, f"{place}.dev/{volume}"]
        folders = (*hosts.FILE_SYSTEMS, *(f"{host}.dev" for host in hosts.HOSTS))
        names = [path.removeprefix(f"{RIG}/") for path in hosts.paths(*folders)]
        names += lvm_double.read_volumes()
        if cloud.storage.images == "ceph":
            names += cloud.rbd_images()
        return [name for name in names if not re.fullmatch("|".join(allowed), name)]


class Deploy(Operation):
    lcm = 1

    def prepare(self):
        pass

    def run(self):
        return all(
            self.cloud.step(action, f"front:{self.cloud.source(disk)}", self.disk(disk), disk=disk)
            for disk, action in ((COPY, "clone"), (PERSISTENT, "ln"))
            if disk in self.cloud.sizes
        )

    def check_interrupted(self):
        for image in (COPY, PERSISTENT):
            self.check_image(image, image_content(image))


class DeployRolledBack(Deploy):
    """The admin gives up: ``onevm recover --delete``."""

    is_ended = True
    is_rolled_back = True

    def recover(self):
        cloud = self.cloud
        cloud.lcm = 23
        is_empty = all(cloud.step("delete", self.disk(disk), disk=disk) for disk in cloud.sizes)
        return is_empty and cloud.step("delete", f"node1:{cloud.folder}")

    def check_finished(self):
        self.check_interrupted()


class AttachVolatile(Operation):
    lcm = 33

    def prepare(self):
        super().prepare()
        self.cloud.sizes[VOLATILE] = 1
        self.cloud.contents[VOLATILE] = bytes(MIB)

    def run(self):
        cloud = self.cloud
        return cloud.step("mkimage", 1, cloud.storage.format, self.disk(VOLATILE), disk=VOLATILE)

    def recover(self):
        self.cloud.history.append(("node1", 0))  # as each attach does
        has_succeeded = self.run()
        self.cloud.history.pop()
        return has_succeeded


class MigrateCold(Operation):
    lcm = 8
    hosts = ("node1", "node2")
    source = "node1"
    target = ("node2", 0)

    def prepare(self):
        super().prepare()
        self.cloud.history.append(self.target)

    def run(self):
        cloud = self.cloud
        source = f"{self.source}:{DATASTORES}/0/{VM}"
        target = f"{self.target[0]}:{cloud.folder}"
        are_disks_moved = all(
            cloud.step("mv", f"{source}/disk.{disk}", f"{target}/disk.{disk}", disk=disk)
            for disk in cloud.sizes
        )
        return are_disks_moved and cloud.step("mv", source, target)


class MigrateRolledBack(MigrateCold):
    """``recover --failure`` copies nothing. The VM runs on if it can, and migrates later."""

    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return storage.system in ("local", "ssh", "fs_lvm_ssh")

    def recover(self):
        cloud = self.cloud
        cloud.history.pop()
        if all(map(cloud.read_disk, cloud.sizes)):
            cloud.write(5 * BLOCK, 0xB0)
        cloud.history.append(self.target)
        return self.run()


class MigrateToDatastore(MigrateCold):
    hosts = ("node2",)
    target = ("node2", 100)

    @staticmethod
    def applies_to(storage):
        # Oned refuses it for Ceph, and fs_lvm_ssh/mv cannot create the thin volumes.
        return storage.images != "ceph" and not storage.is_thin


class Relaunch(MigrateCold):
    """The VM leaves a dead host."""

    lcm = 60
    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return storage.system not in ("local", "ssh")

    def prepare(self):
        super().prepare()
        on("node1", "find", "/run/host/", "-type", "l", "-delete")

    def run(self):
        (RIG / "node1.down").touch()
        return super().run()

    def leftovers(self):
        return [name for name in super().leftovers() if not name.startswith("node1/")]


class Undeploy(MigrateCold):
    lcm = 30
    hosts = ("node1",)
    target = ("front", 0)
    is_stored = True

    def prepare(self):
        Operation.prepare(self)

    def check_finished(self):
        self.check_interrupted()


class Stop(Undeploy):
    lcm = 10

    @staticmethod
    def applies_to(storage):
        # Only the LVM drivers tell it from Undeploy.
        return storage.is_lvm


class Resume(MigrateCold):
    lcm = 31
    hosts = ("node2",)
    source = "front"
    stored_by = Undeploy

    def prepare(self):
        Operation.prepare(self)
        self.complete(self.stored_by)
        self.cloud.history.append(self.target)


class ResumeStopped(Resume):
    lcm = 9
    stored_by = Stop
    applies_to = staticmethod(Stop.applies_to)


class MigrateLive(MigrateCold):
    """The steps of one_vmm_exec.rb. The test does the part of QEMU and vmm/kvm/migrate."""

    lcm = 4

    @staticmethod
    def applies_to(storage):
        return not storage.is_thin  # the guard refuses it

    def prepare(self):
        super().prepare()
        (RIG / "node1.dev/qemu").touch()

    def run(self):
        cloud = self.cloud
        arguments = ("node1", "node2", cloud.folder)
        (RIG / "recovered").unlink(missing_ok=True)
        if not cloud.step("premigrate", *arguments) or not (RIG / "node1.dev/qemu").exists():
            cloud.step("failmigrate", *arguments)
            return (RIG / "recovered").exists()
        if cloud.storage.system in ("local", "ssh"):
            folders = [RIG / f"{host}/0/{VM}" for host in self.hosts]
            try:
                shutil.copytree(*folders, symlinks=True, dirs_exist_ok=True)
            except OSError:
                cloud.step("failmigrate", *arguments)
                return False
        (RIG / "node1.dev/qemu").rename(RIG / "node2.dev/qemu")
        return cloud.step("postmigrate", *arguments)


class Terminate(Operation):
    lcm = 11
    kept = (PERSISTENT,)
    is_ended = True

    def run(self, host="node1"):
        cloud = self.cloud
        image = cloud.source(PERSISTENT)
        return (
            cloud.step("delete", self.disk(COPY, host), disk=COPY)
            and cloud.step("mvds", self.disk(PERSISTENT, host), image, disk=PERSISTENT)
            and cloud.step("delete", f"{host}:{cloud.folder}")
        )

    def check_interrupted(self):
        super().check_interrupted()
        self.check_image(PERSISTENT, image_content(PERSISTENT), self.cloud.contents[PERSISTENT])

    def check_finished(self):
        self.check_image(PERSISTENT, self.cloud.contents[PERSISTENT])
        image = Path(self.cloud.source(PERSISTENT))
        assert not image.exists() or image.stat().st_blocks * 512 < MIB, "the image is not sparse"


class TerminateSecondUser(Terminate):
    """The persistent image has been saved once, which changes its files."""

    @staticmethod
    def applies_to(storage):
        return storage.format == "qcow2"

    def prepare(self):
        self.complete(Deploy)
        self.complete(Terminate)
        super().prepare()


class TerminateUndeployed(Terminate):
    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return (storage.images, storage.system) != ("ceph", "ssh")  # mvds.ssh refuses it

    def prepare(self):
        super().prepare()
        self.complete(Undeploy)

    def run(self):
        return super().run("front")

    def recover(self):
        # A retry names the VM's last host, although the disks have left it.
        return super().run("node1")


class SaveAs(Operation):
    lcm = 27
    host = "node1"

    def prepare(self):
        super().prepare()
        if self.cloud.storage.images == "lvm":
            self.cloud.create_image(SAVED_IMAGE, bytes(2 * MIB))

    def run(self):
        image = self.cloud.source(SAVED_IMAGE)
        return self.cloud.step("cpds", self.disk(COPY, self.host), image, -1, disk=COPY)

    def recover(self):
        if self.cloud.storage.images == "ceph":
            on("front", "rbd", "rm", self.cloud.source(SAVED_IMAGE), check=False)
        return self.run()

    def check_finished(self):
        self.check_image(SAVED_IMAGE, self.cloud.contents[COPY])
        if not self.is_stored:
            self.check_disks()


class SaveAsRunning(SaveAs):
    lcm = 26

    @staticmethod
    def applies_to(storage):
        return storage.system not in ("qcow2", "ssh") or storage.images == "ssh"  # needs QEMU


class SaveAsUndeployed(SaveAs):
    lcm = 67
    host = "front"
    hosts = ("node2",)
    is_stored = True
    applies_to = staticmethod(TerminateUndeployed.applies_to)

    def prepare(self):
        super().prepare()
        self.complete(Undeploy)


class Resize(Operation):
    lcm = 63

    def prepare(self):
        super().prepare()
        if self.is_stored:
            self.complete(Undeploy)
        self.before = self.cloud.contents[COPY]
        self.cloud.contents[COPY] += bytes(MIB)
        self.cloud.sizes[COPY] = 3

    def run(self):
        return self.cloud.step("resize", self.disk(COPY), 3, disk=COPY)

    def check_interrupted(self):
        allowed = (self.before, self.cloud.contents[COPY])
        is_intact = any(copy in allowed for copy in self.cloud.copies(COPY))
        assert is_intact, "the disk is damaged, or has grown by old data"

    def check_finished(self):
        Operation.check_interrupted(self)
        if not self.is_stored:
            self.check_disks()


class ResizeUndeployed(Resize):
    lcm = 64
    is_stored = True
    applies_to = staticmethod(Relaunch.applies_to)


class Snapshot(Operation):
    lcm = 51
    action = "snap_create"
    number = COPY

    @staticmethod
    def applies_to(storage):
        is_thick = storage.is_lvm and not storage.is_thin
        return not is_thick and (storage.images, storage.system) != ("ceph", "ssh")

    def run(self, snapshot=0):
        return self.cloud.step(self.action, self.disk(self.number), snapshot, disk=self.number)

    def recover(self):
        return self.run(snapshot=1)


class DeleteSnapshot(Snapshot):
    lcm = 53
    action = "snap_delete"

    def prepare(self):
        super().prepare()
        cloud = self.cloud
        assert cloud.step("snap_create", self.disk(self.number), 0, disk=self.number)
        snapshot = element("SNAPSHOT", ID=0, ACTIVE="YES")
        cloud.snapshots = element("SNAPSHOTS", snapshot, DISK_ID=self.number)
        self.in_snapshot = cloud.contents[self.number]
        cloud.write(5 * BLOCK, 0xB0)

    def recover(self):
        """If the snapshot is already gone, the script fails, and ``recover --success`` is right."""
        return self.run() or not self.has_snapshot()

    def has_snapshot(self):
        cloud = self.cloud
        if cloud.storage.system == "ceph":
            return bool(on("front", "rbd", "snap", "ls", f"one/one-0-{VM}-0"))
        names = (*hosts.paths("node1", "shared"), *lvm_double.read_volumes())
        return any(name.endswith(("disk.0.snap/0", "_s0")) for name in names)


class Revert(DeleteSnapshot):
    """The user gives up the disk's present content, so only the snapshot must survive."""

    lcm = 52
    action = "snap_revert"
    kept = (PERSISTENT,)

    def prepare(self):
        super().prepare()
        self.cloud.contents[self.number] = self.in_snapshot

    def recover(self):
        return self.run()


class RevertPersistent(Revert):
    number = PERSISTENT
    kept = (COPY,)

    def check_finished(self):
        self.check_disks()
        self.complete(Terminate)
        self.check_image(PERSISTENT, self.in_snapshot)


#: A second disk would double their cases, and add nothing to Deploy and MigrateCold.
WITH_ONE_DISK = (
    *(DeployRolledBack, MigrateRolledBack, MigrateToDatastore, Relaunch),
    *(Undeploy, Stop, Resume, ResumeStopped),
)
OPERATIONS = (
    *(Deploy, DeployRolledBack, AttachVolatile),
    *(MigrateCold, MigrateRolledBack, MigrateToDatastore, MigrateLive, Relaunch),
    *(Undeploy, Stop, Resume, ResumeStopped),
    *(Terminate, TerminateSecondUser, TerminateUndeployed),
    *(SaveAs, SaveAsRunning, SaveAsUndeployed, Resize, ResizeUndeployed),
    *(Snapshot, DeleteSnapshot, Revert, RevertPersistent),
)
