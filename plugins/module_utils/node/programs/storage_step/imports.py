"""Keep imports into Ceph and LVM from leaving useless images or staged files behind."""

from contextlib import suppress
from xml.etree.ElementTree import Element

from ...storage_drivers import stays_compressed
from .bridges import bridges_of, datastore_of, encode_action, use_live_bridge
from .hosts import StepError, run_on
from .step import Step


def refuse_compressed(step: Step, source: str) -> None:
    """Refuse a file that the driver would store compressed, as if it were a raw disk."""
    if stays_compressed(step.driver, source):
        raise StepError(
            f"the driver {step.driver} does not decompress images. Decompress the file first"
        )


def run_with_staging(step: Step, action: Element) -> int:
    """Run a datastore's ``cp`` or ``mkfs`` script with a temporary staging folder.

    The scripts leave their staged files behind when they fail. So ``STAGING_DIR`` in their request
    is replaced by a new subfolder on the bridge host, which is removed afterwards.
    """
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
