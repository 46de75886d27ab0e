"""Programs that use a site's services as their real clients do.

They run on a node, even with Python 3.6, and read passwords there, so that no password is in an
argument. Each exits with an error message if a response is not what the real client needs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from testinfra.host import Host

from b2ct.shared.node.packing import script

#: Acts as OpenNebula's command line tools on a workstation.
XMLRPC: Final = script("client_rpc")

#: Makes a call that the API filter refuses. Without the filter, oned refuses its login instead.
FILTERED: Final = script("client_filtered")

#: Acts as a browser that uses FireEdge.
FIREEDGE: Final = script("client_fireedge")

#: Acts as a browser that uses the Ruby Sunstone of OpenNebula 6.10.
SUNSTONE: Final = script("client_sunstone")

#: Acts as ``oneflow list``.
ONEFLOW: Final = script("client_oneflow")

#: Acts as a guest that calls OneGate.
ONEGATE: Final = script("client_onegate")

#: A shell script that tries the transfer drivers' logins, and prints a line for each that fails.
TRANSFER: Final = Path(__file__).with_name("transfer_logins.sh").read_text("utf-8")

#: Acts as a client of a Squid cache.
THROUGH_PROXY: Final = script("client_proxy")

#: Sends one request to a local port, and prints the status and the Location header.
PLAIN_HTTP: Final = script("probe_http")

#: Acts as an ordinary user of rOCCI-server.
OCCI: Final = script("client_occi")


def run(host: Host, program: str, *arguments: str) -> str:
    """Run one of the Python programs on a host, and return what it prints.

    :raises AssertionError: with the last line of the program's stderr, if it fails.
    """
    result = host.run("python3 -c %s" + " %s" * len(arguments), program, *arguments)
    if result.rc != 0:
        raise AssertionError((result.stderr.strip().splitlines() or ["no answer"])[-1])
    return str(result.stdout).strip()
