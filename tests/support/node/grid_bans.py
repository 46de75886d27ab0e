"""Apply a ban list to the CE's copy."""

from __future__ import annotations

from b2ct.node.programs import grid_bans
from tests.support.ansible import role_settings

NOW = 1_800_000_000
FIRST = NOW - 30 * 86400


def apply(copy, listed):
    given = role_settings.settings("grid-bans", grid_ban_list={"url": "https://example.org/bans"})
    return list(grid_bans.update_copy(copy, given, listed, NOW))
