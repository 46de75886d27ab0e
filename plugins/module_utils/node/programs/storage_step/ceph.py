"""Let the steps of the driver ceph be repeated."""

import json
from contextlib import suppress

from ...user_text import text_of
from ...vms import size_of
from .attempts import BlockVolume, creating
from .bridges import bridges_of, choose, hosts_of
from .hosts import StepError, run_on
from .step import Step, location, oned
from .stored_vms import is_disk

_OPTIONS = {"CEPH_USER": "--id", "CEPH_KEY": "--keyfile", "CEPH_CONF": "--conf"}


class RbdDisk(BlockVolume):
    """The RBD image of a VM's disk, named as the scripts do."""

    def __init__(self, step: Step, argument: str) -> None:
        self.host, path = location(argument)
        self.disk = step.disk(path)
        self.source = text_of(self.disk, "SOURCE")
        prefix = self.source or f"{text_of(self.disk, 'POOL_NAME') or 'one'}/one-sys"
        is_copy = text_of(self.disk, "CLONE") != "NO"
        self.name = f"{prefix}-{step.vm.vm_id}-{path.suffix[1:]}" if is_copy else self.source

    def __str__(self) -> str:
        return self.name

    def rbd(self, *arguments: object) -> str:
        """Run rbd on the host with the disk's credentials."""
        values = {option: text_of(self.disk, key) for key, option in _OPTIONS.items()}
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
        """Return the image's size."""
        return int(json.loads(self.rbd("info", "--format=json", self.name))["size"]) >> 20


def clone(step: Step) -> int:
    """Run ``clone``, or the ``ln`` that copies an image to a host."""
    if step.mode == "ssh":
        host, path = location(step.arguments[1])
        run_on(host, "rm", "-f", path)  # rbd export overwrites nothing
        return step.run()
    image = RbdDisk(step, step.arguments[1])
    code = step.run()
    if code:
        with suppress(StepError):
            # An earlier attempt may have left the snapshot unprotected, which blocks every clone.
            image.rbd("snap", "protect", f"{image.source}@snap")
            code = step.run()
    size = size_of(image.disk, "SIZE")
    is_enlarged = 0 < size_of(image.disk, "ORIGINAL_SIZE") < size
    if code or not is_enlarged:
        return code
    # The script takes an existing clone for finished.
    if image.size_mib() < size:
        image.rbd("resize", f"--size={size}", image.name)
    return 0


def create_volatile(step: Step) -> int:
    """Run ``mkimage`` or ``mkswap``, which fail at the image of an earlier attempt."""
    image = RbdDisk(step, step.arguments[-3])
    with creating(step, image, location(step.arguments[-3])[1]):
        if step.run():
            raise StepError(f"the driver could not create {image}")
    return 0


def resize(step: Step) -> int:
    """Run ``resize``, which fails if an earlier attempt has succeeded."""
    if not step.mode and RbdDisk(step, step.arguments[0]).size_mib() == int(step.arguments[1]):
        return 0
    return step.run()


def revert(step: Step) -> int:
    """Run ``snap_revert``. It needs an image to replace, which an earlier attempt has removed."""
    image = RbdDisk(step, step.arguments[0])
    if text_of(image.disk, "TYPE") == "RBD" and not image.exists():
        image.rbd("create", "--size=1", image.name)
    return step.run()


def delete(step: Step) -> int:
    """Run ``delete``. It uses a bridge for disks, but not for a stopped VM's checkpoint."""
    host, path = location(step.arguments[0])
    if is_disk(path):
        code = step.run()
        return code if code and RbdDisk(step, step.arguments[0]).exists() else 0
    system = oned().info("one.datastore.info", int(step.arguments[2]), False)
    bridges = bridges_of(system)
    if not bridges or host in (*bridges, *hosts_of(system)):
        return step.run()
    # The second run removes the VM's folder from the front-end.
    return step.run(host=choose(system, bridges)) or step.run()
