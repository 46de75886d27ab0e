"""Watch the tunnels to other sites, and look up the address of a site that is silent.

WireGuard looks a name up only once, and would not start at all if one site's name is unknown.
"""

import time
from collections.abc import Iterator
from typing import Any

from .. import rounds
from ..client import OneError
from ..wireguard import wg

NAME = "vpn"
#: With keepalives, there is a handshake every two minutes; after three, the keys are void.
_SILENT_S = 180
_ROUND_S = 30
_ANSWER_S = 2


def _silent(settings: "dict[str, Any]") -> "list[dict[str, Any]]":
    lines = wg("show", settings["device"], "latest-handshakes").splitlines()
    last = {key: int(moment) for key, moment in map(str.split, lines)}
    since = time.time() - _SILENT_S
    return [one for one in settings["sites"] if last.get(one["public_key"], 0) < since]


def watch(settings: "dict[str, Any]") -> "Iterator[str]":
    """Call the silent sites anew, and yield a sentence on each that stays silent."""
    why = {}
    for one in _silent(settings):
        why[one["name"]] = f"no answer from {one['endpoint']}"
        try:
            # To switch keepalives on sends one at once.
            peer = ("set", settings["device"], "peer", one["public_key"])
            wg(*peer, "endpoint", one["endpoint"], "persistent-keepalive", "off")
            wg(*peer, "persistent-keepalive", "25")
        except OneError as error:
            why[one["name"]] = error.reason
    time.sleep(_ANSWER_S if why else 0)
    for one in _silent(settings):
        if one["name"] in why:
            yield f"the tunnel to {one['name']} is down: {why[one['name']]}"


def main() -> int:
    """Run the program until it is stopped."""
    settings = rounds.settings_of(NAME)
    rounds.repeat(NAME, lambda: watch(settings), _ROUND_S)
