"""Programs that use a site's services as their real clients do.

They run on a node, also with Python 3.6, and read passwords there: none is in an argument.
Each ends with a message if an answer is not the one that the real client needs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from testinfra.host import Host

from b2ct.node.packing import script

#: The command line tools, from another machine.
XMLRPC: Final = script("client_rpc")

#: A call that the filter refuses. Without the filter, oned refuses its login.
FILTERED: Final = script("client_filtered")

#: A browser.
FIREEDGE: Final = script("client_fireedge")

#: A browser with the Sunstone of 6.10.
SUNSTONE: Final = script("client_sunstone")

#: ``oneflow list``.
ONEFLOW: Final = script("client_oneflow")

#: Guests.
ONEGATE: Final = script("client_onegate")

#: A shell script that tries the transfer drivers' logins, and prints a line for each that fails.
TRANSFER: Final = Path(__file__).with_name("transfer_logins.sh").read_text("utf-8")

#: A client of a cache.
THROUGH_PROXY: Final = script("client_proxy")

#: An ordinary user of rOCCI-server.
OCCI: Final = script("client_occi")


def run(host: Host, program: str, *arguments: str) -> str:
    """Run one of the Python programs on a host, and return what it prints.

    :raises AssertionError: with its message, if it fails.
    """
    done = host.run("python3 -c %s" + " %s" * len(arguments), program, *arguments)
    if done.rc != 0:
        raise AssertionError((done.stderr.strip().splitlines() or ["no answer"])[-1])
    return str(done.stdout).strip()
