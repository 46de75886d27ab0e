"""Keep snapshot actions from losing the disk or damaging other VMs' volumes."""

from ...storage_drivers import SHARED_FS_DRIVERS, is_thin, locked_group
from ...user_text import text_of
from .hosts import call_helper, is_true_on
from .lvm import volume_of
from .step import Step, split_location


def revert_file(step: Step) -> int:
    """Run ``snap_revert`` for a disk that is a file.

    Snapshots that are full copies are restored here, because the scripts remove the disk before
    they copy. They also replace the symlink to a persistent image, which then misses the VM's later
    writes.
    """
    host, path = split_location(step.arguments[0])
    if step.driver == "ssh":
        has_backing_chain = is_true_on(host, "-L", path)
    else:
        has_backing_chain = text_of(step.disk(path), "FORMAT") == "qcow2"
    if has_backing_chain:
        return step.run()
    disk = step.disk(path)
    links_to_image = (
        step.driver in SHARED_FS_DRIVERS and not step.mode and text_of(disk, "CLONE") == "NO"
    )
    base_path = text_of(disk, "SOURCE") if links_to_image else path
    call_helper(host, "replace_file", f"{base_path}.snap/{int(step.arguments[1])}", path)
    return 0


def change_thin_volume(step: Step) -> int:
    """Run a snapshot script of fs_lvm_ssh while holding the volume group's lock.

    The script itself changes the volume group without taking the lock.
    """
    host, path = split_location(step.arguments[0])
    if not is_thin(step.disk(path)):
        return step.run()  # the script refuses thick volumes
    volume = volume_of(step, host, path)
    with locked_group(volume.group):
        if step.action == "snap_revert" and not volume.exists():
            # An earlier attempt has removed the volume. Recreate it, or the script fails to remove
            # it.
            snapshot = volume.with_suffix(f"_s{int(step.arguments[1])}")
            volume.lvm("lvcreate", "-s", "-n", volume.name, snapshot)
        return step.run()
