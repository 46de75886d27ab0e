"""Compare the clocks of the nodes and the workstation, without asking a time server."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from b2ct.remote.hosts import MAX_CONNECTIONS, RemoteHosts
from b2ct.text.console import human_time

#: Clocks that differ by more than this disagree. A workstation without NTP may be some seconds off.
TOLERANCE_S: Final = 30
#: Stands for the workstation among the names of nodes.
WORKSTATION: Final = "this workstation"


def clock_offset_s(hosts: RemoteHosts, name: str) -> float | None:
    """Return how far a node's clock is ahead of the workstation's, or None without an answer.

    The result is negative if it is behind. It is the smallest offset that fits the round trip.
    """
    sent_at = time.time()
    result = hosts.run(name, "date +%s")
    received_at = time.time()
    if result.code != 0 or not result.text.isdecimal():
        return None
    # The node read its clock at some time in between, so a slow response is not an offset.
    node_time = int(result.text)
    nearest_local_time = min(max(node_time, sent_at), received_at)
    return node_time - nearest_local_time


def wrong_clocks(hosts: RemoteHosts, names: Iterable[str]) -> dict[str, str]:
    """Return a message for each node, and for :data:`WORKSTATION`, whose clock is wrong."""
    nodes = list(names)
    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        offsets = zip(nodes, pool.map(partial(clock_offset_s, hosts), nodes), strict=True)
    return outlier_clocks({name: offset for name, offset in offsets if offset is not None})


def outlier_clocks(node_offsets: Mapping[str, float]) -> dict[str, str]:
    """Return a message for each clock that disagrees with the majority, by node name.

    ``node_offsets`` are seconds ahead of the workstation, whose own clock is judged too. In a tie,
    the workstation's clock is taken to be right.
    """
    offsets = {WORKSTATION: 0.0, **node_offsets}

    def count_agreeing(offset: float) -> int:
        return sum(abs(other - offset) <= TOLERANCE_S for other in offsets.values())

    reference = max(offsets.values(), key=count_agreeing)
    majority_label = "this workstation's" if reference == 0 else "the other nodes'"
    messages = {}
    for name, offset in offsets.items():
        skew = offset - reference
        if abs(skew) > TOLERANCE_S:
            direction = "ahead of" if skew > 0 else "behind"
            reference_label = "the nodes'" if name == WORKSTATION else majority_label
            messages[name] = f"its clock is {human_time(abs(skew))} {direction} {reference_label}"
    return messages
