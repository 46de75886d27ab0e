"""The site at the other end of a tunnel."""

from __future__ import annotations

import re

from tests.support.doubles.remote_clouds import KEYS, SITE

_SWAP = {"10.20.": "10.21.", "10.213.": "10.214.", KEYS["padova"][1]: KEYS["torino"][1]}
_SWAP |= {new: old for old, new in _SWAP.items()}
PADOVA = re.sub("|".join(map(re.escape, _SWAP)), lambda found: _SWAP[found[0]], SITE).replace(
    "[{to: 10.214.0.20, ports: [2049]}]", "[]"
)
