"""Choose the host on which a step reaches a datastore's storage.

The drivers pick any name from ``BRIDGE_LIST``, even a dead host or one that lacks the mount. If all
bridges are disabled, the ``fs`` driver falls back to the front-end's own disk.
"""

import base64
import random
import sys
from pathlib import Path
from xml.etree.ElementTree import Element, tostring

from ...storage_drivers import LVM_DRIVERS
from ...user_text import number_of, read_xml, text_of
from .formats import use_format_of_image
from .hosts import StepError, is_true_on
from .step import Step, oned_client

#: States of a host (include/Host.h): monitored, and not monitored yet.
_MONITORED_STATES = (1, 2)
_UNMONITORED_STATES = (0, 6)


def bridges_of(datastore: Element) -> "list[str]":
    """Return the names in a datastore's ``BRIDGE_LIST``."""
    return text_of(datastore, "TEMPLATE/BRIDGE_LIST").split()


def hosts_of(datastore: Element) -> "list[str]":
    """Return the names of the hosts in a datastore's clusters."""
    cluster_ids = {cluster.text for cluster in datastore.findall("CLUSTERS/ID")}
    hosts = oned_client().info("one.hostpool.info")
    return [text_of(host, "NAME") for host in hosts if text_of(host, "CLUSTER_ID") in cluster_ids]


def choose_host(datastore: Element, names: "list[str]") -> str:
    """Return a host from ``names`` that is enabled and reachable.

    For a file-based datastore, the host must also be able to write to it.
    """
    hosts = oned_client().info("one.hostpool.info")
    states = {text_of(host, "NAME"): number_of(host, "STATE") for host in hosts}
    # A bridge need not be an OpenNebula host. Try monitored hosts first, in random order.
    candidates = sorted(
        random.sample(names, len(names)), key=lambda name: states.get(name) not in _MONITORED_STATES
    )
    reasons = []
    for name in candidates:
        if name in states and states[name] not in (*_MONITORED_STATES, *_UNMONITORED_STATES):
            reasons.append(f"{name}: disabled, offline or in error")
            continue
        reason = why_unusable(name, datastore)
        if not reason:
            return name
        reasons.append(reason)
    raise StepError(
        f"no host can reach the datastore {text_of(datastore, 'NAME')} ({'; '.join(reasons[:5])})."
        " Enable or repair one of them, and try again"
    )


def why_unusable(host: str, datastore: Element) -> str:
    """Return why a host cannot reach a datastore's storage, or an empty string."""
    try:
        return "" if _has_storage(host, datastore) else f"{host}: the storage is not available"
    except StepError as error:
        return str(error)


def _has_storage(host: str, datastore: Element) -> bool:
    """Return whether a host can use a datastore. An unreachable host raises StepError.

    For a file-based datastore, its folder must be writable. If the folder does not exist yet, its
    parent must be.
    """
    if text_of(datastore, "TM_MAD") in (*LVM_DRIVERS, "ceph"):
        # LVM and Ceph tools fail by themselves without the storage, so only check that the host is
        # up.
        return is_true_on(host, "-d", "/dev")
    # A mount point without its file system is not writable.
    folder = Path(text_of(datastore, "BASE_PATH"))
    return is_true_on(host, "-w", folder, "-o", "!", "-e", folder, "-a", "-w", folder.parent)


def read_action(payload: bytes) -> Element:
    """Parse the base64-encoded XML request that oned passes to a datastore script."""
    return read_xml(base64.b64decode(payload).decode("utf-8", "replace"))


def encode_action(action: Element) -> bytes:
    """Serialize a driver request to base64-encoded XML, as a datastore script expects."""
    return base64.b64encode(tostring(action, "utf-8"))


def datastore_of(action: Element) -> Element:
    """Return the ``DATASTORE`` element of a driver request.

    Take the last one: the image comes first, and its owner can inject elements into it.
    """
    return action.findall("DATASTORE")[-1]


def use_live_bridge(datastore: Element) -> None:
    """Reduce a datastore's ``BRIDGE_LIST`` to one usable host."""
    bridge_list = datastore.find("TEMPLATE/BRIDGE_LIST")
    if bridge_list is not None and bridges_of(datastore):
        bridge_list.text = choose_host(datastore, bridges_of(datastore))


def run_on_live_bridge(step: Step) -> int:
    """Run a datastore script, with ``BRIDGE_LIST`` in its stdin reduced to a usable host."""
    stdin = sys.stdin.buffer.read()
    action = read_action(stdin)
    datastore = datastore_of(action)
    use_live_bridge(datastore)
    for image in action.findall("IMAGE")[:1]:
        use_format_of_image(step, image, datastore)
    is_changed = bridges_of(datastore) or step.action == "snap_revert"
    return step.run(stdin=encode_action(action) if is_changed else stdin)
