"""The trial of a tunnel. With a wrong MTU a ping works and TCP hangs, so it sends much."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from testinfra.host import Host

from b2ct.model.ports import TUNNEL_ECHO_PORT
from b2ct.node.causes import Cause, Problem
from b2ct.node.packing import script
from b2ct.verify.failure import assert_none

#: Prints a fault, or nothing. The far end says whether it finds our ssh port closed, then echoes.
TRIAL: Final = script("probe_tunnel")
_LIMIT_S: Final = 20
#: How the faults begin that are the far end's.
_OF_FAR_END: Final = ("it does not answer", "it gives an unknown answer")


def faults(host: Host, address: str) -> list[str]:
    """Try the tunnel to an address, and return what is wrong."""
    done = host.run("python3 -c %s %s %s %s", TRIAL, address, str(TUNNEL_ECHO_PORT), str(_LIMIT_S))
    has_crashed = not done.stdout and done.rc
    return str(done.stderr if has_crashed else done.stdout).splitlines()


def assert_sound(host: Host, addresses: Mapping[str, str]) -> None:
    """Try the tunnel to each of some addresses, which have the names of their sites or clouds."""
    assert_none(
        Problem(f"{name}: {fault}", Cause.OUTSIDE if fault.startswith(_OF_FAR_END) else Cause.SITE)
        for name, address in addresses.items()
        for fault in faults(host, address)
    )
