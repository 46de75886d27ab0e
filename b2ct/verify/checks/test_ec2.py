"""Checks of the role ``ec2``: the EC2 API answers its users' requests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("ec2",)
UNITS = ("b2ct-ec2",)
ALSO = ("test_signed_requests_are_answered opennebula_frontend opennebula_objects",)
#: Passes only after the service's next round, or after someone else acts.
LATER = ("test_last_round_has_no_problems",)
NOT_NEEDED = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The EC2 API service runs together with oned"""
    companions.assert_runs_with_oned(host, variables, "ec2")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """No EC2 user is an administrator"""
    companions.assert_frontend_round_ok(host, variables, "ec2")


def test_signed_requests_are_answered(host: Host, variables: Mapping[str, Any]) -> None:
    """Each EC2 user gets an answer to a signed request, through nginx"""
    companions.skip_unless_active_frontend(host, variables)
    result = host.run("/usr/local/sbin/b2ct-ec2 https://127.0.0.1/ec2/")
    assert result.rc == 0 and not result.stdout, result.stdout + result.stderr
