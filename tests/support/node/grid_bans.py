"""Apply a ban list to the grid CE's copy of the list."""

from __future__ import annotations

from b2ct.shared.node.programs import grid_bans
from tests.support.ansible import role_settings

NOW = 1_800_000_000
MONTH_AGO = NOW - 30 * 86400


def apply_ban_list(copy, ban_list):
    """Update the grid CE's local file ``copy`` from a parsed ban list; return the problems."""
    settings = role_settings.settings(
        "grid-bans", grid_ban_list={"url": "https://example.org/bans"}
    )
    return list(grid_bans.update_copy(copy, settings, ban_list, NOW))
