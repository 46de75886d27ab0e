"""Checks of the role ``ban_list``: the list is applied."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("ban_list",)
UNITS = ("b2ct-ban-list",)
#: Passes only after the service's next round, or after someone else acts.
LATER = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The ban list service runs together with oned"""
    companions.assert_runs_with_oned(host, variables, "ban-list")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """The ban list can be fetched, is complete, and contains no admin"""
    companions.assert_frontend_round_ok(host, variables, "ban-list")
