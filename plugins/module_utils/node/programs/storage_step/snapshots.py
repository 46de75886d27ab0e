"""Keep the steps for a disk's snapshots from losing the disk, or other VMs' volumes."""

from ...storage_drivers import SHARED_FOLDER, is_thin
from ...user_text import text_of
from .hosts import call, is_true_on
from .lvm import volume_of
from .step import Step, location


def revert_file(step: Step) -> int:
    """Run ``snap_revert`` for a disk that is a file.

    If snapshots are whole copies, the scripts remove the disk before they copy. They also replace
    the link to a persistent image, which then gets none of the VM's later writes.
    """
    host, path = location(step.arguments[0])
    if step.driver == "ssh":
        is_chain = is_true_on(host, "-L", path)
    else:
        is_chain = text_of(step.disk(path), "FORMAT") == "qcow2"
    if is_chain:
        return step.run()
    disk = step.disk(path)
    is_image = step.driver in SHARED_FOLDER and not step.mode and text_of(disk, "CLONE") == "NO"
    owner = text_of(disk, "SOURCE") if is_image else path
    call(host, "replace_file", f"{owner}.snap/{int(step.arguments[1])}", path)
    return 0


def change_thin_volume(step: Step) -> int:
    """Run a snapshot's script of fs_lvm_ssh, which changes the volume group without its lock."""
    host, path = location(step.arguments[0])
    if not is_thin(step.disk(path)):
        return step.run()  # it refuses
    volume = volume_of(step, host, path)
    with volume.locked():
        if step.action == "snap_revert" and not volume.exists():
            # An earlier attempt has removed it, and the script would fail to do that again.
            snapshot = volume.with_suffix(f"_s{int(step.arguments[1])}")
            volume.lvm("lvcreate", "-s", "-n", volume.name, snapshot)
        return step.run()
