"""Delete a disk or a VM's folder, together with what interrupted steps have left."""

from contextlib import ExitStack

from . import ceph
from .attempts import is_of_earlier_attempt
from .hosts import FRONT_END, StepError, call, is_true_on
from .lvm import Volume, volume_of
from .saving import keep_unsaved_disk
from .step import Step
from .stored_vms import Place, is_disk, place_of


def delete(step: Step) -> int:
    """Run ``delete``."""
    keep_unsaved_disk(step)
    place = place_of(step)
    if step.driver in ("fs_lvm", "fs_lvm_ssh") and is_disk(place.path):
        return _delete_volume(step, place)
    if step.driver == "ceph":
        code = ceph.delete(step)
    else:
        code = step.run(host=place.host, bridge=place.host)
    if code == 0 and not is_disk(place.path):
        with step.notes.cleanup_if_interrupted(place.folder_host, "clear_staging", place.path):
            call(place.folder_host, "discard", place.path)
    return code


def _delete_volume(step: Step, place: Place) -> int:
    """The script needs both the volume and the link to it.

    Without the volume, it fails for ever. Without the link, that of fs_lvm_ssh removes the VM's
    thin pool, with all other disks.
    """
    volume = volume_of(step, place.host, place.path)
    has_link = is_true_on(place.folder_host, "-L", place.path)
    if has_link or is_of_earlier_attempt(step, volume, place.path):
        if volume.exists():
            _run_with_link(step, place, volume)
        volume.remove()
    call(place.folder_host, "unlink_disk", place.path)
    return 0


def _run_with_link(step: Step, place: Place, volume: Volume) -> None:
    unlink = (place.host, "remove_link_and_empty_folder", place.path)
    is_link_temporary = place.folder_host == FRONT_END
    with ExitStack() as cleanup:
        if is_link_temporary:
            cleanup.enter_context(step.notes.cleanup_if_interrupted(*unlink))
        if place.is_stored:
            cleanup.enter_context(volume.borrowed(step.notes))
        call(place.host, "link_disk", volume.device, place.path)
        if step.run(host=place.host):
            raise StepError(f"the driver could not delete {volume}")
        if is_link_temporary:
            call(*unlink)
