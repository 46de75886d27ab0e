"""Checks of the role ``marketplace``: appliances can be downloaded, and bans withdraw them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.shared.node.programs.marketplace import LINKS_DIR, NAME
from b2ct.verify import companions

GROUPS = ("marketplace",)
UNITS = ("b2ct-marketplace", "nginx")
ALSO = (
    "test_size_is_limited opennebula_frontend",
    "test_nginx_serves_appliances opennebula_frontend",
)
LATER = ("test_last_round_has_no_problems",)
NOT_NEEDED = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The marketplace service runs together with oned"""
    companions.assert_runs_with_oned(host, variables, NAME)


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """The marketplace is registered, bans are applied, and each appliance has its file"""
    companions.assert_frontend_round_ok(host, variables, NAME)


def test_size_is_limited(host: Host, variables: Mapping[str, Any]) -> None:
    """The marketplace driver runs through b2ct's guard, which limits its space"""
    companions.skip_unless_active_frontend(host, variables)
    companions.assert_drivers_guarded(host)


def test_nginx_serves_appliances(host: Host, variables: Mapping[str, Any]) -> None:
    """An appliance can be downloaded through nginx"""
    companions.skip_unless_active_frontend(host, variables)
    link = host.run("find -L %s -type f -print -quit", LINKS_DIR).stdout.strip()
    if not link:
        pytest.skip("no appliance is published")
    url = f"https://127.0.0.1/marketplace/{link.rpartition('/')[2]}"
    # The checks of the role tls cover the certificate.
    result = host.run("curl -sS --fail --head --insecure --noproxy '*' --max-time 30 %s", url)
    assert result.rc == 0, f"{url}: {result.stderr.strip()}; see /var/log/nginx/error.log"
