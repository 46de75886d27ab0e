"""Checks of the role ``wpad``: clients find the cache."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.shared.node.packing import script

GROUPS = ("control",)
UNITS = ("nginx",)

#: Requests a path from the local web server under a host name; prints status, type and body.
WPAD_CLIENT_SCRIPT = script("client_wpad")


def _fetch(host: Host, name: str, path: str) -> tuple[str, str]:
    """Fetch a path under a host name; return ``"STATUS CONTENT-TYPE"`` and the body."""
    status, _, body = host.check_output(
        "python3 -c %s %s %s", WPAD_CLIENT_SCRIPT, name, path
    ).partition("\n")
    return status, body


@pytest.fixture
def proxies(variables: Mapping[str, Any]) -> list[str]:
    """Return the caches; skip the check at a site without them."""
    caches: list[str] = variables["wpad_proxies"]
    if not caches:
        pytest.skip("the site has no cache, or wpad.dat is switched off")
    return caches


def test_is_served(host: Host, variables: Mapping[str, Any], proxies: list[str]) -> None:
    """wpad.dat is served under each of its names, with the type that clients expect."""
    for name in variables["wpad_names"]:
        status, body = _fetch(host, name, "/wpad.dat")
        assert status == "200 application/x-ns-proxy-autoconfig", f"as {name}: {status}"
        assert "function FindProxyForURL(url, host)" in body


def test_names_every_cache(host: Host, variables: Mapping[str, Any], proxies: list[str]) -> None:
    """wpad.dat names every cache of the site."""
    _, body = _fetch(host, variables["wpad_names"][0], "/wpad.dat")
    missing = [proxy for proxy in proxies if f'"{proxy}"' not in body]
    assert missing == [], f"not in wpad.dat: {', '.join(missing)}"


def test_nothing_else_is_served(
    host: Host, variables: Mapping[str, Any], proxies: list[str]
) -> None:
    """Nothing but wpad.dat is served under its names."""
    status, _ = _fetch(host, variables["wpad_names"][0], "/")
    assert status.startswith("404")
