"""Checks of the role ``wpad``: clients find the cache."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.node.packing import script

GROUPS = ("control",)
UNITS = ("nginx",)

#: Asks the web server on the same machine under a name, and prints status, type and text.
ASK = script("client_wpad")


def _ask(host: Host, name: str, path: str) -> tuple[str, str]:
    status, _, text = host.check_output("python3 -c %s %s %s", ASK, name, path).partition("\n")
    return status, text


@pytest.fixture
def proxies(variables: Mapping[str, Any]) -> list[str]:
    """Return the caches; skip the check at a site without them."""
    found: list[str] = variables["wpad_proxies"]
    if not found:
        pytest.skip("the site has no cache, or wpad.dat is switched off")
    return found


def test_is_served(host: Host, variables: Mapping[str, Any], proxies: list[str]) -> None:
    """wpad.dat is served under each of its names, with the type that clients expect."""
    for name in variables["wpad_names"]:
        status, text = _ask(host, name, "/wpad.dat")
        assert status == "200 application/x-ns-proxy-autoconfig", f"as {name}: {status}"
        assert "function FindProxyForURL(url, host)" in text


def test_names_every_cache(host: Host, variables: Mapping[str, Any], proxies: list[str]) -> None:
    """wpad.dat names every cache of the site."""
    _, text = _ask(host, variables["wpad_names"][0], "/wpad.dat")
    missing = [proxy for proxy in proxies if f'"{proxy}"' not in text]
    assert missing == [], f"not in wpad.dat: {', '.join(missing)}"


def test_nothing_else_is_served(
    host: Host, variables: Mapping[str, Any], proxies: list[str]
) -> None:
    """Nothing but wpad.dat is served under its names."""
    status, _ = _ask(host, variables["wpad_names"][0], "/")
    assert status.startswith("404")
