"""Make the actions of the ``ceph`` transfer driver safe to retry."""

import json
from contextlib import suppress

from ...user_text import text_of
from ...vms import size_of
from .attempts import BlockVolume, creating_volume
from .bridges import bridges_of, choose_host, hosts_of
from .hosts import StepError, run_on
from .step import Step, oned_client, split_location
from .stored_vms import is_disk

_RBD_OPTIONS = {"CEPH_USER": "--id", "CEPH_KEY": "--keyfile", "CEPH_CONF": "--conf"}


class RbdDisk(BlockVolume):
    """The RBD image of a VM's disk, with the name that the driver's scripts give it."""

    def __init__(self, step: Step, disk_location: str) -> None:
        self.host, path = split_location(disk_location)
        self.disk = step.disk(path)
        self.source = text_of(self.disk, "SOURCE")
        prefix = self.source or f"{text_of(self.disk, 'POOL_NAME') or 'one'}/one-sys"
        is_clone = text_of(self.disk, "CLONE") != "NO"
        self.name = f"{prefix}-{step.vm.vm_id}-{path.suffix[1:]}" if is_clone else self.source

    def __str__(self) -> str:
        return self.name

    def rbd(self, *arguments: object) -> str:
        """Run rbd on the host with the disk's credentials."""
        values = {option: text_of(self.disk, key) for key, option in _RBD_OPTIONS.items()}
        options = [f"{option}={value}" for option, value in values.items() if value]
        return run_on(self.host, "rbd", *options, *arguments)

    def exists(self) -> bool:
        """Return whether the image exists. An unreachable cluster is an error."""
        pool, image = self.name.split("/", 1)
        return image in self.rbd("ls", pool).split()

    def remove(self) -> None:
        """Remove the image."""
        self.rbd("rm", self.name)

    def size_mib(self) -> int:
        """Return the image's size in MiB."""
        return int(json.loads(self.rbd("info", "--format=json", self.name))["size"]) >> 20


def clone(step: Step) -> int:
    """Run Ceph's ``clone`` or ``ln`` script, and repair what an interrupted attempt left.

    In ssh mode the script exports the image to a file on the host, so an old file is removed first.
    Otherwise it makes an RBD clone, and a failed run is retried once.
    """
    if step.mode == "ssh":
        host, path = split_location(step.arguments[1])
        run_on(host, "rm", "-f", path)  # rbd export overwrites nothing
        return step.run()
    image = RbdDisk(step, step.arguments[1])
    exit_code = step.run()
    if exit_code:
        with suppress(StepError):
            # An earlier attempt may have left the snapshot unprotected, which blocks every clone.
            image.rbd("snap", "protect", f"{image.source}@snap")
            exit_code = step.run()
    size_mib = size_of(image.disk, "SIZE")
    is_enlarged = 0 < size_of(image.disk, "ORIGINAL_SIZE") < size_mib
    if exit_code or not is_enlarged:
        return exit_code
    # The script treats an existing clone as finished, even if it was not resized yet.
    if image.size_mib() < size_mib:
        image.rbd("resize", f"--size={size_mib}", image.name)
    return 0


def create_volatile(step: Step) -> int:
    """Run ``mkimage`` or ``mkswap`` to create a volatile disk as an RBD image.

    The scripts fail if an earlier attempt has left the image, so that is removed first. The third
    argument from the end is the disk's ``HOST:PATH``.
    """
    image = RbdDisk(step, step.arguments[-3])
    with creating_volume(step, image, split_location(step.arguments[-3])[1]):
        if step.run():
            raise StepError(f"the driver could not create {image}")
    return 0


def resize(step: Step) -> int:
    """Run Ceph's ``resize`` script, unless the RBD image already has the new size.

    The script would fail if an earlier attempt has succeeded. In ssh mode (``step.mode``) the disk
    is a file on the host, and the script always runs.
    """
    if not step.mode and RbdDisk(step, step.arguments[0]).size_mib() == int(step.arguments[1]):
        return 0
    return step.run()


def revert(step: Step) -> int:
    """Run ``snap_revert``, first creating a placeholder if the RBD image is missing.

    The script needs an image to replace, but an earlier attempt may have removed it.
    """
    image = RbdDisk(step, step.arguments[0])
    if text_of(image.disk, "TYPE") == "RBD" and not image.exists():
        image.rbd("create", "--size=1", image.name)
    return step.run()


def delete(step: Step) -> int:
    """Run ``delete`` for a disk or a VM's folder. A disk that is already gone is no error.

    The script uses a bridge host for disks, but not for a stopped VM's checkpoint.
    """
    host, path = split_location(step.arguments[0])
    if is_disk(path):
        exit_code = step.run()
        return exit_code if exit_code and RbdDisk(step, step.arguments[0]).exists() else 0
    system_datastore = oned_client().info("one.datastore.info", int(step.arguments[2]), False)
    bridges = bridges_of(system_datastore)
    if not bridges or host in (*bridges, *hosts_of(system_datastore)):
        return step.run()
    # The second run removes the VM's folder from the front-end.
    return step.run(host=choose_host(system_datastore, bridges)) or step.run()
