"""Choose the host on which a step reaches a datastore's storage.

The drivers pick any name of ``BRIDGE_LIST``, also a dead host or one without its mount. If all are
disabled, ``fs`` falls back to the front-end's own disk.
"""

import base64
import random
import sys
from pathlib import Path
from xml.etree.ElementTree import Element, tostring

from ...storage_drivers import LVM
from ...user_text import number_of, read_xml, text_of
from .hosts import StepError, is_true_on
from .step import Step, oned

#: States of a host (include/Host.h): monitored, and not monitored yet.
_UP = (1, 2)
_NEW = (0, 6)


def bridges_of(datastore: Element) -> "list[str]":
    """Return the names in a datastore's ``BRIDGE_LIST``."""
    return text_of(datastore, "TEMPLATE/BRIDGE_LIST").split()


def hosts_of(datastore: Element) -> "list[str]":
    """Return the names of the hosts in a datastore's clusters."""
    clusters = {cluster.text for cluster in datastore.findall("CLUSTERS/ID")}
    hosts = oned().info("one.hostpool.info")
    return [text_of(host, "NAME") for host in hosts if text_of(host, "CLUSTER_ID") in clusters]


def choose(datastore: Element, names: "list[str]") -> str:
    """Return one of some hosts that is enabled, answers, and has the datastore's storage."""
    hosts = oned().info("one.hostpool.info")
    states = {text_of(host, "NAME"): number_of(host, "STATE") for host in hosts}
    # A bridge need not be a host of OpenNebula; such a name comes after the monitored hosts.
    ordered = sorted(random.sample(names, len(names)), key=lambda name: states.get(name) not in _UP)
    reasons = []
    for name in ordered:
        if name in states and states[name] not in (*_UP, *_NEW):
            reasons.append(f"{name}: disabled, offline or in error")
            continue
        reason = obstacle(name, datastore)
        if not reason:
            return name
        reasons.append(reason)
    raise StepError(
        f"no host can reach the datastore {text_of(datastore, 'NAME')} ({'; '.join(reasons[:5])})."
        " Enable or repair one of them, and try again"
    )


def obstacle(host: str, datastore: Element) -> str:
    """Return why a host cannot reach a datastore's storage, or an empty string."""
    try:
        return "" if _has_storage(host, datastore) else f"{host}: the storage is not available"
    except StepError as error:
        return str(error)


def _has_storage(host: str, datastore: Element) -> bool:
    if text_of(datastore, "TM_MAD") in (*LVM, "ceph"):
        # Their own tools fail without the storage; only a dead host would go unnoticed.
        return is_true_on(host, "-d", "/dev")
    # A mount point without its file system is not writable.
    folder = Path(text_of(datastore, "BASE_PATH"))
    return is_true_on(host, "-w", folder, "-o", "!", "-e", folder, "-a", "-w", folder.parent)


def read_action(feed: bytes) -> Element:
    """Return the document that a datastore's script gets on standard input."""
    return read_xml(base64.b64decode(feed).decode("utf-8", "replace"))


def encoded(action: Element) -> bytes:
    """Return such a document as the script expects it."""
    return base64.b64encode(tostring(action, "utf-8"))


def datastore_of(action: Element) -> Element:
    """Return its datastore. The image comes first, and its owner can write elements into it."""
    return action.findall("DATASTORE")[-1]


def use_live_bridge(datastore: Element) -> None:
    """Reduce a datastore's ``BRIDGE_LIST`` to one usable host."""
    bridge_list = datastore.find("TEMPLATE/BRIDGE_LIST")
    if bridge_list is not None and bridges_of(datastore):
        bridge_list.text = choose(datastore, bridges_of(datastore))


def run_on_live_bridge(step: Step) -> int:
    """Run a script that gets its datastore on standard input, with one usable bridge in it."""
    feed = sys.stdin.buffer.read()
    action = read_action(feed)
    datastore = datastore_of(action)
    use_live_bridge(datastore)
    return step.run(feed=encoded(action) if bridges_of(datastore) else feed)
