"""Test VPN tunnels with a large transfer: with a wrong MTU, ping works but TCP hangs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from testinfra.host import Host

from b2ct.model.ports import TUNNEL_ECHO_PORT
from b2ct.shared.node.causes import Cause, Problem
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.probe_tunnel import REMOTE_MARKER
from b2ct.verify.failure import assert_none

#: Prints a fault, or nothing. The remote end reports whether our ssh port is closed to it, then
#: echoes the data.
PROBE_SCRIPT: Final = script("probe_tunnel")
_TIMEOUT_S: Final = 20


def faults(host: Host, address: str) -> list[str]:
    """Send a large transfer through the VPN tunnel to an address; return any error lines."""
    result = host.run(
        "python3 -c %s %s %s %s", PROBE_SCRIPT, address, str(TUNNEL_ECHO_PORT), str(_TIMEOUT_S)
    )
    has_crashed = not result.stdout and result.rc
    return str(result.stderr if has_crashed else result.stdout).splitlines()


def assert_sound(host: Host, addresses: Mapping[str, str]) -> None:
    """Assert that each tunnel works; ``addresses`` maps site or cloud names to addresses."""
    problems = []
    for name, address in addresses.items():
        for fault in faults(host, address):
            cause = Cause.OUTSIDE if fault.startswith(REMOTE_MARKER) else Cause.SITE
            problems.append(Problem(f"{name}: {fault.removeprefix(REMOTE_MARKER)}", cause))
    assert_none(problems)
