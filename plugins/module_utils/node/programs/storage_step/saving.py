"""Save a disk as an image. The drivers would overwrite the last saved version in place."""

from contextlib import ExitStack
from pathlib import Path

from ...storage_drivers import SHARED_FOLDER
from .hosts import FRONT_END, StepError, call, fetch, function, is_true_on, staging_folder
from .lvm import Volume, volume_of
from .step import Step, location
from .stored_vms import Place, place_of

_VOLUME_TO_FILE = ("fs_lvm", "fs_lvm_ssh")


def release(step: Step) -> int:
    """Run ``mvds``: a persistent disk replaces its image, and leaves the VM."""
    place = place_of(step)
    if step.driver in _VOLUME_TO_FILE:
        _release_volume(step, place)
    elif step.driver == "ceph":
        return _release_to_ceph(step, place)
    elif step.driver in ("local", "ssh") or step.mode == "ssh":
        _release_files(step, place)
    else:
        return step.run(host=place.host, bridge=place.host)  # the disk is the image itself
    return 0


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
        raise StepError(
            f"{place.host} lacks {place.path}, so its image keeps the last saved version. Restore"
            f" the disk and try again, or accept that: onevm recover --delete {step.vm.number}"
        )


def _release_volume(step: Step, place: Place) -> None:
    volume = volume_of(step, place.host, place.path)
    if volume.exists():
        _dump(step, volume, is_unused=place.is_stored)
        step.notes.set(_note(place), _image(step).name)
    _require_saved(step, place)
    volume.remove()
    call(place.folder_host, "unlink_disk", place.path)


def _dump(step: Step, volume: Volume, *, is_unused: bool) -> None:
    image_host = volume.host if step.driver == "fs_lvm" else FRONT_END
    with ExitStack() as cleanup:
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


def _release_files(step: Step, place: Place) -> None:
    host = place.folder_host
    image_host = host if step.driver in SHARED_FOLDER else FRONT_END
    if is_true_on(host, "-e", place.path):
        if not is_true_on(image_host, "-e", _image(step).parent):
            raise StepError(f"{_image(step).parent} is missing. Mount it, and try again")
        with staging_folder(image_host, _image(step)) as staging:
            call(image_host, "require_room", staging, call(host, "used", place.path))
            if host == image_host:
                call(host, "send", place.path, staging)
            else:
                fetch(host, function("pack", place.path), function("unpack", staging))
            if step.driver == "ssh":
                call(image_host, "flatten", staging / place.path.name)
            call(image_host, "replace_image", staging / place.path.name, _image(step))
        step.notes.set(_note(place), _image(step).name)
    _require_saved(step, place)
    call(host, "remove_disk", place.path)


def _release_to_ceph(step: Step, place: Place) -> int:
    if is_true_on(place.folder_host, "-e", place.path):
        # The script removes the file only when the image has its data.
        step.notes.set(_note(place), _image(step).name)
        return step.run()
    _require_saved(step, place)
    return 0
