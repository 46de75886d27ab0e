"""Save a disk as an image. The drivers would overwrite the last saved version in place."""

from contextlib import ExitStack, suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from ...client import MERGE, OneError
from ...persistent_disks import has_booted, is_copied
from ...storage_drivers import SHARED_FS_DRIVERS
from ...user_text import number_of, text_of
from .attempts import forget_attempt
from .hosts import (
    FRONT_END,
    StepError,
    call_helper,
    helper_command,
    is_true_on,
    pipe_from_host,
    staging_folder,
)
from .lvm import Volume, volume_of
from .step import Step, oned_client, split_location
from .stored_vms import DiskLocation, is_disk, locate_disk

_VOLUME_TO_FILE_DRIVERS = ("fs_lvm", "fs_lvm_ssh")
#: The state of ``onevm recover --recreate``, which asks for new disks.
_CLEANUP_RESUBMIT = 15


def save_persistent_disk(step: Step) -> int:
    """Run ``mvds``: write a persistent disk back to its image, and remove it from the VM.

    Until that succeeds, a note marks the disk as unsaved, so that ``delete`` refuses to remove it.
    On a shared file system the disk is normally a link to its image, and needs no copy.
    """
    if step.driver == "lvm":
        host = locate_disk(step).host
        return step.run(host=host, bridge=host)  # the disk is the image itself
    step.notes.set(_unsaved_note(step), _image_path(step).name)
    place = locate_disk(step)
    if step.driver in _VOLUME_TO_FILE_DRIVERS:
        _save_volume(step, place)
    elif step.driver == "ceph":
        _save_to_ceph(step, place)
    elif step.driver in ("local", "ssh") or step.mode == "ssh":
        _save_files(step, place)
    elif text_of(step.disk(place.path), "FORMAT") != "qcow2":
        call_helper(place.folder_host, "save_unlinked_disk", place.path, _image_path(step))
    step.notes.remove(_unsaved_note(step))
    return 0


def _unsaved_note(step: Step) -> str:
    """Return the name of the note that marks the step's disk as not saved yet."""
    return f"unsaved-{split_location(step.arguments[0])[1].name}"


def refuse_if_unsaved(step: Step) -> None:
    """Raise StepError if ``delete`` targets a persistent disk with writes that its image lacks.

    oned skips ``mvds`` for a failed VM, and in ``onevm recover --delete``. The disk is not saved
    here: after a failure, only an admin can tell whether it is the latest complete copy.
    """
    path = split_location(step.arguments[0])[1]
    disk = step.vm.element.find(f"TEMPLATE/DISK[DISK_ID='{path.suffix[1:]}'][SAVE='YES']")
    if not is_disk(path) or disk is None:
        return
    if not step.notes.get(_unsaved_note(step)) and not _may_have_writes(step, disk):
        return
    message = (
        f"{step.arguments[0]} is kept, because it was not saved to its image. Create an image from"
        " it, and then remove the VM's files and volumes"
    )
    with suppress(OneError):  # the VM is gone from the lists, so tell the image's owner
        template = f'ERROR="VM {step.vm.vm_id} ended without saving this image. {message}"'
        oned_client().call("one.image.update", number_of(disk, "IMAGE_ID"), template, MERGE)
    raise StepError(message)


def _may_have_writes(step: Step, disk: Element) -> bool:
    """Return whether a guest may have written to a persistent disk's copy that still exists."""
    is_discarded = text_of(disk, "ATTACH") == "YES" or step.vm.lcm == _CLEANUP_RESUBMIT
    if is_discarded or not has_booted(step.vm):
        return False
    place = locate_disk(step)
    if step.driver in _VOLUME_TO_FILE_DRIVERS:
        return volume_of(step, place.host, place.path).exists()
    if is_copied(disk):
        return is_true_on(place.folder_host, "-e", place.path)
    # A revert of an earlier release may have replaced the link to the image with a file.
    return step.driver in SHARED_FS_DRIVERS and is_true_on(
        place.folder_host, "-f", place.path, "-a", "!", "-L", place.path
    )


def save_as(step: Step) -> int:
    """Run ``cpds``: copy a disk or one of its snapshots to a new image.

    The script's third argument is the snapshot's ID, or negative for the disk itself. ``is_stored``
    means that the VM is stopped or undeployed, so that its volume must be activated for the copy.
    """
    place = locate_disk(step)
    snapshot_id = int(step.arguments[2])
    if step.driver in _VOLUME_TO_FILE_DRIVERS:
        volume = volume_of(step, place.host, place.path)
        if snapshot_id >= 0:
            volume = volume.with_suffix(f"_s{snapshot_id}")
        _dump_volume(step, volume, is_unused=place.is_stored or snapshot_id >= 0)
        return 0
    with ExitStack() as cleanup:
        if step.driver in ("local", "ssh"):
            call_helper(place.host, "remove_exports", place.path)
            cleanup.callback(call_helper, place.host, "remove_exports", place.path)
        elif step.driver == "lvm":
            volume = volume_of(step, place.host, place.path)
            volume.with_suffix("_one_s_cpds").remove()  # the snapshot of a killed copy
            if place.is_stored:
                cleanup.enter_context(volume.temporarily_active(step.notes))
        return step.run(host=place.host, bridge=place.host)


def _image_path(step: Step) -> Path:
    """Return the path of the destination image, from the script's second argument."""
    argument = step.arguments[1]
    return split_location(argument)[1] if ":/" in argument else Path(argument)


def _saved_note(place: DiskLocation) -> str:
    """Return the name of the note that records to which image a disk was saved."""
    return f"saved-{place.path.name}"


def _require_saved(step: Step, place: DiskLocation) -> None:
    """Raise StepError unless a note shows that the disk was saved to its image.

    A missing disk counts as saved only if an earlier attempt has saved it.
    """
    if step.notes.get(_saved_note(place)) != _image_path(step).name:
        step.notes.remove(_unsaved_note(step))
        raise StepError(
            f"{place.host} lacks {place.path}, so its image keeps the last saved version. Restore"
            f" the disk and try again, or accept that: onevm recover --delete {step.vm.vm_id}"
        )


def _save_volume(step: Step, place: DiskLocation) -> None:
    """Save a persistent disk's logical volume to its image file, then remove the volume.

    If the volume is already gone, an earlier attempt must have saved it, and left a note that says
    so.
    """
    volume = volume_of(step, place.host, place.path)
    forget_attempt(step, volume)
    if volume.exists():
        step.notes.remove(_saved_note(place))
        _dump_volume(step, volume, is_unused=place.is_stored)
        step.notes.set(_saved_note(place), _image_path(step).name)
    _require_saved(step, place)
    volume.remove()
    call_helper(place.folder_host, "unlink_disk", place.path)


def _dump_volume(step: Step, volume: Volume, *, is_unused: bool) -> None:
    """Copy a logical volume to a staging file, and replace the image with that file.

    :param is_unused: no VM uses the volume, so it is activated only for the copy.
    """
    image_host = volume.host if step.driver == "fs_lvm" else FRONT_END
    _require_mounted(
        image_host, _image_path(step) if step.action == "mvds" else _image_path(step).parent
    )
    # The next attempt of cpds is for another image, and would not find this staging folder.
    pending_cleanup = step.notes.cleanup_if_interrupted(
        image_host, "clear_staging", _image_path(step)
    )
    with pending_cleanup, ExitStack() as cleanup:
        if is_unused:
            cleanup.enter_context(volume.temporarily_active(step.notes))
        else:
            volume.activate()  # it is inactive after a reboot of its host
        staged_file = cleanup.enter_context(staging_folder(image_host, _image_path(step))) / "disk"
        if image_host == FRONT_END:
            pipe_from_host(
                volume.host,
                ["cat", volume.device],
                helper_command("dump", staged_file, volume.size()),
            )
        else:
            call_helper(image_host, "dump", staged_file, volume.size(), volume.device)
        call_helper(image_host, "replace_image", staged_file, _image_path(step))


def _require_mounted(host: str, path: Path) -> None:
    """Raise StepError if a path is missing on a host, as when its datastore is unmounted."""
    if not is_true_on(host, "-e", path, "-o", "-L", path):
        raise StepError(f"{path} is missing. Mount its datastore, and try again")


def _save_files(step: Step, place: DiskLocation) -> None:
    """Save a file-based persistent disk to its image, then remove the disk's files.

    The disk and its snapshots are copied to a staging folder next to the image, and replace the
    image only when they are complete. If the disk is already gone, an earlier attempt must have
    saved it.
    """
    host = place.folder_host
    image_host = host if step.driver in SHARED_FS_DRIVERS else FRONT_END
    if is_true_on(host, "-e", place.path):
        step.notes.remove(_saved_note(place))
        _require_mounted(image_host, _image_path(step))
        with staging_folder(image_host, _image_path(step)) as staging:
            call_helper(image_host, "require_room", staging, call_helper(host, "used", place.path))
            if host == image_host:
                call_helper(host, "send", place.path, staging)
            else:
                pipe_from_host(
                    host, helper_command("pack", place.path), helper_command("unpack", staging)
                )
            if step.driver == "ssh":
                call_helper(image_host, "flatten", staging / place.path.name)
            snapshot_prefix = (
                f"{_image_path(step).name}.snap/" if step.driver in SHARED_FS_DRIVERS else ""
            )
            call_helper(
                image_host,
                "replace_image",
                staging / place.path.name,
                _image_path(step),
                snapshot_prefix,
            )
        step.notes.set(_saved_note(place), _image_path(step).name)
    _require_saved(step, place)
    call_helper(host, "remove_disk", place.path)


def _save_to_ceph(step: Step, place: DiskLocation) -> None:
    """Save a persistent disk's local file to its RBD image with the driver's script."""
    if is_true_on(place.folder_host, "-e", place.path):
        # Safe to note in advance: the script removes the file only once the image has its data.
        step.notes.set(_saved_note(place), _image_path(step).name)
        if step.run():
            raise StepError(f"{place.path} is not saved. Remove the cause, and try again")
    _require_saved(step, place)
