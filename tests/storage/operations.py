"""The driver calls of each VM operation (src/tm/TransferManager.cc), and their postconditions.

``recover`` is ``onevm recover --retry``. In states without a retry (LifeCycleManager::retry), it is
``recover --failure`` and the user's command again.
"""

import re
import shutil
from pathlib import Path

from tests.storage import hosts, lvm_double
from tests.storage.cloud import (
    BLOCK_BYTES,
    COPY,
    PERSISTENT,
    VM_ID,
    VOLATILE,
    image_content,
    xml_element,
)
from tests.storage.hosts import DATASTORES, RIG, run_on
from tests.storage.lvm_double import MIB, OLD_DATA_MARKER

SAVED_IMAGE = 9
_DATASTORE_FILES = r"\w+/(\.monitor|\d+(/\.monitor)?|1/image\d(\.snap(/.*)?)?)"
_VM_FILES = r"(/\.host|/deployment\.0|/disk\.\d(\.snap(/(\d|disk\.\d\.snap))?)?)?"


class Operation:
    """An operation on a VM that has run on node1, and has written to its disks."""

    #: The VM's LCM_STATE (include/VirtualMachine.h).
    lcm = 0
    #: The hosts whose failure can disturb the operation.
    hosts = ("node1",)
    #: The disks that must survive; whether the VM ends up stored on the front-end, or terminated.
    kept = (COPY, PERSISTENT)
    is_stored = False
    is_terminated = False
    is_rolled_back = False

    def __init__(self, cloud):
        self.cloud = cloud

    def leave_out_persistent_disk(self):
        """Remove the VM's persistent disk, for operations where it would only add cases."""
        del self.cloud.sizes[PERSISTENT]
        del self.cloud.contents[PERSISTENT]
        self.kept = (COPY,)

    @staticmethod
    def applies_to(storage):
        """Return whether this operation is tested on this kind of storage."""
        return True

    def prepare(self):
        """Bring the VM into the state from which the operation starts."""
        self.run_undisturbed(Deploy)
        run_on("node1", "mkdir", "-p", self.cloud.folder)
        run_on("node1", "tee", self.cloud.folder / "deployment.0", stdin=b"<domain/>")
        self.cloud.write(3 * BLOCK_BYTES, 0xA0)

    def run_undisturbed(self, operation_class):
        """Run another operation as part of the set-up, and assert that it succeeds."""
        self.cloud.lcm = operation_class.lcm
        assert operation_class(self.cloud).run(), f"{operation_class.__name__} has failed"

    def disk_location(self, disk_id, host=""):
        """Return a disk's ``HOST:PATH``, as the driver scripts take it."""
        return f"{host or self.cloud.host}:{self.cloud.folder}/disk.{disk_id}"

    def recover(self):
        """Do what the admin does after a failure, and return whether that succeeds."""
        return self.run()

    def check_interrupted(self):
        """Assert that a complete copy of each disk that must survive exists somewhere."""
        for disk in self.kept:
            has_copy = self.cloud.contents[disk] in self.cloud.copies(disk)
            assert has_copy, f"no complete copy of disk {disk}"

    def check_disks(self):
        """Assert that the guest would read exactly the expected content from each disk."""
        for disk, expected in self.cloud.contents.items():
            content = self.cloud.read_disk(disk)
            assert content, f"disk {disk} is missing"
            has_old_data = OLD_DATA_MARKER in content
            assert not has_old_data, f"disk {disk} has the LUN's old data"
            is_intact = content == expected
            assert is_intact, f"disk {disk} has wrong content"

    def check_image(self, image_id, *allowed):
        """Assert that an image has one of the allowed contents."""
        is_intact = self.cloud.read_image(image_id) in allowed
        assert is_intact, f"image {image_id} has wrong content"

    def check_finished(self):
        """Assert what must hold once the operation has completed or been recovered."""
        self.check_disks()

    def leftovers(self):
        """Return the files, volumes and RBD images that should not exist after the operation.

        The datastores' own files and the images are always allowed. Unless the VM is terminated, so
        are its files and volumes, but only at its final location.
        """
        cloud = self.cloud
        vm_host = "front" if self.is_stored else cloud.host
        allowed = [
            _DATASTORE_FILES,
            r"\w+\.dev/(qemu|vg-one-\d+)",
            r"vg-one-1/img-one-.*",
            r"one-\d",
        ]
        if not self.is_terminated:
            group = 1 if cloud.storage.images == "lvm" else cloud.datastore
            volume = rf"vg-one-{group}/(img-one-1|(lv|vm)-one-{VM_ID}-(pool|\d)((_one)?_s\d)?)"
            allowed += [f"({vm_host}|shared)/{cloud.datastore}/{VM_ID}{_VM_FILES}", "one-.*"]
            allowed += [volume, f"{vm_host}.dev/{volume}"]
        folders = (*hosts.FILE_SYSTEMS, *(f"{host}.dev" for host in hosts.HOSTS))
        names = [path.removeprefix(f"{RIG}/") for path in hosts.walk_paths(*folders)]
        names += lvm_double.read_volumes()
        if cloud.storage.images == "ceph":
            names += cloud.rbd_images()
        return [name for name in names if not re.fullmatch("|".join(allowed), name)]


class Deploy(Operation):
    lcm = 1

    def prepare(self):
        pass

    def run(self):
        """Clone the non-persistent image, and link the persistent one."""
        return all(
            self.cloud.step(
                action,
                f"front:{self.cloud.image_source(disk)}",
                self.disk_location(disk),
                disk=disk,
            )
            for disk, action in ((COPY, "clone"), (PERSISTENT, "ln"))
            if disk in self.cloud.sizes
        )

    def check_interrupted(self):
        """Assert that both source images are unchanged."""
        for image in (COPY, PERSISTENT):
            self.check_image(image, image_content(image))


class DeployRolledBack(Deploy):
    """The admin gives up: ``onevm recover --delete``."""

    is_terminated = True
    is_rolled_back = True

    def recover(self):
        """Delete each disk, and then the VM's folder."""
        cloud = self.cloud
        cloud.lcm = 23
        are_disks_deleted = all(
            cloud.step("delete", self.disk_location(disk), disk=disk) for disk in cloud.sizes
        )
        return are_disks_deleted and cloud.step("delete", f"node1:{cloud.folder}")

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
        return cloud.step(
            "mkimage", 1, cloud.storage.format, self.disk_location(VOLATILE), disk=VOLATILE
        )

    def recover(self):
        """Attach the disk again, as the user would after the failure."""
        self.cloud.history.append(("node1", 0))  # each attach adds a history record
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
        """Move each disk, and then the VM's folder, to the target."""
        cloud = self.cloud
        source = f"{self.source}:{DATASTORES}/0/{VM_ID}"
        target = f"{self.target[0]}:{cloud.folder}"
        are_disks_moved = all(
            cloud.step("mv", f"{source}/disk.{disk}", f"{target}/disk.{disk}", disk=disk)
            for disk in cloud.sizes
        )
        return are_disks_moved and cloud.step("mv", source, target)


class MigrateRolledBack(MigrateCold):
    """``recover --failure`` copies nothing. The VM keeps running if it can, and migrates later."""

    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return storage.system in ("local", "ssh", "fs_lvm_ssh")

    def recover(self):
        """Let the VM write on its old host if its disks are still there, and migrate it again."""
        cloud = self.cloud
        cloud.history.pop()
        if all(map(cloud.read_disk, cloud.sizes)):
            cloud.write(5 * BLOCK_BYTES, 0xB0)
        cloud.history.append(self.target)
        return self.run()


class MigrateToDatastore(MigrateCold):
    hosts = ("node2",)
    target = ("node2", 100)

    @staticmethod
    def applies_to(storage):
        # oned refuses this for Ceph, and fs_lvm_ssh/mv cannot create the thin volumes.
        return storage.images != "ceph" and not storage.is_thin


class Relaunch(MigrateCold):
    """The VM is moved away from a host that has failed."""

    lcm = 60
    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return storage.system not in ("local", "ssh")

    def prepare(self):
        """Also deactivate the volumes on node1, as the failure of that host would."""
        super().prepare()
        run_on("node1", "find", "/run/host/", "-type", "l", "-delete")

    def run(self):
        (RIG / "node1.down").touch()
        return super().run()

    def leftovers(self):
        """Ignore the files on node1, which is down and cannot be cleaned up."""
        return [name for name in super().leftovers() if not name.startswith("node1/")]


class Undeploy(MigrateCold):
    lcm = 30
    hosts = ("node1",)
    target = ("front", 0)
    is_stored = True

    def prepare(self):
        Operation.prepare(self)

    def check_finished(self):
        """Assert only that each disk has a complete copy, as no guest reads the disks now."""
        self.check_interrupted()


class Stop(Undeploy):
    lcm = 10

    @staticmethod
    def applies_to(storage):
        # Only the LVM drivers distinguish Stop from Undeploy.
        return storage.is_lvm


class Resume(MigrateCold):
    lcm = 31
    hosts = ("node2",)
    source = "front"
    stored_by = Undeploy

    def prepare(self):
        Operation.prepare(self)
        self.run_undisturbed(self.stored_by)
        self.cloud.history.append(self.target)


class ResumeStopped(Resume):
    lcm = 9
    stored_by = Stop
    applies_to = staticmethod(Stop.applies_to)


class MigrateLive(MigrateCold):
    """The steps of one_vmm_exec.rb. The test plays the part of QEMU and vmm/kvm/migrate."""

    lcm = 4

    @staticmethod
    def applies_to(storage):
        return not storage.is_thin  # the guard refuses it

    def prepare(self):
        super().prepare()
        (RIG / "node1.dev/qemu").touch()

    def run(self):
        """Run premigrate, move the guest, and run postmigrate, or failmigrate after a failure.

        The file ``qemu`` stands for the running guest. The file ``recovered`` shows that a script
        has called ``one.vm.recover``, which counts as success.
        """
        cloud = self.cloud
        arguments = ("node1", "node2", cloud.folder)
        (RIG / "recovered").unlink(missing_ok=True)
        if not cloud.step("premigrate", *arguments) or not (RIG / "node1.dev/qemu").exists():
            cloud.step("failmigrate", *arguments)
            return (RIG / "recovered").exists()
        if cloud.storage.system in ("local", "ssh"):
            folders = [RIG / f"{host}/0/{VM_ID}" for host in self.hosts]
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
    is_terminated = True

    def run(self, host="node1"):
        """Delete the copied disk, save the persistent disk to its image, and delete the folder."""
        cloud = self.cloud
        image = cloud.image_source(PERSISTENT)
        return (
            cloud.step("delete", self.disk_location(COPY, host), disk=COPY)
            and cloud.step("mvds", self.disk_location(PERSISTENT, host), image, disk=PERSISTENT)
            and cloud.step("delete", f"{host}:{cloud.folder}")
        )

    def check_interrupted(self):
        """Also assert that the persistent image is entirely old or entirely new."""
        super().check_interrupted()
        self.check_image(PERSISTENT, image_content(PERSISTENT), self.cloud.contents[PERSISTENT])

    def check_finished(self):
        self.check_image(PERSISTENT, self.cloud.contents[PERSISTENT])
        image = Path(self.cloud.image_source(PERSISTENT))
        assert not image.exists() or image.stat().st_blocks * 512 < MIB, "the image is not sparse"


class TerminateSecondUser(Terminate):
    """Terminate a VM whose persistent image an earlier VM has saved, which changed its files."""

    @staticmethod
    def applies_to(storage):
        return storage.format == "qcow2"

    def prepare(self):
        self.run_undisturbed(Deploy)
        self.run_undisturbed(Terminate)
        super().prepare()


class TerminateUndeployed(Terminate):
    hosts = ("node2",)

    @staticmethod
    def applies_to(storage):
        return (storage.images, storage.system) != ("ceph", "ssh")  # mvds.ssh refuses it

    def prepare(self):
        super().prepare()
        self.run_undisturbed(Undeploy)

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
        image = self.cloud.image_source(SAVED_IMAGE)
        return self.cloud.step("cpds", self.disk_location(COPY, self.host), image, -1, disk=COPY)

    def recover(self):
        """Save the disk again, on Ceph after removing the half-written image."""
        if self.cloud.storage.images == "ceph":
            run_on("front", "rbd", "rm", self.cloud.image_source(SAVED_IMAGE), check=False)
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
        self.run_undisturbed(Undeploy)


class Resize(Operation):
    lcm = 63

    def prepare(self):
        super().prepare()
        if self.is_stored:
            self.run_undisturbed(Undeploy)
        self.old_content = self.cloud.contents[COPY]
        self.cloud.contents[COPY] += bytes(MIB)
        self.cloud.sizes[COPY] = 3

    def run(self):
        return self.cloud.step("resize", self.disk_location(COPY), 3, disk=COPY)

    def check_interrupted(self):
        """Assert that a copy of the disk is intact, in either its old or its new size."""
        allowed = (self.old_content, self.cloud.contents[COPY])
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
        return self.cloud.step(
            self.action, self.disk_location(self.number), snapshot, disk=self.number
        )

    def recover(self):
        """Take the snapshot again under the next ID, as a new request would."""
        return self.run(snapshot=1)


class DeleteSnapshot(Snapshot):
    lcm = 53
    action = "snap_delete"

    def prepare(self):
        """Take a snapshot, and then write to the disk so that the two differ."""
        super().prepare()
        cloud = self.cloud
        assert cloud.step("snap_create", self.disk_location(self.number), 0, disk=self.number)
        snapshot = xml_element("SNAPSHOT", ID=0, ACTIVE="YES")
        cloud.snapshots = xml_element("SNAPSHOTS", snapshot, DISK_ID=self.number)
        self.snapshot_content = cloud.contents[self.number]
        cloud.write(5 * BLOCK_BYTES, 0xB0)

    def recover(self):
        """Retry the deletion, and return whether it succeeds or the snapshot is already gone.

        In the latter case the script fails, and the admin would use ``recover --success``.
        """
        return self.run() or not self.has_snapshot()

    def has_snapshot(self):
        cloud = self.cloud
        if cloud.storage.system == "ceph":
            return bool(run_on("front", "rbd", "snap", "ls", f"one/one-0-{VM_ID}-0"))
        names = (*hosts.walk_paths("node1", "shared"), *lvm_double.read_volumes())
        return any(name.endswith(("disk.0.snap/0", "_s0")) for name in names)


class Revert(DeleteSnapshot):
    """The user discards the disk's current content, so only the snapshot must survive."""

    lcm = 52
    action = "snap_revert"
    kept = (PERSISTENT,)

    def prepare(self):
        super().prepare()
        self.cloud.contents[self.number] = self.snapshot_content

    def recover(self):
        return self.run()


class RevertPersistent(Revert):
    number = PERSISTENT
    kept = (COPY,)

    def check_finished(self):
        """Also assert that terminating the VM saves the reverted content to the image."""
        self.check_disks()
        self.run_undisturbed(Terminate)
        self.check_image(PERSISTENT, self.snapshot_content)


#: Run with one disk: a second would double their cases, and add nothing to Deploy and MigrateCold.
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
