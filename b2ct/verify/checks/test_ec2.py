"""Checks of the role ``ec2``: its users get answers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("ec2",)
UNITS = ("b2ct-ec2",)
ALSO = ("test_signed_requests_are_answered opennebula_frontend opennebula_objects",)
#: It needs the next round, or somebody else.
LATER = ("test_last_round_has_no_problems",)
NOT_NEEDED = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The EC2 API service runs together with oned"""
    companions.follows_oned(host, variables, "ec2")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """No EC2 user is an administrator"""
    companions.has_no_problems(host, variables, "ec2")


def test_signed_requests_are_answered(host: Host, variables: Mapping[str, Any]) -> None:
    """Each EC2 user gets an answer to a signed request, through nginx"""
    companions.on_active_front_end(host, variables)
    answer = host.run("/usr/local/sbin/b2ct-ec2 https://127.0.0.1/ec2/")
    assert answer.rc == 0 and not answer.stdout, answer.stdout + answer.stderr
