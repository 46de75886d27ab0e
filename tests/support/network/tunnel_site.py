"""The peer site of a site-to-site VPN: the test site with its addresses and keys swapped."""

from __future__ import annotations

import re

from tests.support.doubles.remote_clouds import SITE, WIREGUARD_KEYS

_SWAP = {
    "10.20.": "10.21.",
    "10.213.": "10.214.",
    WIREGUARD_KEYS["padova"][1]: WIREGUARD_KEYS["torino"][1],
}
_SWAP |= {new: old for old, new in _SWAP.items()}
PADOVA_SITE = re.sub("|".join(map(re.escape, _SWAP)), lambda match: _SWAP[match[0]], SITE).replace(
    "[{to: 10.214.0.20, ports: [2049]}]", "[]"
)
