"""Delete a disk or a VM's folder, together with the leftovers of interrupted steps."""

from contextlib import ExitStack

from . import ceph
from .attempts import is_of_earlier_attempt
from .hosts import FRONT_END, StepError, call_helper, is_true_on
from .lvm import Volume, volume_of
from .saving import refuse_if_unsaved
from .step import Step
from .stored_vms import DiskLocation, is_disk, locate_disk


def delete(step: Step) -> int:
    """Run ``delete`` for a disk or a VM's folder, and remove leftover staging folders."""
    refuse_if_unsaved(step)
    place = locate_disk(step)
    if step.driver in ("fs_lvm", "fs_lvm_ssh") and is_disk(place.path):
        return _delete_volume(step, place)
    if place.host == FRONT_END:  # the folder's own step removes its disks
        exit_code = 0
    elif step.driver == "ceph":
        step.arguments[0] = f"{place.host}:{place.path}"
        exit_code = ceph.delete(step)
    else:
        exit_code = step.run(host=place.host, bridge=place.host)
    if exit_code == 0 and not is_disk(place.path):
        with step.notes.cleanup_if_interrupted(place.folder_host, "clear_staging", place.path):
            call_helper(place.folder_host, "discard", place.path)
    return exit_code


def _delete_volume(step: Step, place: DiskLocation) -> int:
    """Delete a disk's logical volume and its symlink, even if either is already gone.

    The driver's script needs both. Without the volume, it fails on every retry. Without the link,
    the fs_lvm_ssh script removes the VM's thin pool, with all other disks.
    """
    volume = volume_of(step, place.host, place.path)
    has_link = is_true_on(place.folder_host, "-L", place.path)
    if has_link or is_of_earlier_attempt(step, volume, place.path):
        if volume.exists():
            _run_with_link(step, place, volume)
        volume.remove()
    call_helper(place.folder_host, "unlink_disk", place.path)
    return 0


def _run_with_link(step: Step, place: DiskLocation, volume: Volume) -> None:
    """Run the driver's ``delete`` script with the disk's symlink to the volume in place.

    The folder of a stopped or undeployed VM (``is_stored``) may be on the front-end. The link is
    then created on the storage host only for this run. Such a VM's volume is also activated only
    for this run.
    """
    unlink_call = (place.host, "remove_link_and_empty_folder", place.path)
    is_link_temporary = place.folder_host == FRONT_END
    with ExitStack() as cleanup:
        if is_link_temporary:
            cleanup.enter_context(step.notes.cleanup_if_interrupted(*unlink_call))
        if place.is_stored:
            cleanup.enter_context(volume.temporarily_active(step.notes))
        call_helper(place.host, "link_disk", volume.device, place.path)
        if step.run(host=place.host):
            raise StepError(f"the driver could not delete {volume}")
        if is_link_temporary:
            call_helper(*unlink_call)
