"""Compare the clocks of the nodes and the workstation, without asking a time server."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from b2ct.remote.hosts import AT_ONCE, RemoteHosts
from b2ct.text.console import human_time

#: Clocks that differ by more disagree. A workstation without NTP may be off by some seconds.
TOLERANCE_S: Final = 30
#: Stands for the workstation among the names of nodes.
WORKSTATION: Final = "this workstation"


def offset_s(hosts: RemoteHosts, name: str) -> float | None:
    """Return by how much a node's clock is at least ahead of ours; None without an answer."""
    asked = time.time()
    answer = hosts.run(name, "date +%s")
    answered = time.time()
    if answer.code != 0 or not answer.text.isdecimal():
        return None
    # The node has read its clock at some time in between, so a slow answer is no offset.
    node_time = int(answer.text)
    nearest_local_time = min(max(node_time, asked), answered)
    return node_time - nearest_local_time


def wrong_clocks(hosts: RemoteHosts, names: Iterable[str]) -> dict[str, str]:
    """Return a sentence for each node, and for :data:`WORKSTATION`, whose clock is wrong."""
    nodes = list(names)
    with ThreadPoolExecutor(AT_ONCE) as pool:
        answers = zip(nodes, pool.map(partial(offset_s, hosts), nodes), strict=True)
    return outvoted({name: offset for name, offset in answers if offset is not None})


def outvoted(node_offsets: Mapping[str, float]) -> dict[str, str]:
    """Return the clocks that disagree with most others. In a tie, the workstation's is right."""
    offsets = {WORKSTATION: 0.0, **node_offsets}

    def agreeing(offset: float) -> int:
        return sum(abs(other - offset) <= TOLERANCE_S for other in offsets.values())

    reference = max(offsets.values(), key=agreeing)
    others = "this workstation's" if reference == 0 else "the other nodes'"
    sentences = {}
    for name, offset in offsets.items():
        error = offset - reference
        if abs(error) > TOLERANCE_S:
            direction = "ahead of" if error > 0 else "behind"
            compared = "the nodes'" if name == WORKSTATION else others
            sentences[name] = f"its clock is {human_time(abs(error))} {direction} {compared}"
    return sentences
