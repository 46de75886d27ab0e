"""Monitor the WireGuard VPNs to other sites, and re-resolve unreachable sites' addresses.

WireGuard resolves a name only once, and would not start at all if one site's name is unknown.
"""

import time
from collections.abc import Iterator
from typing import Any

from .. import rounds
from ..client import OneError
from ..wireguard import wg

NAME = "vpn"
#: With keepalives, there is a handshake every two minutes; after three, the session keys expire.
_MAX_HANDSHAKE_AGE_S = 180
_CHECK_INTERVAL_S = 30
_HANDSHAKE_WAIT_S = 2


def _unreachable_sites(settings: "dict[str, Any]") -> "list[dict[str, Any]]":
    """Return the settings of the sites that have had no recent handshake."""
    lines = wg("show", settings["device"], "latest-handshakes").splitlines()
    handshake_by_key = {key: int(timestamp) for key, timestamp in map(str.split, lines)}
    cutoff = time.time() - _MAX_HANDSHAKE_AGE_S
    return [
        site for site in settings["sites"] if handshake_by_key.get(site["public_key"], 0) < cutoff
    ]


def watch(settings: "dict[str, Any]") -> "Iterator[str]":
    """Reconnect the VPN to unreachable sites, and yield a message for each that stays down.

    WireGuard resolves a peer's name only once, so its endpoint is set again.
    """
    reason_by_site = {}
    for site in _unreachable_sites(settings):
        reason_by_site[site["name"]] = f"no answer from {site['endpoint']}"
        try:
            # Switching keepalives off and on sends one immediately.
            set_peer_args = ("set", settings["device"], "peer", site["public_key"])
            wg(*set_peer_args, "endpoint", site["endpoint"], "persistent-keepalive", "off")
            wg(*set_peer_args, "persistent-keepalive", "25")
        except OneError as error:
            reason_by_site[site["name"]] = error.reason
    time.sleep(_HANDSHAKE_WAIT_S if reason_by_site else 0)
    for site in _unreachable_sites(settings):
        if site["name"] in reason_by_site:
            yield f"the tunnel to {site['name']} is down: {reason_by_site[site['name']]}"


def main() -> int:
    """Monitor the VPNs to other sites, until the service is stopped."""
    settings = rounds.settings_of(NAME)
    rounds.run_forever(NAME, lambda: watch(settings), _CHECK_INTERVAL_S)
