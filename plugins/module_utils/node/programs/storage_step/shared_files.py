"""Check a disk that the driver shared or qcow2 has copied from its image."""

from ...user_text import text_of
from ...vms import size_of
from .hosts import StepError, function, succeeds_on
from .step import Step, location
from .stored_vms import is_disk


def clone(step: Step) -> int:
    """Run ``clone``. It ignores a failed copy of a raw image if it then enlarges the disk."""
    code = step.run()
    host, path = location(step.arguments[1])
    if not is_disk(path):
        return code  # a kernel
    disk = step.disk(path)
    is_enlarged = size_of(disk, "SIZE") > size_of(disk, "ORIGINAL_SIZE")
    if code or text_of(disk, "FORMAT") == "qcow2" or not is_enlarged:
        return code
    source = location(step.arguments[0])[1]
    # As in the script: the host may keep its datastores elsewhere than the front-end.
    image = path.parents[2] / source.parent.name / source.name
    if not succeeds_on(host, *function("begins_with", path, image)):
        raise StepError(f"{path} differs from its image. Check the free space, and try again")
    return 0
