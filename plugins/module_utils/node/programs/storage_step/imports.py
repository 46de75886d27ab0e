"""Keep imports into Ceph and LVM from leaving useless images or staged files behind."""

import sys
from contextlib import suppress

from ...storage_drivers import stays_compressed
from ...user_text import text_of
from .bridges import bridges_of, datastore_of, encoded, read_action, use_live_bridge
from .hosts import StepError, run_on
from .step import Step


def staged(step: Step) -> int:
    """Run ``cp`` or ``mkfs`` with a staging folder of its own: after a failure, its files stay."""
    action = read_action(sys.stdin.buffer.read())
    if stays_compressed(step.driver, text_of(action, "IMAGE/PATH")):
        raise StepError(
            f"the driver {step.driver} does not decompress images. Decompress the file first"
        )
    datastore = datastore_of(action)
    use_live_bridge(datastore)
    staging = datastore.find("TEMPLATE/STAGING_DIR")
    if staging is None or not staging.text or not bridges_of(datastore):
        return step.run(feed=encoded(action))
    (bridge,) = bridges_of(datastore)
    staging.text = run_on(bridge, "mktemp", "-d", f"{staging.text}/.b2ct-import.XXXXXXXXXX")
    try:
        return step.run(feed=encoded(action), staging=staging.text)
    finally:
        with suppress(StepError):  # the bridge may have died; oned needs the script's result
            run_on(bridge, "rm", "-rf", staging.text)
