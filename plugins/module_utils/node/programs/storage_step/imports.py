"""Keep imports into Ceph and LVM from leaving useless images or staged files behind."""

import sys
from contextlib import suppress

from ...storage_drivers import stays_compressed
from ...user_text import text_of
from .bridges import bridges_of, datastore_of, encode_action, read_action, use_live_bridge
from .hosts import StepError, run_on
from .step import Step


def run_with_staging(step: Step) -> int:
    """Run a datastore's ``cp`` or ``mkfs`` script with a temporary staging folder.

    The scripts leave their staged files behind when they fail. So ``STAGING_DIR`` in their request
    is replaced by a new subfolder on the bridge host, which is removed afterwards.
    """
    action = read_action(sys.stdin.buffer.read())
    if stays_compressed(step.driver, text_of(action, "IMAGE/PATH")):
        raise StepError(
            f"the driver {step.driver} does not decompress images. Decompress the file first"
        )
    datastore = datastore_of(action)
    use_live_bridge(datastore)
    staging_dir = datastore.find("TEMPLATE/STAGING_DIR")
    if staging_dir is None or not staging_dir.text or not bridges_of(datastore):
        return step.run(stdin=encode_action(action))
    (bridge,) = bridges_of(datastore)
    staging_dir.text = run_on(bridge, "mktemp", "-d", f"{staging_dir.text}/.b2ct-import.XXXXXXXXXX")
    try:
        return step.run(stdin=encode_action(action), staging=staging_dir.text)
    finally:
        with suppress(StepError):  # the bridge may have died; oned needs the script's result
            run_on(bridge, "rm", "-rf", staging_dir.text)
