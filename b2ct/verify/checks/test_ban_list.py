"""Checks of the role ``ban_list``: the list is applied."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("ban_list",)
UNITS = ("b2ct-ban-list",)
#: It needs the next round, or somebody else.
LATER = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The ban list service runs together with oned"""
    companions.follows_oned(host, variables, "ban-list")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """The ban list can be fetched, is complete, and contains no admin"""
    companions.has_no_problems(host, variables, "ban-list")
