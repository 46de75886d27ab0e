"""Save a disk as an image. The drivers would overwrite the last saved version in place."""

from contextlib import ExitStack
from pathlib import Path

from ...storage_drivers import SHARED_FOLDER
from ...user_text import text_of
from .attempts import forget
from .hosts import FRONT_END, StepError, call, fetch, function, is_true_on, staging_folder
from .lvm import Volume, volume_of
from .step import Step, location
from .stored_vms import Place, place_of

_VOLUME_TO_FILE = ("fs_lvm", "fs_lvm_ssh")


def release(step: Step) -> int:
    """Run ``mvds``: a persistent disk replaces its image, and leaves the VM."""
    if step.driver == "lvm":
        host = place_of(step).host
        return step.run(host=host, bridge=host)  # the disk is the image itself
    step.notes.set(_unsaved_note(step), _image(step).name)
    place = place_of(step)
    if step.driver in _VOLUME_TO_FILE:
        _release_volume(step, place)
    elif step.driver == "ceph":
        _release_to_ceph(step, place)
    elif step.driver in ("local", "ssh") or step.mode == "ssh":
        _release_files(step, place)
    elif text_of(step.disk(place.path), "FORMAT") != "qcow2":
        call(place.folder_host, "save_unlinked_disk", place.path, _image(step))
    step.notes.remove(_unsaved_note(step))
    return 0


def _unsaved_note(step: Step) -> str:
    return f"unsaved-{location(step.arguments[0])[1].name}"


def keep_unsaved_disk(step: Step) -> None:
    """Refuse ``delete`` after a failed ``mvds``. A second ``onevm terminate`` only deletes."""
    path = location(step.arguments[0])[1]
    if step.notes.get(_unsaved_note(step)) and text_of(step.disk(path), "SAVE") == "YES":
        raise StepError(
            f"{step.arguments[0]} is kept, because it was not saved to its image. Create an image"
            " from it, and then remove the VM's files and volumes"
        )


def save_as(step: Step) -> int:
    """Run ``cpds``: a disk or one of its snapshots becomes a new image."""
    place = place_of(step)
    snapshot = int(step.arguments[2])
    if step.driver in _VOLUME_TO_FILE:
        volume = volume_of(step, place.host, place.path)
        if snapshot >= 0:
            volume = volume.with_suffix(f"_s{snapshot}")
        _dump(step, volume, is_unused=place.is_stored or snapshot >= 0)
        return 0
    with ExitStack() as cleanup:
        if step.driver in ("local", "ssh"):
            call(place.host, "remove_exports", place.path)
            cleanup.callback(call, place.host, "remove_exports", place.path)
        elif step.driver == "lvm":
            volume = volume_of(step, place.host, place.path)
            volume.with_suffix("_one_s_cpds").remove()  # the snapshot of a killed copy
            if place.is_stored:
                cleanup.enter_context(volume.borrowed(step.notes))
        return step.run(host=place.host, bridge=place.host)


def _image(step: Step) -> Path:
    argument = step.arguments[1]
    return location(argument)[1] if ":/" in argument else Path(argument)


def _note(place: Place) -> str:
    return f"saved-{place.path.name}"


def _require_saved(step: Step, place: Place) -> None:
    """A disk that is missing counts as saved only if an earlier attempt has saved it."""
    if step.notes.get(_note(place)) != _image(step).name:
        step.notes.remove(_unsaved_note(step))
        raise StepError(
            f"{place.host} lacks {place.path}, so its image keeps the last saved version. Restore"
            f" the disk and try again, or accept that: onevm recover --delete {step.vm.vm_id}"
        )


def _release_volume(step: Step, place: Place) -> None:
    volume = volume_of(step, place.host, place.path)
    forget(step, volume)
    if volume.exists():
        step.notes.remove(_note(place))
        _dump(step, volume, is_unused=place.is_stored)
        step.notes.set(_note(place), _image(step).name)
    _require_saved(step, place)
    volume.remove()
    call(place.folder_host, "unlink_disk", place.path)


def _dump(step: Step, volume: Volume, *, is_unused: bool) -> None:
    image_host = volume.host if step.driver == "fs_lvm" else FRONT_END
    _require_mounted(image_host, _image(step) if step.action == "mvds" else _image(step).parent)
    # The next attempt of cpds is for another image, and would not find this staging folder.
    due = step.notes.cleanup_if_interrupted(image_host, "clear_staging", _image(step))
    with due, ExitStack() as cleanup:
        if is_unused:
            cleanup.enter_context(volume.borrowed(step.notes))
        else:
            volume.activate()  # it is inactive after a reboot of its host
        staged = cleanup.enter_context(staging_folder(image_host, _image(step))) / "disk"
        if image_host == FRONT_END:
            fetch(volume.host, ["cat", volume.device], function("dump", staged, volume.size()))
        else:
            call(image_host, "dump", staged, volume.size(), volume.device)
        call(image_host, "replace_image", staged, _image(step))


def _require_mounted(host: str, path: Path) -> None:
    if not is_true_on(host, "-e", path, "-o", "-L", path):
        raise StepError(f"{path} is missing. Mount its datastore, and try again")


def _release_files(step: Step, place: Place) -> None:
    host = place.folder_host
    image_host = host if step.driver in SHARED_FOLDER else FRONT_END
    if is_true_on(host, "-e", place.path):
        step.notes.remove(_note(place))
        _require_mounted(image_host, _image(step))
        with staging_folder(image_host, _image(step)) as staging:
            call(image_host, "require_room", staging, call(host, "used", place.path))
            if host == image_host:
                call(host, "send", place.path, staging)
            else:
                fetch(host, function("pack", place.path), function("unpack", staging))
            if step.driver == "ssh":
                call(image_host, "flatten", staging / place.path.name)
            prefix = f"{_image(step).name}.snap/" if step.driver in SHARED_FOLDER else ""
            call(image_host, "replace_image", staging / place.path.name, _image(step), prefix)
        step.notes.set(_note(place), _image(step).name)
    _require_saved(step, place)
    call(host, "remove_disk", place.path)


def _release_to_ceph(step: Step, place: Place) -> None:
    if is_true_on(place.folder_host, "-e", place.path):
        # The script removes the file only when the image has its data.
        step.notes.set(_note(place), _image(step).name)
        if step.run():
            raise StepError(f"{place.path} is not saved. Remove the cause, and try again")
    _require_saved(step, place)
