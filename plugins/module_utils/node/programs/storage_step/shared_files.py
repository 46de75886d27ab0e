"""Verify a disk that the ``shared`` or ``qcow2`` driver has copied from its image."""

from ...user_text import text_of
from ...vms import size_of
from .hosts import StepError, helper_command, succeeds_on
from .step import Step, split_location
from .stored_vms import is_disk


def clone(step: Step) -> int:
    """Run ``clone``, and compare an enlarged raw disk with its image.

    The script ignores a failed copy of a raw image if it then enlarges the disk.
    """
    exit_code = step.run()
    host, path = split_location(step.arguments[1])
    if not is_disk(path):
        return exit_code  # not a disk but a kernel file
    disk = step.disk(path)
    is_enlarged = size_of(disk, "SIZE") > size_of(disk, "ORIGINAL_SIZE")
    if exit_code or text_of(disk, "FORMAT") == "qcow2" or not is_enlarged:
        return exit_code
    source = split_location(step.arguments[0])[1]
    # Build the path as the script does: the host's datastore folder may differ from the
    # front-end's.
    image = path.parents[2] / source.parent.name / source.name
    if not succeeds_on(host, *helper_command("begins_with", path, image)):
        raise StepError(f"{path} differs from its image. Check the free space, and try again")
    return 0
